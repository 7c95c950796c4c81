"""The control commands with which a node reports the `Household` for a snapshot, and takes back its users and keys.

They carry password hashes and secrets, so neither peers nor the page may send them. The exception is `offsite.setup`,
with which the node that makes the copy asks the other nodes.
"""

from __future__ import annotations

import asyncio
import os
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Final, cast

from ralnode.access.keys import SCOPES
from ralnode.access.smb_passwords import KEYS_OWNER
from ralnode.api import (
    ConfigError,
    KeyScope,
    NodeCommand,
    NodeStatus,
    NotFoundError,
    RalnodeError,
    UnavailableError,
    UsageError,
)
from ralnode.api.access import Right, User
from ralnode.control.access import ControlAccess
from ralnode.control.commands import registry
from ralnode.control.commands.links import list_links
from ralnode.control.commands.lookup import find_node
from ralnode.control.commands.mutations import page_of
from ralnode.control.commands.users import refresh_page
from ralnode.internal.jobs import read_jobs_to_repeat
from ralnode.internal.system.mount_units import enabled_mounts
from ralnode.localfs.walk import text_of
from ralnode.namespace.model.shares import shares_in
from ralnode.namespace.model.users import make_user, own_folders
from ralnode.protocol.jsonable import from_jsonable
from ralnode.protocol.links import ListLinksParams
from ralnode.protocol.socket_path import node_socket
from ralnode_offsite.configuration import (
    Household,
    LocalSetup,
    SavedKey,
    SavedLink,
    SavedMachine,
    SavedTarget,
    SavedUser,
    SavedWatch,
)

_ANSWER_SECONDS: Final = 20.0
"""The longest wait for a machine's setup. A machine that hangs must not keep the files from being copied."""


@dataclass(frozen=True, slots=True)
class RestoreUserParams(SavedUser):
    overwrite: bool = False


@dataclass(frozen=True, slots=True)
class RestoreKeyParams(SavedKey):
    overwrite: bool = False
    may_add: bool = True


@dataclass(frozen=True, slots=True)
class ReadersParams:
    folder: str = ""


async def report_household(node: ControlAccess, _params: object) -> Household:
    """Report the users, keys, notifications and machines that an off-site snapshot records."""
    status = node.status()
    notify, address, web = [await node.api.pool_settings(owner) for owner in ("notify", "address", "web")]
    links = (await list_links(node, ListLinksParams())).links
    machines = await asyncio.gather(*(_saved_machine(node, each) for each in status.nodes))
    return Household(
        users=tuple(map(_saved_user, node.users.all().values())),
        keys=tuple(SavedKey(key.name, key.scope, key.folder, key.user) for key in node.program_keys.all().values()),
        targets=tuple(
            SavedTarget(url, is_heartbeat=key.startswith("heartbeat."))
            for key, url in sorted(notify.items())
            if key.startswith(("target.", "heartbeat."))
        ),
        offsite_within_seconds=status.offsite.within_seconds if status.offsite else 0,
        links=tuple(
            SavedLink(link.path, link.expires_unix_ms, link.user, link.has_password) for link in links if link.is_there
        ),
        machines=tuple(sorted(machines, key=lambda machine: machine.name)),
        password_roles=tuple(role for role in ("admin", "viewer") if web.get(role, "null") != "null"),
        address=address.get("name", "").partition(":")[0],
        has_https=address.get("root", "off") != "off",
        planner=node.engine.planner_choice.name or status.planner.partition("/")[0],
    )


def _saved_user(user: User) -> SavedUser:
    own = own_folders(user)
    return SavedUser(user.name, user.password_hash, user.grant.has(Right.ADMIN), own.read, own.write)


async def _saved_machine(node: ControlAccess, machine: NodeStatus) -> SavedMachine:
    node_id, setup = find_node(node.engine.nodes(), machine.id).id.hex(), None
    with suppress(RalnodeError, OSError):  # the restore then says that this machine's setup is unknown
        async with asyncio.timeout(_ANSWER_SECONDS):
            setup = from_jsonable(LocalSetup, await registry.dispatch(node, "offsite.setup", {}, machine.id))
    shares = await node.namespace.read(lambda txn: shares_in(txn.table))
    return SavedMachine(
        machine.name,
        machine.zone,
        is_laptop=machine.laptop is not None,
        makes_offsite_copy=machine.is_me,
        serves_smb=node_id in await node.api.pool_settings(KEYS_OWNER),
        shares={share.name: share.folder for share in shares.values() if share.node == node_id},
        setup=setup,
        jobs=tuple(await node.namespace.read(partial(read_jobs_to_repeat, node=bytes.fromhex(node_id)))),
    )


async def report_setup(node: ControlAccess, _params: object) -> LocalSetup:
    """Report this node's watched folders, mounts, followed lists and the names of its page's keys."""
    watches = tuple(
        SavedWatch(
            text_of(str(watcher.folder.path)),
            watcher.folder.to,
            tuple(map(text_of, watcher.folder.excludes)),
            watcher.folder.includes_hidden,
            watcher.files.privacy.includes_private_keys,
            watcher.files.privacy.includes_other_users,
        )
        for watcher in node.watchers
    )
    mounts, lists = {}, {}
    with suppress(ConfigError):  # a node that was started by hand, with --socket, has no units
        socket = node_socket(None, os.environ, node.data.path)
        units = await asyncio.to_thread(enabled_mounts)
        mounts = {unit.name: text_of(str(unit.mount_point)) for unit in units if unit.socket == socket}
    with suppress(NotFoundError, UnavailableError):  # the node runs without that service
        lists = {each["where"]: each["to"] for each in (await registry.run(node, "lists", {}))["lists"]}
    page = page_of(node)
    tokens = (await page.administer("show", {})).get("tokens", ()) if page else ()
    return LocalSetup(watches, mounts, {each["name"]: tuple(each["scopes"]) for each in tokens}, lists)


async def restore_user(node: ControlAccess, params: RestoreUserParams) -> dict[str, object]:
    """Add a user from an off-site snapshot, with the password that they had."""
    saved = make_user("", params.name, params.password_hash, params.read, params.write, is_admin=params.is_admin)
    is_restored = await node.users.restore(
        saved.name, saved.password_hash, saved.grant, overwrite=params.overwrite, kept=saved.kept
    )
    if is_restored:
        node.log_event("info", f"the user {params.name} was restored")
        await refresh_page(node)
    missing = [folder for folder in saved.grant.folders if not await node.tree.is_folder(folder)]
    return {"is_restored": is_restored, "missing": missing}


async def restore_key(node: ControlAccess, params: RestoreKeyParams) -> dict[str, object]:
    """Add a key from an off-site snapshot, with a new secret.

    An equal key stays, and its secret is given again, because an interrupted restore may never have shown it.
    """
    if params.scope not in SCOPES:
        raise UsageError(f"{params.scope[:40]!r} is not a scope of a key. Nothing was changed")
    key = node.program_keys.all().get(params.name)
    if key is None and not params.may_add:
        return {"is_restored": False}
    owner = node.users.named(params.user) if params.user else None
    if key and (key.scope, key.folder, key.user) != (params.scope, params.folder, params.user):
        if not params.overwrite:
            return {"is_restored": False}
        await node.program_keys.remove(key.name)
        key = None
    key = key or await node.program_keys.add(params.name, cast("KeyScope", params.scope), params.folder, owner)
    return {"is_restored": True, "secret": key.secret}


async def report_readers(node: ControlAccess, params: ReadersParams) -> dict[str, str]:
    """Say who can read files at or below a path, in words that continue a sentence."""
    users = node.users.all().values()
    readers = [f"the user {user.name}" for user in users if user.grant.sees(params.folder)]
    readers += [f"the key {key.name}" for key in node.program_keys.all().values() if key.sees(params.folder)]
    page = page_of(node)
    shown = await page.administer("show", {}) if page else {}
    if shown.get("accounts"):
        readers.append("whoever has a shared password of the page")
    if shown.get("shows_files_to_all") and not node.users.have_ever_existed():
        readers.append("whoever reaches this machine's page, since its `view_without_sign_in` is `always`")
    return {"readers": "; ".join(["root and the group ralnode", *readers])}


COMMANDS: Final = (
    NodeCommand("offsite.household", report_household),
    NodeCommand("offsite.setup", report_setup, from_peer=True),
    NodeCommand("offsite.readers", report_readers, ReadersParams),
    NodeCommand("offsite.user", restore_user, RestoreUserParams),
    NodeCommand("offsite.key", restore_key, RestoreKeyParams),
)
