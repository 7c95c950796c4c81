"""What the engine knows of the files: the content that some version of some file has, each once, and the names at the top of the pool.

The versions themselves stand in the table of names; the engine hears which contents have come and gone. Pure.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence, Set
from typing import Final, NamedTuple

from ralnode.api import Entry, NodeId, Root, Source
from ralnode.core.events import GivenKey, NamesChanged

HIDDEN: Final = ".ralnode "
"""Names at the top that begin so are not shown to people. They hold the keys for programs (`names/keys.py`), and the parts of adds that
are under way: these are files of their own until the whole is there, so that other machines take their copies meanwhile."""


class Taken(NamedTuple):
    """What a change of the table means for the blocks."""

    new: list[Source]
    altered: list[Source]
    """With other options."""
    gone: list[Source]
    """No version of any file has this content any more."""


class Files:
    def __init__(self) -> None:
        self.entries: dict[str, Entry] = {}
        self.keys: Mapping[str, GivenKey] = {}
        """For programs, by name."""
        self.seen: Mapping[bytes, int] = {}
        """For every writer the number up to which everything is known here."""
        self.mark = b""
        """Equal where two tables are."""
        self.latest_ms = 0
        """The latest time of a change."""
        self.expired_ms = 0
        """The clock of the trash."""
        self.is_lost = False
        """Some or all names are missing here, so blocks of no known file may still belong to one."""
        self.is_all_lost = False
        """See `NamesChanged.is_lost`."""
        self.differing_count = 0
        """See `NamesChanged.differing_count`."""
        self.interior_bytes = 0
        self.trash_bytes = 0
        """Of contents that only deleted files and old versions have, each once."""
        self.turn = 0
        """Grows with every change."""
        self._by_root: dict[Root, Source] = {}
        self._parts: dict[Root, Source] = {}
        self._changed_at: dict[str, int] = {}
        """For every entry the turn of its newest content."""
        self._numbers: dict[NodeId, int] = {}

    def take(self, changed: NamesChanged) -> Taken:
        self.turn += 1
        taken = Taken([], [], [])
        for source in changed.sources:
            before = self._by_root.get(source.root)
            self._by_root[source.root] = source
            self.trash_bytes += _trash_bytes(source) - (_trash_bytes(before) if before else 0)
            if source.name.startswith(HIDDEN):
                self._parts[source.root] = source
            else:
                self._parts.pop(source.root, None)
            if before is None:
                taken.new.append(source)
                self.interior_bytes += source.interior_bytes
            elif (before.copies, before.priority) != (source.copies, source.priority):
                taken.altered.append(source)
            if before is None or (before.copies, before.entries) != (source.copies, source.entries):
                self._changed_at.update(dict.fromkeys(source.entries, self.turn))
        for root in changed.gone:
            gone = self._by_root.pop(root, None)
            self._parts.pop(root, None)
            if gone is not None:
                taken.gone.append(gone)
                self.trash_bytes -= _trash_bytes(gone)
                self.interior_bytes -= gone.interior_bytes
        for name, entry in changed.entries.items():
            if entry is None:
                self.entries.pop(name, None)
                self._changed_at.pop(name, None)
            else:
                self.entries[name] = entry
        if changed.keys is not None:
            self.keys = changed.keys
        self.seen, self.mark, self.latest_ms = changed.seen, changed.mark, changed.latest_ms
        self.expired_ms, self.differing_count = changed.expired_ms, changed.differing_count
        self.is_lost, self.is_all_lost = changed.is_lost or changed.is_incomplete, changed.is_lost
        self._numbers.clear()
        for writer, number in self.seen.items():
            self._numbers[writer[:32]] = self._numbers.get(writer[:32], 0) + number
        return taken

    def number_of(self, node: NodeId) -> int:
        """How many changes of that node are known."""
        return self._numbers.get(node, 0)

    def changed_at(self, entry: str) -> int:
        return self._changed_at.get(entry, 0)

    def __len__(self) -> int:
        return len(self._by_root)

    def __contains__(self, root: Root) -> bool:
        return root in self._by_root

    def get(self, root: Root) -> Source | None:
        return self._by_root.get(root)

    def is_trash(self, root: Root) -> bool:
        """Tell whether only deleted files and old versions have this content."""
        source = self._by_root.get(root)
        return source is not None and not source.entries and root not in self._parts

    def all(self) -> Collection[Source]:
        """Also what is only in the trash."""
        return self._by_root.values()

    def parts(self) -> Sequence[Source]:
        """Of adds that are under way."""
        return list(self._parts.values())

    def entries_with(self, roots: Iterable[Root]) -> Set[str]:
        """The names at the top under which people find some of these."""
        found = set[str]()
        for root in roots:
            source = self._by_root.get(root)
            if source is not None:
                found.update(source.entries)
        return found


def _trash_bytes(source: Source) -> int:
    return 0 if source.entries or source.name.startswith(HIDDEN) else source.size_bytes
