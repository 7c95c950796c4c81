"""The table of which attributes survive a write, and the functions through which every entrance applies it.

Several entrances keep attributes in a row's facts, and none of them knows those of the others. A writer therefore states
only what it knows, and `carry` adds what survives of the version that it replaces. A plain move, which includes a mount's
rename(2) and `ralnode mv`, keeps the facts as they are. A mount states all POSIX attributes itself.
"""

from __future__ import annotations

import stat
from dataclasses import replace
from enum import Enum, IntEnum, auto
from typing import Final

from ralnode.api import NO_FACTS, Facts, UsageError
from ralnode.namespace.model.mount_marks import MARK as MOUNT_VERSION
from ralnode.namespace.model.rows import AMENDMENT, AUTHOR, LARGE, Content, Kind, Row, decode_facts, encode_facts


class Write(IntEnum):
    """The kinds of write, in the order of the columns of `SURVIVAL`."""

    OVERWRITE = 0
    """A file gets new content."""
    COPY = 1
    """A file is copied to an unused name."""
    SAVE = 2
    """A gateway moves or copies a file over another, as programs do to save by rename."""
    RESTORE = 3
    """An old version becomes current again."""
    AMEND = 4
    """A writer states new attributes for a folder, or for content that stays the same."""


class Rule(Enum):
    """The origin of an attribute's value after a write."""

    NEW = auto()
    """The value comes with the write: from the request, or from the version that is copied, moved or restored."""
    KEEP = auto()
    """The replaced version's value stays, unless the write brings one."""
    ACCESS = auto()
    """The value comes from the same version as the mode, so that the mode still applies to the same people."""
    DROP = auto()
    """The new version has no such value."""


NEW, KEEP, ACCESS, DROP = Rule

POSIX: Final = "posix "
XATTR: Final = f"{POSIX}xattr "
PATCH: Final = "patch of"
NANOSECONDS: Final = f"{POSIX}ns"
HOLE_BYTES: Final = "hole bytes"
_OWNERS: Final = (f"{POSIX}uid", f"{POSIX}gid")
_BITS: Final = f"{POSIX}bits"
_PROPERTIES: Final = "dav properties"

# fmt: off
SURVIVAL: Final = {
    #                  OVERWRITE  COPY  SAVE    RESTORE  AMEND
    "posix uid":      (KEEP,      NEW,  ACCESS, ACCESS,  KEEP),
    "posix gid":      (KEEP,      NEW,  ACCESS, ACCESS,  KEEP),
    _BITS:            (KEEP,      NEW,  ACCESS, NEW,     KEEP),  # but see `_may_keep_set_id`
    "posix type":     (DROP,      NEW,  NEW,    NEW,     KEEP),
    "posix device":   (DROP,      NEW,  NEW,    NEW,     KEEP),
    NANOSECONDS:      (NEW,       NEW,  NEW,    NEW,     NEW),   # a part of the date
    XATTR:            (KEEP,      NEW,  KEEP,   NEW,     KEEP),
    LARGE:            (KEEP,      NEW,  KEEP,   NEW,     KEEP),
    _PROPERTIES:      (KEEP,      NEW,  KEEP,   NEW,     KEEP),  # an empty value removes them
    "dav lock":       (NEW,       NEW,  NEW,    DROP,    KEEP),  # it counts only for its own path and content
    PATCH:            (DROP,      NEW,  NEW,    NEW,     KEEP),
    HOLE_BYTES:       (DROP,      NEW,  NEW,    NEW,     KEEP),
    MOUNT_VERSION:    (DROP,      DROP, DROP,   DROP,    DROP),  # a mount sets it on its own rows
    AMENDMENT:        (DROP,      DROP, DROP,   DROP,    DROP),  # `WriteBatch.put` sets it; see amendments.py
    AUTHOR:           (DROP,      DROP, DROP,   DROP,    DROP),  # `RowWriter` sets it; see authors.py
    "=":              (NEW,       NEW,  NEW,    NEW,     NEW),   # S3's headers, tags, checksums and parts
    "folder":         (NEW,       NEW,  NEW,    NEW,     NEW),   # see folders.py
    "+":              (NEW,       NEW,  NEW,    NEW,     NEW),   # the metadata of a marked folder
    "":               (NEW,       NEW,  NEW,    NEW,     NEW),   # the metadata of clients
}
"""The rules for the names in `Facts.meta`. The first line whose key begins a name applies to it.

The date, the content type and the ETag are always `NEW`. The mode is `KEEP`, but a restore keeps only a private mode.
"""
# fmt: on


def rule_for(name: str, write: Write) -> Rule:
    """Look up a metadata name in `SURVIVAL`."""
    return next(rules[write] for start, rules in SURVIVAL.items() if name.startswith(start))


def carry(write: Write, new: Facts, old: Facts = NO_FACTS, *, has_mode: bool = False) -> Facts:
    """Return the facts of a version that is written with `new` over a version with `old`.

    The usual modes, 644 and 755, read as None. `has_mode` says that the writer states its mode even then.
    """
    keeps_mode = not has_mode and new.mode is None and _has_access_to_keep(write, old)
    sources = {NEW: new.meta, KEEP: {**old.meta, **new.meta}, ACCESS: old.meta if keeps_mode else new.meta}
    meta = {
        name: value for rule, pairs in sources.items() for name, value in pairs.items() if rule_for(name, write) is rule
    }
    if meta.get(_PROPERTIES) == "":
        del meta[_PROPERTIES]
    if _BITS in meta and not _may_keep_set_id(write, new, meta):
        bits = meta.pop(_BITS)
        if bits.isdecimal() and int(bits) & stat.S_ISVTX:
            meta[_BITS] = str(stat.S_ISVTX)
    if not keeps_mode:
        return replace(new, meta=meta)
    is_executable = old.is_executable or (old.mode is None and new.is_executable)
    return replace(new, meta=meta, mode=old.mode, is_executable=is_executable)


def _has_access_to_keep(write: Write, old: Facts) -> bool:
    """Tell whether a replaced version has a mode or an owner that a write without a mode keeps."""
    if write is Write.RESTORE:
        return old.mode is not None and not old.mode & stat.S_IROTH
    return old.mode is not None or old.is_executable or any(name in old.meta for name in (*_OWNERS, _BITS))


def _may_keep_set_id(write: Write, new: Facts, meta: dict[str, str]) -> bool:
    """Tell whether setuid and setgid stay. They were granted to one content, at one path and for one owner."""
    has_same_owners = all(meta.get(name) == new.meta.get(name) for name in _OWNERS)
    return write is Write.AMEND or (write is Write.RESTORE and has_same_owners)


def facts_after(write: Write, facts: bytes, kind: Kind, replaced: Row | None, *, has_mode: bool = False) -> bytes:
    """Apply `carry` to the encoded facts of a new row. Nothing survives of a row of another kind.

    Raises UsageError if the result is too large, because no attribute may be dropped unasked.
    """
    is_folder = kind in (Kind.FOLDER, Kind.DAG)
    if is_folder and write is not Write.RESTORE:  # a folder's setgid bit grants nothing, so it stays
        write = Write.AMEND
    new = decode_facts(facts)
    old = decode_facts(replaced.facts) if replaced and replaced.content.kind is kind else NO_FACTS
    carried = carry(write, new, old, has_mode=has_mode)
    try:
        return facts if carried == new else encode_facts(carried, is_folder=is_folder)
    except ValueError as error:
        raise UsageError(
            f"{error}, with the owner, extended attributes and properties that it keeps. Nothing was changed. "
            "Send less metadata, or delete the file first"
        ) from None


def surviving(replaced: Row | None, content: Content) -> Facts:
    """Return the facts to which a mount adds its own when it writes this content over a row."""
    if replaced is None or replaced.content.kind is not content.kind:
        return NO_FACTS
    old = decode_facts(replaced.facts)
    return carry(Write.AMEND, old) if replaced.content == content else carry(Write.OVERWRITE, NO_FACTS, old)


def mode_of(row: Row | None) -> int | None:
    """Return the stored mode of a file or folder, or None if it has the usual mode or no row."""
    return decode_facts(row.facts).mode if row else None


def with_folder_mode(facts: bytes, mode: int | None) -> bytes:
    """Return a folder's encoded facts with this mode."""
    return encode_facts(replace(decode_facts(facts), mode=mode), is_folder=True)
