"""Tells the routes of the control socket which user has connected, as the kernel reports it."""

from __future__ import annotations

import os
import socket
import struct
from typing import Final

from starlette.requests import Request
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol

_UCRED: Final = struct.Struct("iII")
"""Process, user and group; see unix(7)."""


class PeerUserProtocol(HttpToolsProtocol):
    """Puts `peer_uid` into the state of each request."""

    def on_message_begin(self) -> None:
        super().on_message_begin()
        found = self.transport.get_extra_info("socket").getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _UCRED.size)
        self.scope["state"]["peer_uid"] = _UCRED.unpack(found)[1]


def is_owner(request: Request) -> bool:
    """Tell whether a request comes from root or from the user who runs the node."""
    return request.state.peer_uid in (0, os.geteuid())
