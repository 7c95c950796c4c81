"""This module defines the messages between the reader of watched folders (ralnode_watch/reader/) and its clients. A
message is a length, a JSON object, and at most one file descriptor.

Paths travel as Latin-1, which keeps every byte. A request names its `action`. An answer is the result, or has one of
these keys:

    errno     a system call has failed for this entry
    withheld  the entry is not to be read; the value is a `Reason`
    refused   the request as a whole was turned down

Once root has changed the grants, the answer is `is_outdated` and the connection ends. The node then asks on a new one.

A first request with `is_trial` names no folder. The reader confines itself to the folder of the grants, lists it, answers
`is_confined` or `refused`, and ends the connection. `ralnode doctor` asks for such a trial.
"""

from __future__ import annotations

import json
import os
import socket
import struct
from typing import Any, Final, NamedTuple, TypeAlias

Message: TypeAlias = dict[str, Any]

VERSION: Final = 1
NAMES_MAX: Final = 256
"""The most entries that one request may ask about. Even with a cold cache, a disk answers for them within seconds."""
REQUEST_BYTES_MAX: Final = 1 << 20
ANSWER_BYTES_MAX: Final = 1 << 30
"""The size limit of an answer, which is enough for the names of a directory with ten million entries."""
RESTART_REMEDY: Final = (
    "See `sudo journalctl -u ralnode-reader`, then run: sudo systemctl restart ralnode-reader.socket"
)
"""The advice for a reader that cannot be reached or does not answer."""
_LENGTH: Final = struct.Struct("!I")


class EntryStat(NamedTuple):
    """The status of a file, link or directory, as the reader reports it."""

    mode: int
    inode: int
    device: int
    link_count: int
    uid: int
    size_bytes: int
    mtime_ns: int
    ctime_ns: int
    birth_ns: int
    plain_mode: int
    target: str

    @property
    def status(self) -> os.stat_result:
        fields = (self.mode, self.inode, self.device, self.link_count, self.uid, 0, self.size_bytes, 0, 0, 0)
        return os.stat_result(fields, {"st_mtime_ns": self.mtime_ns, "st_ctime_ns": self.ctime_ns})


def to_text(path: bytes) -> str:
    return path.decode("latin-1")


def to_bytes(text: str) -> bytes:
    return text.encode("latin-1")


def send(connection: socket.socket, message: Message, descriptor: int | None = None) -> None:
    """Send a message, and with it a copy of the descriptor. Raises OSError."""
    body = json.dumps(message).encode()
    data = _LENGTH.pack(len(body)) + body
    sent = 0 if descriptor is None else socket.send_fds(connection, [data], [descriptor])
    if sent < len(data):
        connection.sendall(data[sent:])


def receive(connection: socket.socket, bytes_max: int) -> tuple[Message, int | None]:
    """Return the next message and its descriptor, which the caller closes. Raises EOFError, OSError and ValueError."""
    head, descriptors, _, _ = socket.recv_fds(connection, _LENGTH.size, 1)
    try:
        for each in descriptors:
            os.set_inheritable(each, False)
        (length,) = _LENGTH.unpack(head + _read(connection, _LENGTH.size - len(head)))
        if length > bytes_max or len(descriptors) > 1:
            raise ValueError("the message is too large")
        message = json.loads(_read(connection, length))
        if not isinstance(message, dict):
            raise ValueError("the message is no object")
    except BaseException:
        for each in descriptors:
            os.close(each)
        raise
    return message, next(iter(descriptors), None)


def _read(connection: socket.socket, length: int) -> bytes:
    data = bytearray()
    while len(data) < length:
        if not (piece := connection.recv(min(length - len(data), REQUEST_BYTES_MAX))):
            raise EOFError("the connection was closed")
        data += piece
    return bytes(data)
