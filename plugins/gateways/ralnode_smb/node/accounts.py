"""Handles the control commands of `smb enable`, `smb send-passwords` and the root helper. Neither peers nor the page may send them."""

from __future__ import annotations

from functools import partial
from typing import Final

from ralnode.access.nt_hashes import is_public_key
from ralnode.access.passwords import record_digest
from ralnode.access.smb_passwords import SmbPasswords, trusted_machines, write_public_key, write_sealed_hashes
from ralnode.api import NodeCommand, NotFoundError, UsageError
from ralnode.api.access import Right, User
from ralnode.engine.cluster.features import SMB_USERS
from ralnode.internal.extension import NodeAccess
from ralnode.namespace.model.users import users_in
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.util.phrases import join_words
from ralnode_smb.messages import PoolNames, RegisterParams, SendParams, Sent, Server, Servers, SmbAccount, SmbAccounts
from ralnode_smb.node.pool_names import read_pool_names


async def register(node: NodeAccess, params: RegisterParams) -> SmbAccounts:
    """Have every machine seal the users' NT hashes to this key from now on."""
    if not is_public_key(params.public_key):
        raise UsageError("the key for SMB must be an X25519 public key in hexadecimal. Nothing was changed")
    await node.admin.require_feature(SMB_USERS, "SMB for the pool's users")
    if (await list_accounts(node)).public_key != params.public_key:
        await node.namespace.change(partial(write_public_key, machine=node.identity.id, public_key=params.public_key))
        node.log_event("info", "SMB was enabled for the pool's users")
    return await list_accounts(node)


async def withdraw(node: NodeAccess, _params: object) -> SmbAccounts:
    """Delete this machine's key, and the hashes that were sealed to it."""
    if (await list_accounts(node)).public_key:
        await node.namespace.remove(partial(write_public_key, machine=node.identity.id, public_key=None))
        node.log_event("info", "SMB was disabled for the pool's users")
    return await list_accounts(node)


async def list_accounts(node: NodeAccess, _params: object = None) -> SmbAccounts:
    """Return the users with the hashes that are sealed to this machine's key."""
    users, stored, names = await node.namespace.read(_read_all)
    public_key = stored.public_keys.get(node.identity.id.hex(), "")
    accounts = tuple(
        SmbAccount(
            user.id,
            user.name,
            user.grant.has(Right.ADMIN),
            user.grant.read,
            user.grant.write,
            record_digest(user.password_hash),
            stored.sealed_hash(public_key, user),
        )
        for user in users.values()
    )
    others = tuple(server.name for server in _other_servers(node, stored))
    return SmbAccounts(public_key, accounts, others, names)


async def list_servers(node: NodeAccess, _params: object) -> Servers:
    """Return the other machines that serve SMB, including one that has only just begun."""
    await node.catch_up.pull_from_members()
    servers = _other_servers(node, await node.namespace.read(SmbPasswords.read))
    return Servers(tuple(each for each in servers if is_public_key(each.public_key)))


async def send(node: NodeAccess, params: SendParams) -> Sent:
    """Store the hashes that root has sealed to another machine's key."""
    key = params.public_key
    servers = _other_servers(node, await node.namespace.read(SmbPasswords.read))
    recipient = next((each.name for each in servers if each.public_key == key), None)
    if recipient is None:
        raise NotFoundError("that machine no longer serves SMB with this key. Nothing was changed")
    sealed = {(user.id, user.password_digest): user.sealed_hash for user in params.accounts}
    sent = await node.namespace.change(partial(write_sealed_hashes, public_key=key, sealed=sealed))
    if sent:
        node.log_event("info", f"the SMB passwords of {join_words(sent)} were sent to {recipient}")
    users, stored, _ = await node.namespace.read(_read_all)
    missing = sorted(user.name for user in users.values() if not stored.sealed_hash(key, user))
    return Sent(recipient, tuple(sent), tuple(missing))


def _other_servers(node: NodeAccess, stored: SmbPasswords) -> list[Server]:
    return [
        Server(name, stored.public_keys[machine.hex()])
        for machine, name in trusted_machines(node.engine).items()
        if machine != node.identity.id and machine.hex() in stored.public_keys
    ]


def _read_all(txn: ReadTransaction) -> tuple[dict[str, User], SmbPasswords, PoolNames]:
    """Read the users, their hashes and the shares' names as of one moment."""
    stored = SmbPasswords.read(txn)
    return users_in(txn.table), stored, read_pool_names(txn, stored.public_keys)


COMMANDS: Final = (
    NodeCommand("smb_register", register, RegisterParams),
    NodeCommand("smb_withdraw", withdraw),
    NodeCommand("smb_accounts", list_accounts),
    NodeCommand("smb_servers", list_servers),
    NodeCommand("smb_send", send, SendParams),
)
