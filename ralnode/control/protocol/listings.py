"""Defines the answers that `ralnode ls` prints: the top-level entries, a folder's entries, and a path's CID."""

from __future__ import annotations

from ralnode._value_class import value_class
from ralnode.api import EntryStatus
from ralnode.api.tree_answers import ListingLine


@value_class
class EntriesAnswer:
    entries: tuple[EntryStatus, ...]


@value_class
class ListingAnswer:
    top: ListingLine
    entries: tuple[ListingLine, ...] = ()


@value_class
class CidAnswer:
    path: str
    cid: str
