"""`FolderMove` does what a folder's move needs beyond its rows: it writes the record, and takes snapshots, rights and links
along.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from ralnode.api import Facts
from ralnode.namespace.model.encodings import HOLD_OFFSET
from ralnode.namespace.model.rows import DAY_MS, HOUR_MS, NEVER, Content, Dot, Kind, encode_facts
from ralnode.namespace.model.shared_links import delete_disallowed_links
from ralnode.namespace.model.table import within
from ralnode.namespace.renames.bookmarks import move_bookmarks
from ralnode.namespace.renames.links import MovingLinks
from ralnode.namespace.renames.records import RECORD_PATH, Followers, Move, moves_outlasting, record_facts, witness_mark
from ralnode.namespace.renames.rights import MoveEffect, move_rights
from ralnode.namespace.renames.wastebaskets import is_in_wastebasket
from ralnode.namespace.snapshots.catalogue import MOVED, all_snapshots
from ralnode.util.folders import is_within, joined, moved_path

if TYPE_CHECKING:
    from ralnode.namespace.write.batch import WriteBatch

_RECORD_MS: Final = 366 * DAY_MS
"""The usual life of a record, and so the longest absence after which a machine's changes follow."""
_WITNESS_WRITERS_MAX: Final = 8


class FolderMove:
    """One folder's move. Create it before the rows move, and call `finish` afterwards."""

    def __init__(self, batch: WriteBatch, effect: MoveEffect) -> None:
        self._batch = batch
        self._table = batch.table
        self._effect = effect
        self._old = effect.old
        self._new = effect.new
        self._links = MovingLinks(batch, effect)
        if effect.takes_history:
            self._tails = self._tails_with_settings()
            self._protections = self._protections_below(self._old)
            self._witnesses = self._choose_witnesses()
            self._until_ms = self._needed_until_ms()
            self._snapshots = [each for each in all_snapshots(self._table) if is_within(each.folder, self._old)]

    def finish(self) -> None:
        if self._effect.takes_history:
            self._write_record()
            self._move_snapshots()
        if self._effect.takes_rights:
            move_rights(self._batch, self._old, self._new, with_keys=self._effect.takes_keys)
        elif obstacle := self._effect.obstacle:  # a mount, SMB and WebDAV cannot tell the renamer
            note = f"the rights on {self._old} did not follow it to {self._new}, because {obstacle}"
            self._batch.touched.notes.append(note)
        self._links.finish()
        if self._effect.takes_rights:
            delete_disallowed_links(self._batch)  # those that stayed at a path which their owner's right has left

    def _tails_with_settings(self) -> list[str]:
        """List the folder, and each path with settings below its old or new name, by what follows that name."""
        tails = {""}
        for top in (self._old, self._new):
            tails.update(path.removeprefix(top) for path in self._batch.policies.within(top))
        return sorted(tails)

    def _protections_below(self, folder: str) -> list[int]:
        """List the number of copies and the `keep` of each tail."""
        found = []
        for tail in self._tails:
            policy = self._batch.policies.for_write(folder + tail, self._batch.settings.rules.default_copies)
            found += [policy.copies, policy.keep_seconds]
        return found

    def _choose_witnesses(self) -> list[str]:
        """Mark the oldest live row of each writer, and the first version at its path. Another node that has seen one of
        them knows this folder, and not only another of the same name.
        """
        where, values = within(self._old)
        oldest = (
            f"SELECT r.writer, r.number, r.parent, r.name, min(r.born) AS born FROM rows r "
            f"WHERE {where} AND +r.ended = {NEVER} GROUP BY +r.writer ORDER BY born LIMIT {_WITNESS_WRITERS_MAX}"
        )
        first_version = "SELECT writer, number FROM rows WHERE parent = ? AND name = ? ORDER BY born LIMIT 1"
        keys = []
        for writer_id, number, parent, name, _ in self._table.db.execute(oldest, values).fetchall():
            keys.append((writer_id, number))
            keys.append(self._table.db.execute(first_version, (parent, name)).fetchone())
        dots = [Dot(self._table.writer_of(writer_id), number) for writer_id, number in dict.fromkeys(keys)]
        return list(map(witness_mark, dots))

    def _needed_until_ms(self) -> int:
        """Return the time until which the folder's history, or a machine that is away, may need the record."""
        batch = self._batch
        where, values = within(self._old)
        trash_until = f"iif(r.ended < {NEVER} AND r.root != x'', until - {HOLD_OFFSET}, 0)"
        query = f"SELECT min(r.born), max({trash_until}) FROM rows r WHERE {where}"
        first_ms, trash_until_ms = self._table.db.execute(query, values).fetchone()
        dates = [batch.endings.kept_until(RECORD_PATH), trash_until_ms]
        # Build tools rename many young folders, whose records must not pile up.
        if trash_until_ms or first_ms < batch.clock - HOUR_MS:
            dates.append(batch.clock + _RECORD_MS)
            dates += [batch.endings.kept_until(self._old + tail) for tail in self._tails]
        # The history that earlier moves have brought into this folder needs this record too.
        for move in moves_outlasting(self._table, first_ms, max(dates)):
            is_related = is_within(move.new, self._old) or is_within(self._old, move.new)
            dates.append(move.until_ms if is_related else 0)
        return int(max(dates))

    def _may_lead_writers(self) -> bool:
        """Tell whether a file is as safe in the new place as its writer expects it to be in the old one."""
        pairs = zip(self._protections, self._protections_below(self._new), strict=True)
        return all(before <= after for before, after in pairs) and not is_in_wastebasket(self._new)

    def _followers(self) -> Followers:
        if not self._effect.takes_rights:
            return Followers.NOBODY
        return Followers.EVERYBODY if self._effect.takes_keys else Followers.USERS

    def _write_record(self) -> None:
        batch = self._batch
        witnesses = self._witnesses if self._may_lead_writers() else []
        followers = self._followers()
        try:
            facts = record_facts(self._old, self._new, witnesses, followers)
        except ValueError:
            batch.touched.notes.append(f"the history of {self._old} stays there, because its paths are too long")
            return
        dot = batch.rows.insert_ended(
            RECORD_PATH, Content(Kind.FOLDER), facts, batch.clock, batch.clock, self._until_ms
        )
        if witnesses:
            move = Move(dot, batch.clock, self._until_ms, self._old, self._new, witnesses, followers)
            self._table.heard_moves.add(self._table, move, batch.clock)
            move_bookmarks(self._table, [move])

    def _move_snapshots(self) -> None:
        """Give the folder's snapshots its new path. They outlast any record, so each has a row for that."""
        for snapshot in self._snapshots:
            facts = encode_facts(Facts(meta={"path": moved_path(snapshot.folder, self._old, self._new)}))
            self._batch.put(joined(snapshot.top, MOVED), Content(Kind.FOLDER), facts)
