"""Marks the rows that change only attributes, so that they can yield to a concurrent edit or removal.

Such a row is an *amendment*. Its mark names its *origins*: the rows that put its content at its path. There are several
only if twins were amended. An amendment of an amendment has the same origins, so no row in between has to last.

The mark also names the amendment's own dot. Moves and restores copy facts unread, and a mark that was
copied to another row does not count. sync/outdated_amendments.py acts on the mark.

`WriteBatch.put` writes the mark only if its caller asks for that. Equal content never makes an amendment by itself, because
whoever writes bytes relies on them being stored.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from ralnode.encoding import dagcbor
from ralnode.namespace.model import folders
from ralnode.namespace.model.encodings import HIDDEN
from ralnode.namespace.model.rows import AMENDMENT, AUTHOR, NEVER, Content, Dot, Kind, Row, decode_facts, encode_facts
from ralnode.namespace.model.table import SUBTREE, Table

_ENCODED_NAME: Final = AMENDMENT.encode()


def origins_for(table: Table, path: str, content: Content, facts: bytes, replaced: Sequence[Row]) -> set[Dot]:
    """Return the origins of a row that is about to replace these twins, or nothing if that row is no amendment.

    For a folder without a row, any row below it serves as the origin: a node that has seen that row has had the folder.
    """
    if path.startswith(HIDDEN) or folders.are_implied(facts):  # with a further pair, no release would read "implied"
        return set()
    if not replaced and content.kind is Kind.FOLDER:
        replaced = list(table.rows(f"r.shown IS NOT NULL AND {SUBTREE} LIMIT 1", path=path))
    elif not all(row.path == path and row.has_content(content, facts) for row in replaced):
        return set()
    return {origin for row in replaced for origin in origins_of(row) or {row.id}}


def marked(facts: bytes, kind: Kind, own: Dot, origins: set[Dot]) -> bytes:
    """Return the facts with the mark for the row `own`. If the mark does not fit, that row counts as an edit."""
    words = [short_dot(own), *(f"{b64encode(writer).decode()}-{number}" for writer, number in sorted(origins))]
    given = decode_facts(facts)
    with suppress(ValueError):
        meta = {**given.meta, AMENDMENT: " ".join(words)}
        return encode_facts(replace(given, meta=meta), is_folder=kind in (Kind.FOLDER, Kind.DAG))
    return facts


def origins_of(row: Row) -> set[Dot]:
    """Return the origins of an amendment. A row whose mark is missing, malformed or copied has none."""
    if _ENCODED_NAME in row.facts:
        with suppress(LookupError, ValueError):
            own, *words = dict(dagcbor.decode(row.facts)[5])[AMENDMENT].split()
            origins = {Dot(b64decode(writer), int(number)) for writer, number in (word.split("-") for word in words)}
            if own == short_dot(row.id) and all(0 < origin.number < NEVER for origin in origins):
                return origins
    return set()


def has_facts(row: Row, facts: bytes) -> bool:
    """Tell whether a row has these facts, apart from the mark and the user's name."""
    both = row.facts + facts
    may_be_equal = _ENCODED_NAME in both or AUTHOR.encode() in both
    return row.facts == facts or (may_be_equal and decode_facts(row.facts) == decode_facts(facts))


def short_dot(dot: Dot) -> str:
    """Return the text by which a pair names its own row."""
    return f"{b64encode(dot.writer[-9:]).decode()}-{dot.number}"
