"""This module deletes the index entries of files that have left both a watched folder and the pool.

The entry of a departed file lets the watcher recognise the file if it returns, or if its name is used again. That is of
use only while the pool has the file's version, content or name. The departed entries are thus bounded by the pool's
rows, plus the entries that have become useless since the last pass. The watch session runs the passes, one page at a time.
Each pass ends by forgetting the names of the top-level directories that have no entries left.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from ralnode.api import LocalError
from ralnode.catch_up.reliability import are_names_reliable
from ralnode.files.ingest.file_index import NO_VERSION, IndexEntry, Presence
from ralnode.localfs.model import FILE, SYMLINK
from ralnode.namespace.integrity.repair_state import has_gaps
from ralnode.namespace.query import published
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.util.filenames import escape_target, unescape_path
from ralnode_watch.publisher import Publisher

FIRST_PASS_SECONDS: Final = 600.0
"""The time from the start of a session to its first pass, which keeps that work out of the node's start."""
PASS_SECONDS: Final = 86_400.0
"""The pause between two passes."""
_PAGE_ENTRIES: Final = 1024


class IndexPruner:
    """The passes over one folder's departed entries. Times are monotonic seconds."""

    def __init__(self, publisher: Publisher, now: float) -> None:
        self._publisher = publisher
        self._due_at = now + FIRST_PASS_SECONDS
        self._after = b""
        """The last path that the running pass has examined."""

    async def prune_if_due(self, now: float) -> None:
        """Examine the next page of entries if a pass is due, and delete those that are of no more use."""
        if now < self._due_at or not self._are_names_reliable():
            return
        node = self._publisher.node
        key = self._publisher.folder.index_key
        run = self._publisher.disk.run
        page = await run(partial(node.file_index.page, key, self._after, _PAGE_ENTRIES, Presence.GONE))
        useless = await node.namespace.read(partial(self._find_useless, page)) if page else []
        if not self._are_names_reliable():  # a repair has begun meanwhile
            return
        if useless:
            await run(partial(node.file_index.forget_departed, key, useless))
        if len(page) == _PAGE_ENTRIES:
            self._after = page[-1].path
        else:
            self._after = b""
            self._due_at = now + PASS_SECONDS
            await self._forget_top_names()
            with suppress(LocalError):  # the next pass tries again
                await run(node.file_index.compact)

    async def _forget_top_names(self) -> None:
        """Forget the top-level directories that neither the index nor the pool has.

        Such a directory gets its own name if it returns, unless another machine has taken that name. A directory that
        was kept apart from another folder is never forgotten, because it might then be merged into that folder.
        """
        node, saved = self._publisher.node, self._publisher.saved
        index, key = node.file_index, self._publisher.folder.index_key
        run = self._publisher.disk.run
        tops = {top: name for top, name in saved.top_names.items() if not saved.is_kept_apart(top)}
        absent = await node.namespace.read(lambda names: [top for top in tops if not names.table.exists(tops[top])])
        unused = await run(lambda: [top for top in absent if not index.has_entries_within(key, unescape_path(top))])
        for top in unused:
            del saved.top_names[top]
        if unused:
            await self._publisher.save_state()

    def _are_names_reliable(self) -> bool:
        """Tell whether a file that this node's names lack has really left the pool."""
        node = self._publisher.node
        return are_names_reliable(node.namespace_db, node.engine, node.catch_up)

    def _find_useless(self, entries: Sequence[IndexEntry], names: ReadTransaction) -> list[bytes]:
        """Return the paths of the entries of which the pool has neither the version, the content nor the name."""
        table = names.table
        target = self._publisher.target_in(names)
        if has_gaps(table):  # gaps remain even after the owner has accepted the loss
            return []
        dropped = published.dropped_versions(table, (each.version for each in entries))
        useless = [
            each
            for each in entries
            if (each.version in dropped or each.version == NO_VERSION)
            and not (each.kind == FILE and published.has_row_with_content(table, each.digest))
            and not published.may_exist(table, target.pool_path(each.path))
        ]
        targets = {escape_target(each.digest) for each in useless if each.kind == SYMLINK}
        kept_targets = published.targets_with_links(table, targets)
        return [each.path for each in useless if each.kind != SYMLINK or escape_target(each.digest) not in kept_targets]
