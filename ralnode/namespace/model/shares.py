"""Stores the folder of each share that `ralnode smb add` has made, as a hidden row. access/shares.py records them."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from ralnode.api import Facts
from ralnode.namespace.model.encodings import SHARES
from ralnode.namespace.model.rows import Content, Kind, decode_facts, encode_facts
from ralnode.namespace.model.table import Table
from ralnode.namespace.query.queries import ReadTransaction

if TYPE_CHECKING:
    from ralnode.namespace.write.batch import WriteBatch


class Share(NamedTuple):
    """One share of one node."""

    node: str
    """The node's id in hex."""
    name: str
    folder: str
    """The shared folder, after all the renames that the share has followed."""


def shares_in(table: Table) -> dict[str, Share]:
    """Return the shares of all nodes by the paths of their rows, skipping rows that lack a field."""
    metas = {row.path: decode_facts(row.facts).meta for row in ReadTransaction(table).files_in(SHARES).values()}
    return {
        path: Share(meta["node"], meta["name"], meta["folder"])
        for path, meta in metas.items()
        if meta.keys() >= set(Share._fields)
    }


def write_share(batch: WriteBatch, row_path: str, share: Share) -> None:
    batch.put(row_path, Content(Kind.FOLDER), encode_facts(Facts(meta=share._asdict())))
