"""Handles the control command `smb_shares`, with which root reports the shares of `ralnode smb add`."""

from __future__ import annotations

from typing import Final

from ralnode.access.shares import report_shares, shares_in
from ralnode.access.smb_passwords import SmbPasswords, trusted_machines
from ralnode.api import NodeCommand, UsageError
from ralnode.api.paths import check_path
from ralnode.internal.extension import NodeAccess
from ralnode_command_mount.smb.messages import SharedFolders, SharesParams
from ralnode_command_mount.smb.share import check_name, covers


async def smb_shares(node: NodeAccess, params: SharesParams) -> SharedFolders:
    """Record this node's shares, and return the folders that they should serve now."""
    for share in params.shares:
        check_name(share.name)
        try:
            for folder in filter(None, (share.first_folder, share.folder)):
                check_path(folder)
        except ValueError as error:
            raise UsageError(f"the share {share.name!r} has no valid folder: {error}. Nothing was changed") from None
    added = {share.name: share.first_folder for share in params.shares}
    served = {share.name: share.folder for share in params.shares}
    folders = await report_shares(node.namespace, node.identity.id, added, served)
    shares, passwords = await node.namespace.read(lambda txn: (shares_in(txn.table), SmbPasswords.read(txn)))
    shared = [(share.node, share.folder) for share in shares.values()] + [(each, "") for each in passwords.public_keys]
    others = {each.hex(): name for each, name in trusted_machines(node.engine).items() if each != node.identity.id}

    def machines_sharing(folder: str) -> tuple[str, ...]:
        ids = {machine for machine, other in shared if covers([folder], other) or covers([other], folder)}
        return tuple(sorted(others[machine] for machine in ids & others.keys()))

    return SharedFolders(folders, {name: machines_sharing(folder) for name, folder in folders.items()})


SMB_SHARES: Final = NodeCommand("smb_shares", smb_shares, SharesParams)
