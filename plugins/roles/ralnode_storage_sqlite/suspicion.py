"""A mark on disk that tells the next start that the index has seemed corrupt.

The quick check misses some damage. If a starting node runs into such damage, it ends before repair.py can act. Without
the mark, every further start would end in the same way. An empty mark calls for a thorough check, and any other for a
rebuild. It stays until that is done. These functions block, and ignore errors, since the damage would be found again.
"""

from __future__ import annotations

from contextlib import suppress

from ralnode_storage_sqlite.faults import DiskHealth
from ralnode_storage_sqlite.recovery import Check
from ralnode_storage_sqlite.store_dir import StoreDir


def save_suspicion(store_dir: StoreDir, faults: DiskHealth) -> None:
    """Write the mark for a suspect index. Do nothing if the index file is missing, as on an unmounted disk."""
    with suppress(OSError):
        if store_dir.index.exists():
            with store_dir.suspicion_mark.open("a") as mark:
                mark.write("inconsistent\n" if faults.is_index_inconsistent else "")


def required_check(store_dir: StoreDir, faults: DiskHealth) -> Check | None:
    """Return the check that `faults` or the mark calls for, or None if the index is not suspect."""
    if faults.is_index_suspect:
        return Check.KNOWN_CORRUPT if faults.is_index_inconsistent else Check.THOROUGH
    try:
        return Check.KNOWN_CORRUPT if store_dir.suspicion_mark.stat().st_size else Check.THOROUGH
    except OSError:
        return None


def clear_suspicion(store_dir: StoreDir) -> None:
    """Remove the mark of an index that has passed its check."""
    with suppress(OSError):
        store_dir.suspicion_mark.unlink()
