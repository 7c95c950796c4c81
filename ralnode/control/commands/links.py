"""Handles the control commands `link_add`, `link_list` and `link_remove` (`ralnode link`). A link is a secret URL that
shares one file or folder through the status page of any node. access/shared_links.py stores the links.
"""

from __future__ import annotations

from typing import Final
from urllib.parse import urlsplit

from ralnode.access.shared_links import SharedLinks
from ralnode.api import RefusedError
from ralnode.control.access import ControlAccess
from ralnode.control.commands.declaration import command
from ralnode.control.commands.mutations import page_of
from ralnode.control.protocol import parameters
from ralnode.control.protocol.links import (
    AddLinkParams,
    LinkLine,
    LinksAnswer,
    NewLinkAnswer,
    RemovedLinkAnswer,
    RemoveLinkParams,
)
from ralnode.core.clock import clock
from ralnode.core.config.addresses import is_loopback

_LOOPBACK: Final = (
    "This link works only on this machine, because the status page listens only there. To open the page to your network, "
    "run `ralnode password`, and check that no listen_host in the configuration names a loopback address. "
    "Then put this machine's address into the link in place of {host}."
)
"""The warning that comes with a new link if the status page listens only on a loopback address."""


def links_of(node: ControlAccess) -> SharedLinks:
    """Return the object through which this node reads and changes the pool's links."""
    return SharedLinks(node.identity, node.namespace_db, node.namespace, clock)


@command("link_add", from_page=True)
async def add(node: ControlAccess, params: AddLinkParams) -> NewLinkAnswer:
    page = page_of(node)
    page_url: str = getattr(page, "public_url", "") or getattr(page, "url", "")
    if not page_url:
        raise RefusedError(
            "this node has no status page to serve a link. Nothing was changed. "
            "Run this on another machine, or see [use] ui in the configuration"
        )
    link, secret = await links_of(node).add(params.path, params.expires_seconds)
    node.log_event("info", f"the link {link.id} shares {link.path}")
    host = urlsplit(page_url).hostname or ""
    warning = _LOOPBACK.format(host=host) if is_loopback(host) else ""
    return NewLinkAnswer(link.id, link.path, link.expires_unix_ms, f"{page_url.rstrip('/')}/s/{secret}", warning)


@command("link_list", from_page=True)
async def list_links(node: ControlAccess, _params: parameters.Nothing) -> LinksAnswer:
    return LinksAnswer(
        tuple(
            LinkLine(link.id, link.path, link.created_unix_ms, link.expires_unix_ms, is_there)
            for link, is_there in await links_of(node).all()
        )
    )


@command("link_remove", from_page=True)
async def remove(node: ControlAccess, params: RemoveLinkParams) -> RemovedLinkAnswer:
    link = await links_of(node).remove(params.link)
    node.log_event("info", f"the link {link.id} to {link.path} was revoked")
    return RemovedLinkAnswer(link.id, link.path)
