"""Stores the links that share one file or folder, and decides what each link may open. access/shared_links.py
serves them.

Each link is a hidden row, so links and revocations replicate. The rows have their own folder, so that none is mistaken
for an access key. They contain no secret.

A path cannot distinguish a changed file from another file that took its name. A link therefore opens only what existed
when it was made: for a file, that content; for a folder, the rows that were known by then. Changing or moving a file
gives it a later row. Each node's rows arrive in the order of their births, so one time per node identifies the rows
that were known.

A link's row is never rewritten, or a concurrent revocation would miss it. When a link follows a move
(renames/links.py), further rows in `LINK_MOVES` give its new path, and list the new rows of the files that it opened.
They are written as already ended, and expire with the link. The latest path counts.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import asdict, dataclass, field, replace
from itertools import batched
from typing import TYPE_CHECKING, Final

from ralnode.api import Facts, NotFoundError, RefusedError
from ralnode.api.access import FULL_CONTROL, Grant
from ralnode.namespace.model.encodings import LINK_MOVES, LINKS
from ralnode.namespace.model.folders import imported_folder_above
from ralnode.namespace.model.rows import (
    Content,
    Dot,
    Kind,
    Row,
    Runs,
    Writer,
    check_path,
    decode_facts,
    encode_facts,
    split,
)
from ralnode.namespace.model.table import COLUMNS, SUBTREE, Table
from ralnode.namespace.model.users import owner_allows, users_in
from ralnode.namespace.query.queries import DirEntry, ReadTransaction
from ralnode.util.folders import joined

if TYPE_CHECKING:
    from ralnode.namespace.write.batch import WriteBatch

LINKS_MAX: Final = 1000
"""The most links that a pool may have. They are always listed together."""
USER_LINKS_MAX: Final = 100
"""The most links of a user who is not an admin, so that one user cannot take them all."""
ID_CHARS: Final = 12
RUNS_PER_ROW: Final = 40
"""The most runs of numbers in one row of `LINK_MOVES`. That many fit into its facts beside the longest path."""
_SHOWN_BELOW: Final = f"FROM rows r WHERE r.shown IS NOT NULL AND {SUBTREE}"


@dataclass(frozen=True, slots=True)
class LinkMoves:
    """The rows that a link opens because it has followed the moves that wrote them."""

    bounds: Mapping[tuple[Writer, int], Sequence[int]] = field(default_factory=dict)
    """By the writer and time of a move, the first number of each run and the number after its last, in order."""
    row_count: int = 0
    """The number of the link's rows in `LINK_MOVES`."""

    def __contains__(self, row: Row) -> bool:
        bounds = self.bounds.get((row.id.writer, row.born), ())
        return bisect_right(bounds, row.id.number) % 2 == 1


@dataclass(frozen=True, slots=True)
class SharedLink:
    """One link, as stored in the facts of its row, with the moves that it has followed since."""

    digest: str
    """The hash of the link's secret, in hex."""
    pool: str
    """A value derived from the pool's secret at the time. The link is valid only while that secret is."""
    path: str
    """The present path."""
    created_unix_ms: int
    expires_unix_ms: int
    content: str = ""
    """The `LinkTarget.content` of the path when the link was made."""
    latest_ms: Mapping[str, int] = field(default_factory=dict)
    """The birth time of each node's newest row that the link opens. It is empty once the path has changed."""
    owner_id: str = ""
    """The id of the user who made the link, if any."""
    password_digest: str = ""
    """The hash of the link's password together with its secret, or "" if the link has no password."""
    moves: LinkMoves = LinkMoves()

    @property
    def grant(self) -> Grant:
        """The most that the link allows. `find_through` narrows it to the files that existed at its creation."""
        return Grant(read=(self.path,))

    @property
    def id(self) -> str:
        return self.digest[:ID_CHARS]


@dataclass(frozen=True, slots=True)
class LinkTarget:
    """The entry at a path. If the path leads into an imported folder, `entry` is that folder and `rest` is the path
    within it.
    """

    entry: DirEntry
    rest: str = ""

    @property
    def content(self) -> str:
        """Return a string that identifies the target's immutable content, or "" for an ordinary folder."""
        root = self.entry.row.content.root if self.entry.row else b""
        return f"{root.hex()} {len(self.rest)}" if root else ""


def links_in(txn: ReadTransaction) -> list[SharedLink]:
    """List the links, expired ones too, oldest first."""
    rows = sorted(txn.files_in(LINKS).values(), key=lambda row: row.born)
    return [_after_moves(txn.table, link) for link in map(_link_of, rows) if link is not None]


def link_with_id(txn: ReadTransaction, link_id: str) -> SharedLink | None:
    row = txn.table.shown_at(joined(LINKS, link_id))
    link = None if row is None else _link_of(row)
    return None if link is None else _after_moves(txn.table, link)


def _link_of(row: Row) -> SharedLink | None:
    """Decode a link's row, or return None if it is invalid. The facts repeat the row's birth time, so a row that was
    written again, as by an undelete, does not restore a link.
    """
    meta = decode_facts(row.facts).meta
    with suppress(KeyError, ValueError):
        latest_ms = {node: int(born) for node, born in (each.split(":") for each in meta["latest_ms"].split())}
        link = SharedLink(
            meta.get("restricted_digest") or meta["digest"], meta["pool"], meta["path"], int(meta["created_unix_ms"]),
            int(meta["expires_unix_ms"]), meta["content"], latest_ms, meta.get("owner_id", ""),
            meta.get("password_digest", ""),
        )  # fmt: skip
        if int(meta["born"]) == row.born and link.id == split(row.path)[1]:
            return link
    return None


def _after_moves(table: Table, link: SharedLink) -> SharedLink:
    """Return a link with the moves that it has followed. Invalid rows are skipped, and so are those written again."""
    rows = sorted(table.ever_at(joined(LINK_MOVES, link.id)), key=lambda row: (row.born, row.id))
    bounds: dict[tuple[Writer, int], list[int]] = {}
    for row in rows:
        meta = decode_facts(row.facts).meta
        if meta.get("row") != _mark_of(row.id):
            continue
        with suppress(KeyError, ValueError):
            runs = Runs.unpack([int(each) for each in meta["runs"].split()])
            if meta["path"]:
                link = replace(link, path=check_path(meta["path"]), latest_ms={})
            own_bounds = bounds.setdefault((row.id.writer, row.born), [])
            for first, last in runs:
                own_bounds += [row.id.number + first, row.id.number + last + 1]
            own_bounds.sort()
    return replace(link, moves=LinkMoves(bounds, len(rows))) if rows else link


def write_link_move(batch: WriteBatch, link: SharedLink, new_path: str, numbers: Sequence[int]) -> None:
    """Let a link open the rows with these ascending numbers, which this change has written. Without `new_path`, the
    link keeps its path.
    """
    path = joined(LINK_MOVES, link.id)
    until_ms = max(link.expires_unix_ms, batch.endings.kept_until(path))
    for part in list(batched(Runs.pack(numbers), 2 * RUNS_PER_ROW, strict=False)) or [()]:
        dot = batch.rows.next_dot
        runs = " ".join(f"{first - dot.number} {count}" for first, count in batched(part, 2, strict=True))
        facts = encode_facts(Facts(meta={"row": _mark_of(dot), "path": new_path, "runs": runs}))
        batch.rows.insert_ended(path, Content(Kind.FOLDER), facts, batch.clock, batch.clock, until_ms)


def _mark_of(row: Dot) -> str:
    """Return a short form of a dot. A row's runs count from its own number, so they hold only under that dot."""
    return f"{row.writer[-8:].hex()}.{row.number}"


def add_link(batch: WriteBatch, requested: SharedLink) -> SharedLink:
    """Store a link, bound to what is at its path now, and delete the expired links. Raises NotFoundError and
    RefusedError.
    """
    txn = ReadTransaction(batch.table)
    found, users = _find(txn, requested.path), users_in(batch.table)
    if found is None or not owner_allows(users, requested.owner_id, requested.grant):
        raise NotFoundError(f"there is no file or folder {requested.path[:200]!r} any more. Nothing was changed")
    live = {each.id for each in links_in(txn) if is_live(each, requested.pool, requested.created_unix_ms)}
    owned_count = sum(each.id in live and each.owner_id == requested.owner_id for each in links_in(txn))
    if owned_count >= USER_LINKS_MAX and not owner_allows(users, requested.owner_id, FULL_CONTROL):
        raise RefusedError(f"you have {USER_LINKS_MAX} links already; remove one first. Nothing was changed")
    if len(live) >= LINKS_MAX:
        raise RefusedError(f"there are {LINKS_MAX:,} links already; remove one first. Nothing was changed")
    link = replace(requested, content=found.content, latest_ms=_latest_births(txn, found.entry))
    facts = _facts_of(link, batch.clock)
    ages = batch.table.ages(requested.created_unix_ms)  # a clock that is ahead must not delete links
    live |= {
        each.id
        for each in links_in(txn)
        if each.pool == requested.pool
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
    """Return a short id of a row's node. Four bytes distinguish a pool's nodes, and let dozens fit into a row's
    facts.
    """
    return row.id.writer[:4].hex()


def _facts_of(link: SharedLink, born: int) -> bytes:
    """Encode a link as facts. Raises RefusedError if it lists too many nodes to fit."""
    latest = " ".join(f"{node}:{born_ms}" for node, born_ms in link.latest_ms.items())
    meta = {name: str(value) for name, value in asdict(link).items()} | {"latest_ms": latest, "born": str(born)}
    del meta["moves"]
    if link.owner_id or link.password_digest:
        meta["restricted_digest"] = meta.pop("digest")  # a release that would ignore the restriction sees no link
    else:
        del meta["owner_id"], meta["password_digest"]
    try:
        return encode_facts(Facts(meta=meta))
    except ValueError:
        raise RefusedError(
            f"too many machines have written to {link.path} for one link. Nothing was changed. Share a folder in it"
        ) from None


def remove_link(batch: WriteBatch, link_id: str, owner_id: str = "") -> SharedLink:
    """Revoke a link and return it. Raises NotFoundError if no link has this id and, if one is given, this owner."""
    link = link_with_id(ReadTransaction(batch.table), link_id)
    if link is None or owner_id not in ("", link.owner_id):
        raise NotFoundError("there is no such link; see: ralnode link list")
    batch.delete(joined(LINKS, link_id))
    return link


def delete_disallowed_links(batch: WriteBatch) -> int:
    """Delete the links whose owner is gone or has lost the right, and return their number."""
    users = users_in(batch.table)
    ids = [
        each.id for each in links_in(ReadTransaction(batch.table)) if not owner_allows(users, each.owner_id, each.grant)
    ]
    for link_id in ids:
        batch.delete(joined(LINKS, link_id))
    return len(ids)


def is_live(link: SharedLink, pool: str, now_ms: int) -> bool:
    """Tell whether a link belongs to the pool's current secret and has not expired."""
    return link.pool == pool and now_ms < link.expires_unix_ms


def find_through(txn: ReadTransaction, link: SharedLink, rest: str = "") -> LinkTarget | None:
    """Return the target that a link opens at the relative path `rest`, or None. The caller must have validated
    `rest`.
    """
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
    births_ms = [*link.latest_ms.values(), *(born_ms for _, born_ms in link.moves.bounds)]
    values = {"path": entry.path, "latest": max(births_ms, default=0)}
    with closing(txn.table.db.execute(f"SELECT {COLUMNS} {_SHOWN_BELOW} AND +r.born <= :latest", values)) as rows:
        return any(is_shared_row(link, txn.table.row(row)) for row in rows)


def is_shared_row(link: SharedLink, row: Row) -> bool:
    """Tell whether a row existed when the link was made, or is such a row after a move. Symbolic links are never
    shared, since their targets may reveal other folders.
    """
    is_original = row.born <= link.latest_ms.get(_node_of(row), -1)
    return (is_original or row in link.moves) and row.content.kind is not Kind.LINK


def _find(txn: ReadTransaction, path: str) -> LinkTarget | None:
    if (entry := txn.stat(path)) is not None:
        return LinkTarget(entry)
    if imported := imported_folder_above(txn.table, path):
        folder, row = imported
        return LinkTarget(DirEntry(folder, row), path[len(folder) + 1 :])
    return None
