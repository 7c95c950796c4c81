"""A small SMB 2.1 client for guests, for the requests that smbclient cannot send. The layouts are those of [MS-SMB2]."""

import os
import socket
import struct
from contextlib import contextmanager
from itertools import count
from typing import NamedTuple

from waits import LIMIT_SECONDS

READ, READ_WRITE, ALL_RIGHTS = 0x120089, 0x12019F, 0x1F01FF
OPEN, CREATE, OVERWRITE_IF = 1, 2, 5
BATCH_OPLOCK = 9
NOT_FOUND, NAME_COLLISION, ACCESS_DENIED, DISK_FULL = 0xC0000034, 0xC0000035, 0xC0000022, 0xC000007F
_PENDING, _MORE_PROCESSING, _NO_MORE_FILES = 0x103, 0xC0000016, 0x80000006
_NEGOTIATE, _SESSION_SETUP, _TREE_CONNECT, _CREATE, _CLOSE, _READ, _WRITE = 0, 1, 3, 5, 6, 8, 9
_QUERY_DIRECTORY, _QUERY_INFO, _SET_INFO = 14, 16, 17
_HEADER = struct.Struct("<4sHHIHHIIQIIQ16x")
_IO_BYTES = 65536
_NTLM_FLAGS = 0xA05  # Unicode, a target's name, NTLM, anonymous


class SmbError(Exception):
    def __init__(self, status):
        super().__init__(hex(status))
        self.status = status


class Handle(NamedTuple):
    id: bytes
    oplock: int
    contexts: bytes


class SmbClient:
    """A connection to one share on 127.0.0.1, as a context manager. Leaving it drops the connection without a word."""

    def __init__(self, port, share, *, is_mac=False):
        with socket.create_connection(("127.0.0.1", port), LIMIT_SECONDS) as connection:
            self._stream = connection.makefile("rwb")
        self._numbers, self._tree, self._session = count(), 0, 0
        self._ask(_NEGOTIATE, struct.pack("<HHH6x16s8xH", 36, 1, 1, os.urandom(16), 0x210))
        no_fields = struct.pack("<4xI", 64) * 6
        for step in (struct.pack("<II16x", 1, _NTLM_FLAGS), struct.pack("<I48sI", 3, no_fields, _NTLM_FLAGS)):
            token = b"NTLMSSP\0" + step
            self._ask(_SESSION_SETUP, struct.pack("<HxB8xHH8x", 25, 1, 88, len(token)) + token)
        path = _encoded(f"//127.0.0.1/{share}")
        self._ask(_TREE_CONNECT, struct.pack("<H2xHH", 9, 72, len(path)) + path)
        if is_mac:
            with self.opened("", context=(b"AAPL", struct.pack("<I4xQQ", 1, 7, 15))) as top:
                assert top.contexts[16:20] == b"AAPL" and top.contexts[40] & 1, "no listings in Apple's form"

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._stream.close()

    def _ask(self, command, body):
        header = _HEADER.pack(b"\xfeSMB", 64, 1, 0, command, 8, 0, 0, next(self._numbers), 0, self._tree, self._session)
        self._stream.write((len(header) + len(body)).to_bytes(4) + header + body)
        self._stream.flush()
        status = _PENDING
        while status == _PENDING:
            answer = self._stream.read(int.from_bytes(self._stream.read(4)))
            _, _, _, status, *_, tree, self._session = _HEADER.unpack_from(answer)
        if status not in (0, _MORE_PROCESSING):
            raise SmbError(status)
        if command == _TREE_CONNECT:
            self._tree = tree
        return answer[_HEADER.size :]

    def open(self, path, access=READ, disposition=OPEN, *, oplock=0, context=None):
        """Open a file, stream or folder. `context` is the tag and the data of a create context."""
        name = _encoded(path)
        padded = name + bytes(8 - len(name) % 8)
        extra = struct.pack("<4xHH2xHI8s", 16, 4, 24, len(context[1]), context[0]) + context[1] if context else b""
        places = (120, len(name), 120 + len(padded) if extra else 0, len(extra))
        fixed = struct.pack("<HxBI16xI4xII4xHHII", 57, oplock, 2, access, 7, disposition, *places)
        answer = self._ask(_CREATE, fixed + padded + extra)
        return Handle(answer[64:80], answer[2], answer[88:])

    @contextmanager
    def opened(self, *arguments, **options):
        handle = self.open(*arguments, **options)
        try:
            yield handle
        finally:
            self._ask(_CLOSE, struct.pack("<H6x16s", 24, handle.id))

    def write(self, handle, data, offset=0):
        self._ask(_WRITE, struct.pack("<HHIQ16s16x", 49, 112, len(data), offset, handle.id) + data)

    def put(self, path, data, disposition=OVERWRITE_IF):
        with self.opened(path, READ_WRITE, disposition) as handle:
            self.write(handle, data)

    def get(self, path, access=READ, **options):
        with self.opened(path, access, **options) as handle:
            return self._ask(_READ, struct.pack("<H2xIQ16s17x", 49, _IO_BYTES, 0, handle.id))[16:]

    def _set_info(self, handle, kind, level, data, parts=0):
        self._ask(_SET_INFO, struct.pack("<HBBIH2xI16s", 33, kind, level, len(data), 96, parts, handle.id) + data)

    def rename(self, path, new_path):
        name = _encoded(new_path)
        with self.opened(path, ALL_RIGHTS) as handle:
            self._set_info(handle, 1, 10, struct.pack("<16xI", len(name)) + name)

    def delete(self, path):
        with self.opened(path, ALL_RIGHTS) as handle:
            self._set_info(handle, 1, 13, b"\1")

    def write_back_acl(self, path):
        with self.opened(path, ALL_RIGHTS) as handle:
            answer = self._ask(_QUERY_INFO, struct.pack("<HBxI8xI4x16sx", 41, 3, _IO_BYTES, 4, handle.id))
            self._set_info(handle, 3, 0, answer[8:], parts=4)

    def names(self, folder):
        """List a folder with FileIdBothDirectoryInformation, which Apple's extension also uses."""
        found = []
        with self.opened(folder) as handle:
            request = struct.pack("<HB5x16sHHI", 33, 37, handle.id, 96, 2, _IO_BYTES) + _encoded("*")
            while True:
                try:
                    page = memoryview(self._ask(_QUERY_DIRECTORY, request))[8:]
                except SmbError as error:
                    if error.status != _NO_MORE_FILES:
                        raise
                    return sorted(name for name in found if name not in (".", ".."))
                while page:
                    step, name_bytes = struct.unpack_from("<I56xI", page)
                    found.append(str(page[104 : 104 + name_bytes], "utf-16-le"))
                    page = page[step or len(page) :]


def _encoded(path):
    return path.replace("/", "\\").encode("utf-16-le")
