"""A seeded sequence of file operations that is applied to two folders in step, and must have the same results in both."""

import errno
import os
from random import Random

MIB = 1 << 20
_NAMES = ["a", "b", "c.txt", "d", "d/e", "d/f", "d/g", "d/g/h", "i", "i/j", "ü ß", os.fsdecode(b"K\xf6ln")]
_PLACES = [0, 1, 4096, MIB - 1, MIB, MIB + 1, 2 * MIB, 3 * MIB + 5]
_LENGTHS = [1, 100, 4096, 70_000, MIB, MIB + 7]
_OPEN_FLAGS = [os.O_CREAT, os.O_CREAT, os.O_CREAT | os.O_EXCL, os.O_CREAT | os.O_TRUNC, os.O_CREAT | os.O_APPEND, 0]
_EDIT_WEIGHTS = {"pwrite": 40, "pread": 20, "drop cache": 10, "fsync": 1, "ftruncate": 0.5}
_SLOTS = 3
_CLOSED = 1 << 30
"""A descriptor that is not open."""


class _Side:
    """One of the folders, and the files that are open in it."""

    def __init__(self, top):
        self.top, self.descriptors = top, {}

    def open(self, slot, name, flags):
        self.close(slot)
        self.descriptors[slot] = os.open(self.top / name, os.O_RDWR | os.O_NOFOLLOW | flags, 0o640)

    def close(self, slot):
        if slot in self.descriptors:
            os.close(self.descriptors.pop(slot))


def _choose(random, places=_PLACES, weights=None):
    """Return the name of an operation, and a function that applies it to a `_Side`."""
    name, other, slot = random.choice(_NAMES), random.choice(_NAMES), random.randrange(_SLOTS)
    place, length, flags = random.choice(places), random.choice(_LENGTHS), random.choice(_OPEN_FLAGS)
    data, mode = random.randbytes(length), random.choice([0o700, 0o755, 0o750, 0o1777, 0o711])

    def file(side):
        return side.descriptors.get(slot, _CLOSED)

    operations = {
        "open": (5, lambda side: side.open(slot, name, flags)),
        "close": (2, lambda side: side.close(slot)),
        "pwrite": (7, lambda side: os.pwrite(file(side), data, place)),
        "pread": (4, lambda side: os.pread(file(side), length, place)),
        "drop cache": (2, lambda side: os.posix_fadvise(file(side), 0, 0, os.POSIX_FADV_DONTNEED)),
        "ftruncate": (2, lambda side: os.ftruncate(file(side), place)),
        "fsync": (1, lambda side: os.fsync(file(side))),
        "fstat": (1, lambda side: (os.fstat(file(side)).st_size, os.fstat(file(side)).st_mode)),
        "truncate": (1, lambda side: os.truncate(side.top / name, place)),
        "read": (2, lambda side: (side.top / name).read_bytes()),
        "rename": (4, lambda side: (side.top / name).rename(side.top / other).name),
        "unlink": (2, lambda side: (side.top / name).unlink()),
        "mkdir": (2, lambda side: (side.top / name).mkdir()),
        "rmdir": (1, lambda side: (side.top / name).rmdir()),
        "symlink": (0.3, lambda side: (side.top / name).symlink_to("nowhere")),
        "chmod": (1, lambda side: (side.top / name).chmod(mode)),
        "setxattr": (1, lambda side: os.setxattr(side.top / name, "user.tag", data[:40])),
        "list": (2, lambda side: sorted(each.name for each in (side.top / name).parent.iterdir())),
    }
    weights = weights or {kind: weight for kind, (weight, _) in operations.items()}
    (kind,) = random.choices(list(weights), list(weights.values()))
    return f"{kind} {name!a} {other!a} slot={slot} at={place} length={length} flags={flags:#o}", operations[kind][1]


def _outcome(operation, side):
    try:
        return operation(side)
    except OSError as error:
        return errno.errorcode[error.errno]


def apply_in_step(seed, count, local, mounted):
    """Apply `count` operations to both folders, and close all files. Fail at the first result that differs."""
    random, sides, history = Random(seed), (_Side(local), _Side(mounted)), []
    for side in sides:
        (side.top / "d/g").mkdir(parents=True)
    try:
        for _ in range(count):
            text, operation = _choose(random)
            expected, found = (_outcome(operation, side) for side in sides)
            history.append(f"{text} -> {expected!r:.30}")
            is_same = found == expected
            assert is_same, f"seed {seed} gives {found!r:.60} after:\n" + "\n".join(history[-20:])
    finally:
        for side in sides:
            for slot in range(_SLOTS):
                side.close(slot)


def edit_in_step(seed, count, local, mounted):
    """Edit one large file in both places, with writes that are scattered over its leaves. Fail if a read differs."""
    random, sides = Random(seed), (_Side(local.parent), _Side(mounted.parent))
    for side, path in zip(sides, (local, mounted), strict=True):
        side.descriptors = {slot: os.open(path, os.O_RDWR) for slot in range(_SLOTS)}
    places = [index * MIB + place for index in range(local.stat().st_size // MIB - 3) for place in _PLACES]
    try:
        for _ in range(count):
            text, operation = _choose(random, places, _EDIT_WEIGHTS)
            expected, found = (_outcome(operation, side) for side in sides)
            is_same = found == expected
            assert is_same, f"seed {seed} differs at {text}"
    finally:
        for side in sides:
            for slot in range(_SLOTS):
                side.close(slot)
