"""A mark on disk that tells the next start that the index has seemed corrupt.

The quick check of a start misses some damage. A node that then meets this damage while it starts ends before repair.py
can act, and without the mark every further start would end in the same way. These functions block. They ignore errors,
since the damage is found again if the mark is lost.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from ralnode_storage_sqlite.faults import DiskHealth
from ralnode_storage_sqlite.recovery import Check
from ralnode_storage_sqlite.store_dir import StoreDir

_PROVEN: Final = b"proven\n"


def save_suspicion(store_dir: StoreDir, faults: DiskHealth) -> None:
    """Write the mark for a suspect index, unless its disk is not mounted."""
    with suppress(OSError):
        if store_dir.index.exists():
            store_dir.suspicion_mark.write_bytes(_PROVEN if faults.is_index_inconsistent else b"")


def take_suspicion(store_dir: StoreDir, faults: DiskHealth) -> Check | None:
    """Remove the mark, and return the check that it or `faults` calls for. Return None if nothing is suspect."""
    mark = None
    with suppress(OSError):
        if store_dir.suspicion_mark.exists():
            mark = store_dir.suspicion_mark.read_bytes()
            store_dir.suspicion_mark.unlink()
    if mark is None and not faults.is_index_suspect:
        return None
    return Check.KNOWN_CORRUPT if faults.is_index_inconsistent or mark == _PROVEN else Check.THOROUGH
