"""Changes the attributes of a file or folder for gateways, without touching its content.

The new facts are computed from the row that is current in the transaction. Facts that were read earlier may describe a
version that another writer has replaced since, and would put its ETag and metadata on the new content.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field, replace

from ralnode.api import ChangedError, Condition, Facts, Instant, Item
from ralnode.files.tree.item_rows import check_condition, checked_facts, complete_facts, item_of, require_item
from ralnode.namespace.model import folders
from ralnode.namespace.model.amendments import has_facts
from ralnode.namespace.model.attributes import Write, facts_after, mode_of
from ralnode.namespace.model.rows import Content, Kind, Row
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.write.batch import WriteBatch


@dataclass(slots=True)
class FactUpdate:
    """One call of `Tree.update_facts` or `Tree.set_facts`."""

    path: str
    is_folder: bool
    """Whether the caller has found a folder at the path. If that is no longer so, the update is refused."""
    new_facts: Callable[[Item], Facts | None]
    only_if: Condition
    now: Instant
    skips_equal: bool = False
    """Whether no new version is written if the file has the new facts already."""
    _computed: tuple[Item, Facts | Exception | None] | None = field(default=None, init=False)
    """The item that `new_facts` was given, and its result or error."""

    def apply(self, batch: WriteBatch) -> Item | Exception:
        """Write the amendment, and return the resulting item. Raise NotFoundError, ChangedError or UsageError.

        An error of `new_facts` is returned instead of raised, so that it is not mistaken for a fault of the namespace.
        """
        current = require_item(batch, self.path)
        if current.is_folder != self.is_folder:
            raise self._replaced_error()
        check_condition(current, self.path, self.only_if)
        facts = self._compute_facts(current)
        if isinstance(facts, Exception):
            return facts
        if facts is None:
            return current
        row = batch.table.shown_at(self.path)
        if row is None or current.is_folder:
            self._amend_folder(batch, current, row, facts)
        else:
            self._amend_file(batch, current, row, facts)
        return require_item(batch, self.path)

    def _compute_facts(self, current: Item) -> Facts | Exception | None:
        """Call `new_facts` once for an item. The change may run again, and a plugin's function may have side effects."""
        if self._computed is None or self._computed[0] != current:
            try:
                self._computed = current, self.new_facts(current)
            except Exception as error:
                self._computed = current, error
        return self._computed[1]

    def _amend_folder(self, batch: WriteBatch, current: Item, row: Row | None, facts: Facts) -> None:
        mtime_ms = complete_facts(self.now, facts).mtime_ms
        stated = folders.folder_facts(replace(current.facts, mtime_ms=mtime_ms), is_marked=current.is_marked)
        content = Content(Kind.FOLDER) if row is None else row.content
        amended = facts_after(Write.AMEND, stated, content.kind, row)
        if row is None or not has_facts(row, amended):
            batch.put(self.path, content, amended, may_amend=True)

    def _amend_file(self, batch: WriteBatch, current: Item, row: Row, facts: Facts) -> None:
        if facts.etag not in ("", current.facts.etag):
            self._check_etag_is_unused(batch, row, facts.etag)
        stated = checked_facts(complete_facts(self.now, facts, current.facts.etag))
        # Without a stored mode, `is_executable` chooses between the two usual modes.
        has_mode = facts.mode is not None or mode_of(row) is None
        amended = facts_after(Write.AMEND, stated, Kind.FILE, row, has_mode=has_mode)
        if not (self.skips_equal and has_facts(row, amended)):
            batch.put(self.path, row.content, amended, may_amend=True)

    def _check_etag_is_unused(self, batch: WriteBatch, row: Row, etag: str) -> None:
        """Raise ChangedError if an ETag belongs to an earlier content of the file.

        The caller has then read its facts from a version that has been replaced since. Any version may have the ETag,
        so this reads them all.
        """
        for version in ReadTransaction(batch.table).versions_at(self.path):
            if version.content != row.content and item_of(self.path, version).facts.etag == etag:
                raise self._replaced_error()

    def _replaced_error(self) -> ChangedError:
        return ChangedError(f"{self.path} has been replaced meanwhile. Nothing was changed")
