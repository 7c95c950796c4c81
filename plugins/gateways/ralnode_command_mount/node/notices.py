"""Sends a mount the notices that `messages.Watch` describes.

A notice must be readable by the time that its method returns, so it bypasses the buffers of the event loop. If the
socket is full, the stream ends, which the mount sees just as soon. An idle mount therefore soon costs nothing.
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Set
from contextlib import suppress

from ralnode.namespace.model.encodings import HIDDEN
from ralnode_command_mount import messages
from ralnode_command_mount.frames import encode_frame


class NoticeStream:
    """The watcher for one mount of `folder`. It owns `connection`, and calls `on_close` when it ends."""

    def __init__(self, connection: socket.socket, folder: str, on_close: Callable[[NoticeStream], None]) -> None:
        self._connection = connection
        self._prefix = f"{folder}/" if folder else ""
        self._on_close = on_close

    def note_changing(self) -> None:
        self._send(messages.CHANGING)

    def note_changed(self, paths: Set[str] | None) -> None:
        inside = (path for path in paths or () if path.startswith(self._prefix) and not path.startswith(HIDDEN))
        self._send(None if paths is None else [path.removeprefix(self._prefix) for path in inside])

    def _send(self, notice: str | list[str] | None) -> None:
        (frame,) = encode_frame(0, notice)
        with suppress(OSError):
            if self._connection.send(frame, socket.MSG_DONTWAIT | socket.MSG_NOSIGNAL) == len(frame):
                return
        self.close()

    def close(self) -> None:
        with self._connection, suppress(OSError):
            self._connection.shutdown(socket.SHUT_RDWR)  # this takes effect although the descriptor has duplicates
        self._on_close(self)
