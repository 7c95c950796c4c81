"""The plugin that serves the pool over WebDAV (RFC 4918), for Finder, GNOME, KDE, Windows, phones, Kodi and rclone.

Start reading at `app.py`, which passes each request to `read_methods.py` or `write_methods.py`.
"""

from __future__ import annotations

from ralnode.api import Gateway, Provider, hookimpl
from ralnode_gateway_webdav.options import WebdavOptions
from ralnode_gateway_webdav.server import WebdavGateway


@hookimpl
def provide_gateway() -> Provider[Gateway]:
    return Provider("webdav", WebdavGateway, WebdavOptions, "WebDAV for file managers, phones, Kodi and rclone")
