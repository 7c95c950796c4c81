"""Handles the control command `smb_shares`, with which root reports the shares of `ralnode smb add`."""

from __future__ import annotations

from typing import Final

from ralnode.access.shares import report_shares
from ralnode.access.smb_passwords import SmbPasswords, trusted_machines
from ralnode.api import NodeCommand, UsageError
from ralnode.api.paths import check_path
from ralnode.internal.extension import NodeAccess
from ralnode.namespace.model.shares import shares_in
from ralnode.namespace.query.queries import ReadTransaction
from ralnode_smb.messages import SharedFolders, SharesParams
from ralnode_smb.share import check_name, covers


async def smb_shares(node: NodeAccess, params: SharesParams) -> SharedFolders:
    """Record this node's shares.

    Return the folder that each share should serve now, and the other machines that share its files.
    """
    _check_shares(params)
    first_folders = {share.name: share.first_folder for share in params.shares}
    served_folders = {share.name: share.folder for share in params.shares}
    folders = await report_shares(node.namespace, node.identity.id, first_folders, served_folders)
    shared_by_machine = await node.namespace.read(_shared_folders)
    machine_names = trusted_machines(node.engine)

    def other_machines_sharing(folder: str) -> tuple[str, ...]:
        names = []
        for node_id, name in machine_names.items():
            shared = shared_by_machine.get(node_id.hex(), [])
            if node_id != node.identity.id and any(_overlap(folder, other) for other in shared):
                names.append(name)
        return tuple(sorted(names))

    other_machines = {name: other_machines_sharing(folder) for name, folder in folders.items()}
    return SharedFolders(folders, other_machines)


def _check_shares(params: SharesParams) -> None:
    """Raise UsageError if a share has an invalid name or folder."""
    for share in params.shares:
        check_name(share.name)
        try:
            for folder in filter(None, (share.first_folder, share.folder)):
                check_path(folder)
        except ValueError as error:
            raise UsageError(f"the share {share.name!r} has no valid folder: {error}. Nothing was changed") from None


def _shared_folders(txn: ReadTransaction) -> dict[str, list[str]]:
    """Return the folders that each machine shares, by its node id in hexadecimal.

    A machine that serves the pool's users counts as sharing the whole pool.
    """
    folders: dict[str, list[str]] = {}
    for share in shares_in(txn.table).values():
        folders.setdefault(share.node, []).append(share.folder)
    for machine in SmbPasswords.read(txn).public_keys:
        folders.setdefault(machine, []).append("")
    return folders


def _overlap(folder: str, other: str) -> bool:
    """Tell whether two folders are the same, or one contains the other."""
    return covers([folder], other) or covers([other], folder)


SMB_SHARES: Final = NodeCommand("smb_shares", smb_shares, SharesParams)
