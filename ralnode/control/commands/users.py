"""Handles the control commands `user_*`, for `ralnode user` and the page.

An admin can read the pool's secret, so peers may not send these commands. access/users.py does the work.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Any, Final

from ralnode.access import reset_links
from ralnode.access.missing_folders import missing_folders
from ralnode.access.smb_passwords import SmbPasswords, trusted_machines
from ralnode.access.users import Ended, RightsChange
from ralnode.api import NotFoundError, UsageError
from ralnode.api.access import Right, User
from ralnode.control.access import ControlAccess
from ralnode.control.commands.declaration import command
from ralnode.control.commands.mutations import NO_PAGE, page_of, public_page_url
from ralnode.control.commands.revocation import describe_unreached
from ralnode.core.clear_text import clear_text_notes
from ralnode.core.clock import clock
from ralnode.namespace.model.users import own_folders
from ralnode.protocol import parameters
from ralnode.protocol.users import (
    AddUserParams,
    RemoveUserParams,
    ResetAnswer,
    ResetLinkAnswer,
    ResetLinkParams,
    ResetParams,
    SetUserParams,
    UserAnswer,
    UserLine,
    UsersAnswer,
)

_FIRST_USER: Final = (
    "From now on the page always asks for a sign-in, and /metrics needs an access key, also on its own machine."
)
_VIEWER: Final = "The viewer password still reads all files. To end it: `ralnode password --role viewer --remove`"
_SHARED_WITH_LAN: Final = (
    "Devices on your network can still read any file by its CID. To end that: `ralnode share members`"
)
_FORMER_ADMIN: Final = (
    "An admin can see the join code, add users and set the shared passwords. If you no longer trust {name}, check "
    "those, and run `ralnode rotate`."
)


@command("user_add", from_peer=False, from_page=True, needs_names=True)
async def add(node: ControlAccess, params: AddUserParams) -> UserAnswer:
    notes = [] if node.users.have_ever_existed() else [_FIRST_USER]
    change = RightsChange(params.read, params.write, is_admin=params.admin)
    user = await node.users.add(params.name, params.password, change)
    node.log_event("info", f"the user {user.name} was added")
    shown = await refresh_page(node)
    if page_of(node):
        notes.insert(0, f"The name and password work for WebDAV and the page of every machine: {public_page_url(node)}")
        notes += [_VIEWER] if "viewer" in shown.get("accounts", ()) else []
    notes += await _smb_notes(node, user)
    notes += [_SHARED_WITH_LAN] if node.readers() == "lan" else []
    notes += _clear_text_notes(node)
    return UserAnswer(await _line_of(node, user, {}), notes=tuple(notes))


@command("user_list", from_peer=False, from_page=True, needs_names=True)
async def list_users(node: ControlAccess, _params: parameters.Nothing) -> UsersAnswer:
    link_expiries = await _link_expiries(node)
    return UsersAnswer(tuple([await _line_of(node, user, link_expiries) for user in node.users.all().values()]))


@command("user_set", from_peer=False, from_page=True, needs_names=True)
async def set_user(node: ControlAccess, params: SetUserParams) -> UserAnswer:
    before = node.users.named(params.name)
    if params == SetUserParams(params.name, keep_an_admin=params.keep_an_admin):
        raise UsageError("give a right or a password to change. Nothing was changed")
    change = RightsChange(params.read, params.write, params.revoke, params.admin)
    user, ended = await node.users.change(params.name, params.password, change, keeps_an_admin=params.keep_an_admin)
    node.log_event("info", f"the user {user.name} was changed")
    await refresh_page(node)
    notes = await _consequences(node, ended)
    if before.grant.has(Right.ADMIN) and not user.grant.has(Right.ADMIN):
        if returned := [each or "/" for each in before.kept.folders if user.grant.may_read(each)]:
            notes.append(f"{user.name} has these earlier folders again: {', '.join(returned)}.")
        notes.append(_FORMER_ADMIN.format(name=user.name))
    readable = (each for each in dict.fromkeys(params.revoke) if own_folders(user).may_read(each.strip("/")))
    notes += (f"A folder above {each} still gives {user.name} access to it." for each in readable)
    if params.password is not None:
        notes += _clear_text_notes(node)
    return UserAnswer(await _line_of(node, user, await _link_expiries(node)), *ended, tuple(notes))


@command("user_remove", from_peer=False, from_page=True, needs_names=True)
async def remove(node: ControlAccess, params: RemoveUserParams) -> UserAnswer:
    user, ended = await node.users.remove(params.name, keeps_an_admin=params.keep_an_admin)
    node.log_event("info", f"the user {user.name} was removed")
    await refresh_page(node)
    notes = ["No files were deleted.", *await _consequences(node, ended)]
    if user.grant.has(Right.ADMIN):
        notes.append(_FORMER_ADMIN.format(name=user.name))
    return UserAnswer(await _line_of(node, user, {}), *ended, tuple(notes))


@command("user_reset_link", from_peer=False, from_page=True, needs_names=True)
async def add_reset_link(node: ControlAccess, params: ResetLinkParams) -> ResetLinkAnswer:
    user, page_url = node.users.named(params.name), public_page_url(node)
    if not page_url:
        raise NotFoundError(NO_PAGE)
    had_link = user.id in await _link_expiries(node)
    page, now_ms = await _page_credentials(node), clock().unix_ms
    code, expires_ms = await reset_links.add_link(node.namespace, node.identity, page, user, now_ms)
    is_shortened = expires_ms in page.key_expiries_ms.values()
    limit = "until the next admin key expires" if is_shortened else f"within {reset_links.RESET_HOURS} hours"
    node.log_event("info", f"the user {user.name} has a new reset link")
    unreached = await describe_unreached(node) if had_link else ()
    await refresh_page(node)  # the page checks its visitor again, and must know every change that the link knows
    advice = (
        f"Give this link only to {user.name}. It works once, {limit}, and replaces any "
        "earlier link. The old password works until the link is used."
    )
    url = f"{page_url.rstrip('/')}/sign-in/reset?code={code}"
    return ResetLinkAnswer(user.name, url, expires_ms, (advice, *unreached, *_clear_text_notes(node)))


@command("user_reset", from_peer=False, from_page=True, needs_names=True)
async def reset_password(node: ControlAccess, params: ResetParams) -> ResetAnswer:
    page = await _page_credentials(node)
    find_user = partial(
        reset_links.user_of_link, identity=node.identity, page=page, code=params.code[:200], now_ms=clock().unix_ms
    )
    user = await node.namespace.read(find_user)
    if params.password is not None:
        await node.users.change(user.name, params.password, RightsChange(), precondition=find_user)
        node.log_event("info", f"the user {user.name} chose a password through a reset link")
    return ResetAnswer(user.name)


async def _page_credentials(node: ControlAccess) -> reset_links.PageCredentials:
    page = page_of(node)
    return reset_links.PageCredentials.from_answer(await page.administer("show", {}) if page else {})


async def _link_expiries(node: ControlAccess) -> dict[str, int]:
    page, now_ms = await _page_credentials(node), clock().unix_ms
    return await node.namespace.read(lambda txn: reset_links.open_link_expiries(txn, node.identity, page, now_ms))


async def _smb_notes(node: ControlAccess, user: User) -> list[str]:
    """Name the machines whose SMB has a user's password. Only such a machine knows whether its Samba accepts the user."""
    stored = await node.namespace.read(SmbPasswords.read)
    names = sorted(
        name for machine, name in trusted_machines(node.engine).items() if stored.has_password(machine, user)
    )
    if not names:
        return []
    return [
        f"SMB on {' and '.join(names)} gets the name and password too. To see the shares there: `sudo ralnode smb list`"
    ]


def _clear_text_notes(node: ControlAccess) -> list[str]:
    opens_webdav = any(each.name == "gateway webdav" for each in node.gateways)
    return clear_text_notes(public_page_url(node), opens_webdav=opens_webdav)


async def refresh_page(node: ControlAccess) -> Mapping[str, Any]:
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


async def _line_of(node: ControlAccess, user: User, link_expiries: Mapping[str, int]) -> UserLine:
    grant, link_expires_ms = user.grant, link_expiries.get(user.id, 0)
    if grant.has(Right.ADMIN):
        return UserLine(
            user.name,
            is_admin=True,
            read=(),
            write=(),
            reset_link_expires_unix_ms=link_expires_ms,
            kept_read=tuple(each or "/" for each in user.kept.read),
            kept_write=tuple(each or "/" for each in user.kept.write),
        )
    return UserLine(
        user.name,
        is_admin=False,
        read=tuple(each or "/" for each in grant.read),
        write=tuple(each or "/" for each in grant.write),
        missing=await node.namespace.read(partial(missing_folders, user=user)),
        reset_link_expires_unix_ms=link_expires_ms,
    )
