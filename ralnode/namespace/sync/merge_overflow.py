"""`MergeOverflow` bounds the memory of a large merge.

A merge collects the roots of all contents that it affects, which may be millions. `NamespaceStore.merge` moves them to
a temporary file, from which the change feed reads them for the engine after the commit.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from itertools import chain
from pathlib import Path
from typing import Final

import cbor2

from ralnode.api import Root
from ralnode.engine.events import NamesChanged
from ralnode.namespace.sync.delta_spool import DeltaSpool
from ralnode.namespace.write.row_writer import ChangeSummary

_IN_MEMORY_MAX: Final = 10_000
"""The most roots that stay in memory, which is about 1 MB."""


class MergeOverflow:
    """The roots that one merge has moved out of memory."""

    def __init__(self, folder: Path) -> None:
        self._spool = DeltaSpool(folder)
        self._spans: list[slice] = []

    def drain(self, touched: ChangeSummary) -> None:
        """Move `touched.roots` to the spool if there are too many."""
        if len(touched.roots) > _IN_MEMORY_MAX:
            start = len(self._spool)
            self._spool.append(cbor2.dumps(list(touched.roots)))
            self._spans.append(slice(start, len(self._spool)))
            touched.roots.clear()

    def added_to(self, changed: NamesChanged, touched: ChangeSummary) -> NamesChanged:
        """Return the event with the spooled roots added to `streamed`, which can then be iterated only once."""
        if not self._spans:
            return changed
        return replace(changed, streamed=chain(self._roots(), changed.streamed), streamed_erased=touched.erased)

    def _roots(self) -> Iterator[Root]:
        with closing(self._spool):
            for span in self._spans:
                yield from cbor2.loads(self._spool[span])

    def close(self) -> None:
        """Discard the roots of a merge that has failed."""
        self._spool.close()
