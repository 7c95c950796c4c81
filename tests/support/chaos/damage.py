"""Ways to damage an SQLite database that no process has open. Each returns what it did, in words."""

import re
import sqlite3
from contextlib import closing, suppress

_NEAR_BYTES = 48
_VITAL = re.compile(b"\x01[\x55\x70]\x12\x20")
"""The start of a CID, which every row of a file or block has."""


def flip_bit(database, dice):
    """Flip a bit in or near a row, or less often in any byte that is in use: most of a small database is empty."""
    data = _checkpointed(database)
    rows = [found.start() for found in _VITAL.finditer(data)]
    if rows and dice.random() < 0.75:
        offset = min(len(data) - 1, dice.choice(rows) + dice.randint(-_NEAR_BYTES, _NEAR_BYTES))
    else:
        offset = dice.choice([found.start() for found in re.finditer(b"[^\0]", data)])
    data[offset] ^= 1 << (bit := dice.randrange(8))
    database.write_bytes(data)
    return f"bit {bit} of byte {offset}"


def zero_page(database, dice):
    data = _checkpointed(database)
    page_bytes = int.from_bytes(data[16:18], "big") or 4096
    page_bytes = 65_536 if page_bytes == 1 else page_bytes
    index = dice.randrange(len(data) // page_bytes)
    data[index * page_bytes : (index + 1) * page_bytes] = bytes(page_bytes)
    database.write_bytes(data)
    return f"page {index + 1}"


def lose_wal(database, _dice):
    wal = database.with_name(f"{database.name}-wal")
    size_bytes = wal.stat().st_size if wal.exists() else 0
    wal.unlink(missing_ok=True)
    database.with_name(f"{database.name}-shm").unlink(missing_ok=True)
    return f"{size_bytes} bytes"


def flip_root(path, root, database, _dice):
    """Flip the last bit of a file's CID in its row of names.db, where it follows the name."""
    row = path.rpartition("/")[2].encode() + root
    database.write_bytes(_checkpointed(database).replace(row, row[:-1] + bytes([row[-1] ^ 1])))
    return f"the root of {path}"


def _checkpointed(database):
    """Move the WAL into the database, where it would hide the damage, and return the bytes."""
    with suppress(sqlite3.Error, UnicodeDecodeError), closing(sqlite3.connect(database)) as connection:
        connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")
    return bytearray(database.read_bytes())
