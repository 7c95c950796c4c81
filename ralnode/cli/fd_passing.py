"""`FdSender`: hands open files to the node on this machine, so that their content need not go through a socket."""

from __future__ import annotations

import contextlib
import secrets
import socket
import time
from collections.abc import Iterable
from pathlib import Path
from types import TracebackType
from typing import Final

from ralnode.api.errors import UnavailableError
from ralnode.control.protocol.socket_path import TAKEN, TOKEN_BYTES, lending_path

ANSWER_SECONDS_MAX: Final = 30.0
_WAIT_SECONDS: Final = 0.02


class FdSender:
    """A context manager: the node has the files only while it is open, so an interruption here ends the node's reading, too.
    A node that takes none (an older one, a busy one) is no error: content is sent then."""

    def __init__(self, control_sockets: Iterable[Path]) -> None:
        """`control_sockets`: the first that a node listens on counts."""
        self._control_sockets = tuple(control_sockets)
        self._connection: socket.socket | None = None

    def __enter__(self) -> FdSender:
        for path in filter(None, map(lending_path, self._control_sockets)):
            connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
            connection.settimeout(ANSWER_SECONDS_MAX)
            with contextlib.suppress(OSError):
                connection.connect(str(path))
                self._connection = connection
                return self
            connection.close()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def prove(self, descriptor: int) -> str:
        """As `lend`, for a file that the node reads where it lies: waits until the node takes it. Raises UnavailableError
        when it never will."""
        while self._connection is not None:
            if token := self.lend(descriptor):
                return token
            time.sleep(_WAIT_SECONDS)  # it has as many open as it may, and is at work on them
        raise UnavailableError("this node does not support --link. Nothing was added. Leave --link out")

    def lend(self, descriptor: int) -> str:
        """The token under which the node now has the file; empty when its content is to be sent."""
        if self._connection is None:
            return ""
        token = secrets.token_bytes(TOKEN_BYTES)
        try:
            socket.send_fds(self._connection, [token], [descriptor])
            return token.hex() if self._connection.recv(1) == TAKEN else ""
        except OSError:
            self._connection.close()
            self._connection = None
            return ""
