"""Links that share one file or folder, as hidden rows: every node knows them, and a revocation reaches all of them.

They have a folder of their own, so no release takes one for a key; 636bb0d relays them unread. No secret is here.

A path does not tell a changed file from another that took its name. So a link opens only what was there when it was made:
of a file that content, of a folder the rows that were known by then. Changing or moving a file gives it a later row.
A node's rows become known in the order of their births, so one time for each node tells which these are.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import closing, suppress
from dataclasses import asdict, dataclass, field, replace
from typing import Final

from ralnode.api import Facts, NotFoundError, RefusedError
from ralnode.namespace.model.encodings import LINKS
from ralnode.namespace.model.rows import Content, Kind, Row, decode_facts, encode_facts, folders_above, joined, split
from ralnode.namespace.model.table import COLUMNS, SUBTREE
from ralnode.namespace.query.queries import DirEntry, ReadTransaction
from ralnode.namespace.write.batch import WriteBatch

LINKS_MAX: Final = 1000
"""They are listed as a whole."""
ID_CHARS: Final = 12
_SHOWN_BELOW: Final = f"FROM rows r WHERE r.shown IS NOT NULL AND {SUBTREE}"


@dataclass(frozen=True, slots=True)
class SharedLink:
    digest: str
    """Of its secret, in hex."""
    pool: str
    """Stands for the pool's secret under which it was made."""
    path: str
    created_unix_ms: int
    expires_unix_ms: int
    content: str = ""
    """See `LinkTarget.content`."""
    latest_ms: Mapping[str, int] = field(default_factory=dict)
    """By node: when its newest row that the link opens was born."""

    @property
    def id(self) -> str:
        return self.digest[:ID_CHARS]


@dataclass(frozen=True, slots=True)
class LinkTarget:
    """The entry at a path; or the folder above it that came by its CID, and the `rest` of the path."""

    entry: DirEntry
    rest: str = ""

    @property
    def content(self) -> str:
        """Return what identifies immutable content. It is empty for a folder of rows."""
        root = self.entry.row.content.root if self.entry.row else b""
        return f"{root.hex()} {len(self.rest)}" if root else ""


def links_in(txn: ReadTransaction) -> list[SharedLink]:
    """List the links, expired ones too, oldest first."""
    rows = sorted(txn.files_in(LINKS).values(), key=lambda row: row.born)
    return [link for link in map(_link_of, rows) if link is not None]


def link_with_id(txn: ReadTransaction, link_id: str) -> SharedLink | None:
    row = txn.table.shown_at(joined(LINKS, link_id))
    return None if row is None else _link_of(row)


def _link_of(row: Row) -> SharedLink | None:
    """A row that was written again, as by undeleting it, is no link: it names another birth than its own."""
    meta = decode_facts(row.facts).meta
    with suppress(KeyError, ValueError):
        latest_ms = {node: int(born) for node, born in (each.split(":") for each in meta["latest_ms"].split())}
        link = SharedLink(
            meta["digest"], meta["pool"], meta["path"], int(meta["created_unix_ms"]), int(meta["expires_unix_ms"]),
            meta["content"], latest_ms,
        )  # fmt: skip
        if int(meta["born"]) == row.born and link.id == split(row.path)[1]:
            return link
    return None


def add_link(batch: WriteBatch, asked: SharedLink) -> SharedLink:
    """Bind a link to what is at its path now, and drop those that have ended. Raises NotFoundError, RefusedError."""
    txn = ReadTransaction(batch.table)
    found = _find(txn, asked.path)
    if found is None:
        raise NotFoundError(f"there is no file or folder {asked.path[:200]!r} any more. Nothing was changed")
    live = {each.id for each in links_in(txn) if is_live(each, asked.pool, asked.created_unix_ms)}
    if len(live) >= LINKS_MAX:
        raise RefusedError(f"there are {LINKS_MAX:,} links already; remove one first. Nothing was changed")
    link = replace(asked, content=found.content, latest_ms=_latest_births(txn, found.entry))
    facts = _facts_of(link, batch.clock)
    ages = batch.table.ages(asked.created_unix_ms)  # a clock that is ahead must not delete links
    live |= {
        each.id
        for each in links_in(txn)
        if each.pool == asked.pool
        and each.created_unix_ms > ages.date_before(each.expires_unix_ms - each.created_unix_ms)
    }
    for name in sorted(txn.files_in(LINKS).keys() - live):
        batch.delete(joined(LINKS, name))
    batch.put(joined(LINKS, link.id), Content(Kind.FOLDER), facts)
    return link


def _latest_births(txn: ReadTransaction, entry: DirEntry) -> dict[str, int]:
    query = f"SELECT max(r.born), {COLUMNS} {_SHOWN_BELOW} GROUP BY r.writer"
    rows = [txn.table.row(row) for _, *row in txn.table.db.execute(query, {"path": entry.path}).fetchall()]
    return {_node_of(row): row.born for row in sorted(filter(None, [*rows, entry.row]), key=lambda row: row.born)}


def _node_of(row: Row) -> str:
    """Four bytes tell the nodes of a pool apart, and leave room for dozens in a row's facts."""
    return row.id.writer[:4].hex()


def _facts_of(link: SharedLink, born: int) -> bytes:
    """Raises RefusedError."""
    latest = " ".join(f"{node}:{born_ms}" for node, born_ms in link.latest_ms.items())
    meta = {name: str(value) for name, value in asdict(link).items()} | {"latest_ms": latest, "born": str(born)}
    try:
        return encode_facts(Facts(meta=meta))
    except ValueError:
        raise RefusedError(
            f"too many machines have written to {link.path} for one link. Nothing was changed. Share a folder in it"
        ) from None


def remove_link(batch: WriteBatch, link_id: str) -> SharedLink:
    """Raises NotFoundError."""
    link = link_with_id(ReadTransaction(batch.table), link_id)
    if link is None:
        raise NotFoundError("there is no such link; see: ralnode link list")
    batch.delete(joined(LINKS, link_id))
    return link


def is_live(link: SharedLink, pool: str, now_ms: int) -> bool:
    return link.pool == pool and now_ms < link.expires_unix_ms


def find_through(txn: ReadTransaction, link: SharedLink, rest: str = "") -> LinkTarget | None:
    """Return what a link opens at the checked path `rest` below it, if anything."""
    top = _find(txn, link.path)
    if top is None or top.content != link.content:
        return None
    if top.content:
        return LinkTarget(top.entry, "/".join(filter(None, (top.rest, rest))))
    found = _find(txn, joined(link.path, rest)) if rest else top
    return found if found is not None and is_shared(txn, link, found.entry) else None


def is_shared(txn: ReadTransaction, link: SharedLink, entry: DirEntry) -> bool:
    """Tell whether an entry of a linked folder, or something below it, was there when the link was made."""
    if entry.row is not None and is_shared_row(link, entry.row):
        return True
    if entry.row is not None and entry.row.content.kind is not Kind.FOLDER:
        return False
    values = {"path": entry.path, "latest": max(link.latest_ms.values(), default=0)}
    with closing(txn.table.db.execute(f"SELECT {COLUMNS} {_SHOWN_BELOW} AND +r.born <= :latest", values)) as rows:
        return any(is_shared_row(link, txn.table.row(row)) for row in rows)


def is_shared_row(link: SharedLink, row: Row) -> bool:
    """A symbolic link is never shared: even its target may tell of other folders."""
    return row.born <= link.latest_ms.get(_node_of(row), -1) and row.content.kind is not Kind.LINK


def _find(txn: ReadTransaction, path: str) -> LinkTarget | None:
    if (entry := txn.stat(path)) is not None:
        return LinkTarget(entry)
    for folder in folders_above(path):
        row = txn.table.shown_at(folder)
        if row is not None and row.content.kind is Kind.DAG:
            return LinkTarget(DirEntry(folder, row), path[len(folder) + 1 :])
    return None
