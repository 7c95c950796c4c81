"""Carries Unix permission bits from one version of a path to the next, for writes and restores.

The mode is part of a row's facts. The usual modes, 644 and 755, are not stored and read as None; see
`rows.encode_facts`.
"""

from __future__ import annotations

from dataclasses import replace

from ralnode.api import UsageError
from ralnode.namespace.model.rows import Kind, Row, decode_facts, encode_facts


def mode_of(row: Row | None) -> int | None:
    """Return the stored mode of a file or folder, or None if it has the usual mode or no row."""
    return decode_facts(row.facts).mode if row else None


def with_folder_mode(facts: bytes, mode: int | None) -> bytes:
    """Return a folder's encoded facts with this mode."""
    return encode_facts(replace(decode_facts(facts), mode=mode), is_folder=True)


def inherit_mode(facts: bytes, before: Row | None) -> bytes:
    """Return the facts with an earlier row's mode, unless they have their own. Raises UsageError if they become too
    large.
    """
    if before is None or (mode := mode_of(before)) is None or (given := decode_facts(facts)).mode is not None:
        return facts
    if before.content.kind is Kind.FOLDER:
        return with_folder_mode(facts, mode)
    try:
        return encode_facts(replace(given, mode=mode, is_executable=bool(mode & 0o100)))
    except ValueError as error:
        raise UsageError(f"{error}. Nothing was changed") from None


def keep_private(facts: bytes, kind: Kind, replaced: Row | None) -> bytes:
    """Return the facts with the mode of a replaced row of the same kind, if that row was not world-readable."""
    mode = mode_of(replaced) if replaced and replaced.content.kind is kind else None
    return facts if mode is None or mode & 0o004 else inherit_mode(facts, replaced)
