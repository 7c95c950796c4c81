"""How much disk a node can give: one rule for its start, for `ralnode capacity`, and for what comes back when others make room."""

from __future__ import annotations

from ralnode.api import Usage
from ralnode.api.limits import CAPACITY_BYTES_MIN
from ralnode.api.quantities import format_size


def room_bytes(usage: Usage) -> int | None:
    """The most that a node can give: what it has stored and what the disk of its blocks has left for it. None if that disk does
    not say."""
    return _taken(usage) + usage.disk_free_bytes if usage.disk_total_bytes else None


def fitting(usage: Usage, wanted_bytes: int | None) -> int:
    """What the owner wants to give (None: nothing was said, half of the room; 0: no more than there is), or as much of it as there is room for."""
    room = room_bytes(usage)
    if wanted_bytes is None:
        return max(CAPACITY_BYTES_MIN, _taken(usage), (room or 0) // 2)
    if wanted_bytes == 0:  # what it has stored already, and no more
        return max(CAPACITY_BYTES_MIN, _taken(usage))
    return wanted_bytes if room is None else max(CAPACITY_BYTES_MIN, min(wanted_bytes, room))


def refusal(usage: Usage, capacity_bytes: int) -> str:
    """Why a node cannot give so little or so much, and what it can; else empty. Whether others have room for what it would let go of
    is another question (commands/leaving.py)."""
    most_bytes = room_bytes(usage)
    if capacity_bytes < CAPACITY_BYTES_MIN:
        return f"that is too small. Choose at least {format_size(CAPACITY_BYTES_MIN)}"
    if most_bytes is not None and capacity_bytes > most_bytes:
        # Rounded down to what `format_size` shows, so that what is said can be chosen.
        digits = len(str(most_bytes))
        step = 10 ** max(0, digits - 3, 3 * ((digits - 1) // 3) - 1)
        return f"its disk has room for at most {format_size(most_bytes // step * step)}, including what ralnode already uses"
    return ""


def _taken(usage: Usage) -> int:
    """Copies and all that belongs to them; cache goes when it has to."""
    return usage.used_bytes + usage.reserved_bytes - usage.cache_bytes
