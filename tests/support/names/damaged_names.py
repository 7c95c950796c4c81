"""Tables of names that start, pull and compare as those of nodes do, for the tests of damage."""

from __future__ import annotations

from contextlib import suppress
from hashlib import sha256
from itertools import count
from pathlib import Path
from typing import Any

from ralnode.api import Facts, PeerError
from ralnode.namespace.integrity.checksums import digest_of
from ralnode.namespace.integrity.salvage import open_table
from ralnode.namespace.model.access_keys import keys_in
from ralnode.namespace.model.rows import DAY_MS, Content, Kind, Row, encode_facts
from ralnode.namespace.model.table import FILE, MEMORY, Table
from ralnode.namespace.store import NamespaceStore

NOW = 20_040 * DAY_MS
ME = b"a" * 32
_tokens = count(1)


def token() -> bytes:
    return next(_tokens).to_bytes(4)


def content(text: str) -> Content:
    return Content(Kind.FILE, b"\x01\x55\x12\x20" + sha256(text.encode()).digest(), len(text), len(text), 1, len(text))


def put(names: NamespaceStore, *paths: str, now: int = NOW) -> None:
    facts = encode_facts(Facts(now))
    names.change(lambda batch: [batch.put(path, content(f"{path} {now}"), facts) for path in paths], now)


def start(folder: Path) -> NamespaceStore:
    """Open the table as a node does that has blocks."""
    lost_ms = NOW if (folder / FILE).exists() else 0
    table = open_table(folder, ME + token(), "a", lambda *_: None)
    table.db.execute("PRAGMA synchronous = OFF")
    return NamespaceStore.in_folder(folder, ME, "a", token(), lost_ms, table=table)


def peer(name: str, like: NamespaceStore | None = None) -> NamespaceStore:
    table = Table(MEMORY)
    if like is not None:
        like.table.db.backup(table.db)
    return NamespaceStore(table, name.encode() * 32, name, token())


def pull(names: NamespaceStore, other: NamespaceStore) -> None:
    """Do what a node does, with an answer that may be refused."""
    with suppress(PeerError):
        asked = names.version_vector_for_request()
        names.merge(news := other.delta_for(asked), NOW, asked)
        if names.agrees_with(news) is False:
            names.merge(other.delta_for({}), NOW, {})


def meet(*all_names: NamespaceStore) -> None:
    for _ in range(3):
        for names in all_names:
            for other in all_names:
                if other is not names:
                    pull(names, other)
        if len({(each.vector_digest(), digest_of(each.table.db)) for each in all_names}) == 1:
            return
    raise AssertionError("they do not agree")


def rows(names: NamespaceStore) -> set[Row]:
    return set(names.table.rows("1"))


def tree(names: NamespaceStore) -> dict[str, Any]:
    return {path: (row.content, row.facts) for path, row in names.txn.everything()}


def view(names: NamespaceStore) -> tuple[Any, ...]:
    """Return all that users and the engine learn from a table."""
    told = names.everything()
    entries = {name: each and (each.size_bytes, each.file_count, each.copies) for name, each in told.entries.items()}
    return tree(names), entries, keys_in(names.table), {(each.root, each.copies) for each in told.sources}


def warns(names: NamespaceStore) -> bool:
    told = names.everything()
    return told.is_lost or told.is_incomplete or bool(told.differing_count)
