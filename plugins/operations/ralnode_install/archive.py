"""Converts PyInstaller's one-file executable into the executable of a one-folder installation, for program.py.

The file consists of a boot loader, the entries, their table, and a trailer that PyInstaller calls the cookie. At each
start, the boot loader of a one-file executable unpacks the bundled files. In a one-folder installation these files lie
beside the executable, so `without_files` keeps only the boot loader and the code.
"""

from __future__ import annotations

import struct
from typing import Final

from ralnode.api import LocalError

MAGIC: Final = b"MEI\x0c\x0b\x0a\x0b\x0e"
COOKIE: Final = struct.Struct("!8sIIII64s")
ENTRY: Final = struct.Struct("!IIIIBc")
FILES: Final = (b"b", b"x", b"n", b"Z")
"""The kinds of entries that the boot loader unpacks: libraries, data, links and zip files."""
ELF_SECTIONS: Final = ((0x28, 8), (0x3A, 6))
"""The offset and length of the fields of a 64-bit ELF header that describe the section table. A program runs without
that table.
"""


def without_files(executable: bytes) -> bytes:
    """Return the executable without its bundled files. Raises LocalError if its archive is missing or damaged."""
    start, (*_, python, library), table = _open(executable)
    body, rows, at = bytearray(), bytearray(), 0
    while at < len(table):
        row_bytes, offset, stored_bytes, unpacked_bytes, is_compressed, kind = ENTRY.unpack_from(table, at)
        if row_bytes <= ENTRY.size:
            raise LocalError("this executable's table is damaged; nothing was changed. Get a whole copy of it")
        if kind not in FILES:
            name = table[at + ENTRY.size : at + row_bytes]  # with its padding of zero bytes
            rows += ENTRY.pack(ENTRY.size + len(name), len(body), stored_bytes, unpacked_bytes, is_compressed, kind)
            rows += name
            body += executable[start + offset : start + offset + stored_bytes]
        at += row_bytes
    cookie = COOKIE.pack(MAGIC, len(body) + len(rows) + COOKIE.size, len(body), len(rows), python, library)
    return _boot_loader(executable[:start]) + body + rows + cookie


def _open(executable: bytes) -> tuple[int, tuple[bytes, int, int, int, int, bytes], bytes]:
    """Return the offset of the archive, its cookie and its table."""
    at = executable.rfind(MAGIC)
    if at < 0 or at + COOKIE.size > len(executable):
        raise LocalError("this executable has no archive at its end; nothing was changed. Get a whole copy of it")
    cookie = COOKIE.unpack_from(executable, at)
    start = at + COOKIE.size - cookie[1]
    table = executable[start + cookie[2] : start + cookie[2] + cookie[3]]
    if start <= 0 or cookie[1] != cookie[2] + cookie[3] + COOKIE.size or not table or len(table) != cookie[3]:
        raise LocalError("this executable's archive is damaged; nothing was changed. Get a whole copy of it")
    return start, cookie, table


def _boot_loader(program: bytes) -> bytes:
    """Return the boot loader with the references to its section table cleared. That table follows the archive and is
    not copied.
    """
    bare = bytearray(program)
    if bare.startswith(b"\x7fELF\x02"):
        for offset, length in ELF_SECTIONS:
            bare[offset : offset + length] = bytes(length)
    return bytes(bare)
