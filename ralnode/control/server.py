"""Binds the control socket with the owner's permissions and serves an ASGI app on it. The socket is never a TCP
port.
"""

from __future__ import annotations

import contextlib
import os
import socket
import stat
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, Final

from ralnode.api import ConfigError, LocalError
from ralnode.api.serve import AsgiServer, Limits
from ralnode.control.peer_user import PeerUserProtocol
from ralnode.core.process import logs

CONNECTIONS_MAX: Final = 64
"""The limit on concurrent connections. Each holds at most a few MiB."""

CLOSE_SECONDS: Final = 2.0
"""The time that unfinished answers get when the node stops, out of the 8 s that the whole shutdown may take."""

OWNER_AND_GROUP: Final = 0o660
OWNER: Final = 0o600


@contextlib.asynccontextmanager
async def serve_control(app: Any, path: Path) -> AsyncIterator[None]:
    """Serve `app` at `path` for the length of the context, then remove the socket. Raise LocalError if another node
    listens there or the folder is not writable.
    """
    limits = Limits(CONNECTIONS_MAX, CLOSE_SECONDS, idle_seconds=5)
    # No client is limited, since all are the owner's own programs.
    server = AsgiServer(app, limits, PeerUserProtocol, log=logs.logger("control"))
    await server.listen(bind(path))
    try:
        yield
    finally:
        with contextlib.suppress(OSError):
            path.unlink()  # noqa: ASYNC240 - of one socket
        await server.close()


def bind(path: Path) -> socket.socket:
    """Bind a socket at `path` for its owner, and for its group if only that group may enter the folder. A stale socket
    is removed first. Raise LocalError or ConfigError on failure.
    """
    _remove_stale(path)
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    before = os.umask(0o177)  # from the first instant only the owner may connect
    try:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        listener.bind(str(path))
    except OSError as error:
        listener.close()
        raise LocalError(
            f"cannot make the control socket {path}: {error.strerror or error}. Choose another place with --socket PATH "
            "or RALNODE_SOCKET"
        ) from error
    finally:
        os.umask(before)
    path.chmod(_mode(path))
    listener.setblocking(False)
    return listener


def _mode(path: Path) -> int:
    """Return the socket's permissions. The group may use the socket if the folder is open to the group but not to
    others, as with systemd's RuntimeDirectoryMode=0750. A folder that is open to all users does not show whom its owner
    trusts.
    """
    return OWNER_AND_GROUP if path.parent.stat().st_mode & (stat.S_IXGRP | stat.S_IXOTH) == stat.S_IXGRP else OWNER


def _remove_stale(path: Path) -> None:
    """Remove a socket on which nobody listens. Raise LocalError if a node listens there, and ConfigError if the path is
    no socket.
    """
    try:
        if not stat.S_ISSOCK(path.lstat().st_mode):
            raise ConfigError(
                f"cannot make the control socket {path}: there is a file that is not a socket. Move it away"
            )
    except FileNotFoundError:
        return
    except OSError as error:
        raise LocalError(
            f"cannot look at the control socket {path}: {error.strerror}. Choose another place with --socket PATH"
        ) from error
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
        try:
            probe.connect(str(path))
        except OSError:
            path.unlink(missing_ok=True)
            return
    raise LocalError(f"another node is running with the control socket {path}; stop it first (ralnode stop)")
