"""Erases one item of the trash, within one `WriteBatch`, and leaves everything that belongs to another file.

The item is a path with the time of its deletion, since the name may be in use again by the time that the user confirms.
The candidates are the rows that had ended by that time, with their versions under earlier names. A candidate stays if it
is an earlier version of a row that stays.
"""

from __future__ import annotations

from typing import NamedTuple

from ralnode.namespace.model.encodings import HELD_UNINDEXED
from ralnode.namespace.model.rows import NEVER, Kind
from ralnode.namespace.query.deleted_files import deleted_files
from ralnode.namespace.renames.followed_rows import LEADS_IN, PRESENT_PATH, with_followed
from ralnode.namespace.write import lineage
from ralnode.namespace.write.batch import WriteBatch
from ralnode.namespace.write.lineage import CHOSEN, CHOSEN_ROWS


class Erased(NamedTuple):
    """The result of erasing an item of the trash."""

    file_count: int
    size_bytes: int
    kept_count: int
    """The number of other files whose earlier versions stay."""
    folder_count: int


def erase_deleted(batch: WriteBatch, path: str, deleted_ms: int) -> Erased:
    """Erase what had been deleted at and below a path by `deleted_ms`. Change nothing if none of it is left."""
    table = batch.table
    all_files = list(deleted_files(table, path))
    files = [file for file in all_files if file.deleted_ms <= deleted_ms]
    # An earlier file of this very name is another item.
    since_ms = max((file.deleted_ms for file in files if file.path == path and file.deleted_ms < deleted_ms), default=0)
    where, values = with_followed(table, path)
    has_content = f"(+r.root != x'' OR r.kind = {Kind.LINK:d})"
    is_in_item = f"{LEADS_IN} AND +r.ended <= :deleted AND ({PRESENT_PATH} != :path OR +r.ended > :since)"
    lineage.choose(
        table, [], f"{where} AND {has_content} AND {is_in_item}", {**values, "deleted": deleted_ms, "since": since_ms}
    )
    lineage.choose_earlier_versions(table)
    kept_count = len(lineage.spare_shared_versions(table, with_trash=True))

    file_count = len({file.path for file in files if lineage.is_chosen(table, file.key)})
    is_file = any(file.path == path and file.deleted_ms == deleted_ms for file in files)
    # `rm -r` deletes a folder after its files, whose time the item has.
    is_latest = bool(files) and len(files) == len(all_files) and not table.exists(path)
    folder_count = 0 if is_file else batch.endings.erase_folders(path, NEVER if is_latest else deleted_ms)
    if not file_count:
        return Erased(0, 0, kept_count, folder_count)
    size_bytes = table.number(
        f"SELECT total(size) FROM (SELECT max(r.size) AS size FROM {CHOSEN_ROWS} GROUP BY c.root)"
    )
    lineage.choose_expanded_folders(table, path)
    batch.endings.blank(f"{CHOSEN} AND (+r.root != x'' OR {HELD_UNINDEXED})", {})
    return Erased(file_count, size_bytes, kept_count, folder_count)
