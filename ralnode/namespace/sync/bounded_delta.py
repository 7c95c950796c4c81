"""Makes a delta for a push, and gives up as soon as it proves large. A push makes its delta in the writer thread, where
other changes wait meanwhile.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable
from typing import Final

from ralnode.api.limits import MIB
from ralnode.namespace.model.table import Table

_DELTA_BYTES_MAX: Final = MIB
_INSTRUCTIONS_PER_STEP: Final = 100_000
_STEPS_MAX: Final = 50
"""The limit on SQLite's work, which is about a tenth of a second. One change may have moved a million rows."""


class _TooLargeError(Exception):
    """The delta has exceeded `_DELTA_BYTES_MAX`."""


def bounded_delta(table: Table, write_delta: Callable[[Callable[[bytes], None]], None]) -> bytes | None:
    """Collect the frames that `write_delta` reads from `table`. Return None if they take too many bytes or too long."""
    delta, steps = bytearray(), 0

    def append(frame: bytes) -> None:
        delta.extend(frame)
        if len(delta) > _DELTA_BYTES_MAX:
            raise _TooLargeError

    def should_interrupt() -> bool:
        nonlocal steps
        steps += 1
        return steps == _STEPS_MAX  # only once, so that the rollback succeeds

    table.db.set_progress_handler(should_interrupt, _INSTRUCTIONS_PER_STEP)
    try:
        write_delta(append)
    except _TooLargeError:
        return None
    except sqlite3.OperationalError as error:
        if error.sqlite_errorcode != sqlite3.SQLITE_INTERRUPT:
            raise
        return None
    finally:
        table.db.set_progress_handler(None, 0)
    return bytes(delta)
