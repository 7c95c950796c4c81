"""Handles the control commands `user_add`, `user_list`, `user_set` and `user_remove`, for `ralnode user` and the page.

An admin can read the pool's secret, so peers may not send these commands. access/users.py does the work.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from ralnode.access.users import Ended, RightsChange
from ralnode.api import UsageError
from ralnode.api.access import Right, User
from ralnode.control.access import ControlAccess
from ralnode.control.commands.declaration import command
from ralnode.control.commands.mutations import page_of
from ralnode.control.commands.revocation import describe_unreached
from ralnode.control.protocol import parameters
from ralnode.control.protocol.users import (
    AddUserParams,
    RemoveUserParams,
    SetUserParams,
    UserAnswer,
    UserLine,
    UsersAnswer,
)

_FIRST_USER: Final = (
    "From now on the page always asks for a sign-in, and /metrics needs a key, also on its own machine."
)
_VIEWER: Final = "The viewer password still reads all files. To end it: `ralnode password --role viewer --remove`"
_SHARED_WITH_LAN: Final = (
    "Devices on your network can still read any file by its CID. To end that: `ralnode share members`"
)
_FORMER_ADMIN: Final = (
    "An admin can see the join code, add users and set the shared passwords. If you no longer trust {name}, check "
    "those, and run `ralnode rotate`."
)


@command("user_add", from_peer=False, from_page=True)
async def add(node: ControlAccess, params: AddUserParams) -> UserAnswer:
    notes = [] if node.users.have_ever_existed() else [_FIRST_USER]
    change = RightsChange(params.read, params.write, is_admin=params.admin)
    user = await node.users.add(params.name, params.password, change)
    node.log_event("info", f"the user {user.name} was added")
    shown = await _refresh_page(node)
    if page := page_of(node):
        notes.insert(
            0, f"The name and password work for WebDAV and the page of every machine: {getattr(page, 'url', '')}"
        )
        notes += [_VIEWER] if "viewer" in shown.get("accounts", ()) else []
    notes += [_SHARED_WITH_LAN] if node.readers() == "lan" else []
    return UserAnswer(await _line_of(node, user), notes=tuple(notes))


@command("user_list", from_peer=False, from_page=True)
async def list_users(node: ControlAccess, _params: parameters.Nothing) -> UsersAnswer:
    return UsersAnswer(tuple([await _line_of(node, user) for user in node.users.all().values()]))


@command("user_set", from_peer=False, from_page=True)
async def set_user(node: ControlAccess, params: SetUserParams) -> UserAnswer:
    before = node.users.named(params.name)
    if params == SetUserParams(params.name):
        raise UsageError("give a right or a password to change. Nothing was changed")
    change = RightsChange(params.read, params.write, params.revoke, params.admin)
    user, ended = await node.users.change(params.name, params.password, change)
    node.log_event("info", f"the user {user.name} was changed")
    await _refresh_page(node)
    notes = await _consequences(node, ended)
    if before.grant.has(Right.ADMIN) and not user.grant.has(Right.ADMIN):
        notes.append(_FORMER_ADMIN.format(name=user.name))
    readable = (each for each in params.revoke if user.grant.may_read(each.strip("/")))
    notes += (f"A folder above {each} still gives {user.name} access to it." for each in readable)
    return UserAnswer(await _line_of(node, user), *ended, tuple(notes))


@command("user_remove", from_peer=False, from_page=True)
async def remove(node: ControlAccess, params: RemoveUserParams) -> UserAnswer:
    user, ended = await node.users.remove(params.name)
    node.log_event("info", f"the user {user.name} was removed")
    await _refresh_page(node)
    notes = ["No files were deleted.", *await _consequences(node, ended)]
    if user.grant.has(Right.ADMIN):
        notes.append(_FORMER_ADMIN.format(name=user.name))
    return UserAnswer(await _line_of(node, user), *ended, tuple(notes))


async def _refresh_page(node: ControlAccess) -> Mapping[str, Any]:
    """Have this node's page apply a change of users at once, and return what it shows of its own credentials."""
    page = page_of(node)
    shown = await page.administer("show", {}) if page else {}
    await node.admin.announce_page_url()
    return shown


async def _consequences(node: ControlAccess, ended: Ended) -> list[str]:
    """Return sentences on the keys and links that a change has ended, and on the machines that it has not reached."""
    counts = [f"{count} {noun}{'s' * (count > 1)}" for count, noun in zip(ended, ("key", "link"), strict=True) if count]
    notes = [f"This ended {' and '.join(counts)}."] if counts else []
    return [*notes, *await describe_unreached(node)]


async def _line_of(node: ControlAccess, user: User) -> UserLine:
    grant = user.grant
    if grant.has(Right.ADMIN):
        return UserLine(user.name, is_admin=True, read=(), write=())
    return UserLine(
        user.name,
        is_admin=False,
        read=tuple(each or "/" for each in grant.read),
        write=tuple(each or "/" for each in grant.write),
        missing=tuple([each for each in (*grant.read, *grant.write) if not await node.tree.is_folder(each)]),
    )
