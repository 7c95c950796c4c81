"""Handles the control commands `link_add`, `link_list` and `link_remove` (`ralnode link`). A link is a secret URL that
shares one file or folder through the status page of any node. access/shared_links.py stores the links.
"""

from __future__ import annotations

from typing import Final
from urllib.parse import urlsplit

from ralnode.access.shared_links import SharedLinks
from ralnode.api import RefusedError
from ralnode.api.access import Right
from ralnode.control.access import ControlAccess
from ralnode.control.commands.declaration import command
from ralnode.control.commands.mutations import public_page_url
from ralnode.control.commands.revocation import describe_unreached
from ralnode.core.clear_text import clear_text_notes
from ralnode.core.clock import clock
from ralnode.protocol.links import (
    AddLinkParams,
    LinkLine,
    LinksAnswer,
    ListLinksParams,
    NewLinkAnswer,
    RemovedLinkAnswer,
    RemoveLinkParams,
)
from ralnode.util.ip_addresses import is_loopback

_LOOPBACK: Final = (
    "This link works only on this machine, because the status page listens only there. To open the page to your network, "
    "run `ralnode user add NAME --admin`, and check that no listen_host in the configuration names a loopback address. "
    "Then put this machine's address into the link in place of {host}."
)
"""The warning that comes with a new link if the status page listens only on a loopback address."""
_LAPTOP: Final = (
    "This link works only on this laptop. For other devices, put the address of a machine that stores the pool into the "
    "link in place of {host}."
)


def links_of(node: ControlAccess) -> SharedLinks:
    """Return the object through which this node reads and changes the pool's links."""
    return SharedLinks(node.identity, node.namespace, clock, node.admin.require_feature)


@command("link_add", from_page=True, needs_names=True)
async def add(node: ControlAccess, params: AddLinkParams) -> NewLinkAnswer:
    page_url = public_page_url(node)
    if not page_url:
        raise RefusedError(
            "this node has no status page to serve a link. Nothing was changed. "
            "Run this on another machine, or see [use] ui in the configuration"
        )
    owner_id = node.users.named(params.user).id if params.user else ""
    link, secret = await links_of(node).add(params.path, params.expires_seconds, owner_id, params.password)
    node.log_event("info", f"the link {link.id} shares {link.path}")
    host = urlsplit(page_url).hostname or ""
    advice = _LAPTOP if node.engine.me.laptop else _LOOPBACK
    warning = advice.format(host=host) if is_loopback(host) else ""
    notes = tuple(clear_text_notes(page_url)) if params.password else ()
    return NewLinkAnswer(link.id, link.path, link.expires_unix_ms, f"{page_url.rstrip('/')}/s/{secret}", warning, notes)


@command("link_list", from_page=True, needs_names=True)
async def list_links(node: ControlAccess, params: ListLinksParams) -> LinksAnswer:
    owner_id, names = _required_owner_id(node, params.user), {user.id: user.name for user in node.users.all().values()}
    return LinksAnswer(
        tuple(
            LinkLine(
                link.id,
                link.path,
                link.created_unix_ms,
                link.expires_unix_ms,
                is_there,
                names.get(link.owner_id, ""),
                bool(link.password_digest),
            )
            for link, is_there in await links_of(node).all()
            if owner_id in ("", link.owner_id)
        )
    )


@command("link_remove", from_page=True, needs_names=True)
async def remove(node: ControlAccess, params: RemoveLinkParams) -> RemovedLinkAnswer:
    owner_id = _required_owner_id(node, params.user)
    link = await links_of(node).remove(params.link, owner_id)
    node.log_event("info", f"the link {link.id} to {link.path} was revoked")
    return RemovedLinkAnswer(link.id, link.path, await describe_unreached(node, hide_names=bool(owner_id)))


def _required_owner_id(node: ControlAccess, user_name: str) -> str:
    """Return the id of the user who asks, if they may manage only their own links, and otherwise ""."""
    user = node.users.named(user_name) if user_name else None
    return user.id if user and not user.grant.has(Right.ADMIN) else ""
