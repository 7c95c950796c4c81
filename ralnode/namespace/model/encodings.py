"""The state that is encoded in the timestamps, flags and paths of rows, and the only code that decodes it.

A node stores and relays exactly the columns that it knows, and merges `until` by taking the minimum and `beside` by
OR. A new column would be lost on the way through a node that is not upgraded yet, so further state lies in the
existing columns, in ways that survive those merge rules. The values are on disk and on the wire, and must not
change. `Row` inherits the predicates; the SQL fragments serve queries over `rows r`.

| State        | Encoding                        | Meaning                                                              |
|--------------|---------------------------------|----------------------------------------------------------------------|
| live         | ended = until = NEVER           | The version has not been replaced, moved or deleted.                 |
| held         | until + 1,000 years             | The row must not expire before a later version has its replicas.     |
| rewritten    | until + 1 ms                    | A gateway or a mount replaced the version; it was not deleted.       |
| intermediate | until = ended + 1 day + 2 ms    | A rewritten version, neither the first nor the latest of its day.    |
| blank        | no root, all sizes 0            | The content is gone. The row stays so that peers learn of that.      |
| conflict     | beside = 1, on a row not blank  | The row is a conflict copy for good, and never takes the plain name. |
| evicted      | beside = 1, on a blank row      | The content went to make room, so its blocks become cache.           |
| hidden       | a path that begins with HIDDEN  | The row stores something other than a file.                          |

Each state only moves in the direction in which rows merge. Ending a row, releasing a hold and shortening a stay in the
trash all lower a timestamp; a blank row wins over its full copy; `beside` is only ever set. The milliseconds of
`until - ended` are free to use because the `keep` setting is a whole number of seconds.
"""

from __future__ import annotations

from typing import Final

from ralnode.api.limits import RESERVED_PREFIX, SNAPSHOT_PREFIX

NEVER: Final = 1 << 62
"""The `ended` and `until` of a live row. It is later than any date, so the minimum of two copies is the real end."""
HOLD_MS: Final = 365_000 * 86_400_000
"""The offset in `until` of a held row: 1,000 years, so that the row does not expire and its date can still be printed."""
REWRITTEN_MS: Final = 1
"""The offset in `until` of a version that a gateway or a mount replaced."""
INTERMEDIATE_MS: Final = 86_400_000 + 2
"""The exact stay in the trash of an intermediate version; see rule 3 of the package `retention`."""


class EncodedState:
    """The base class of `Row`, which decodes the row's `ended`, `until` and `beside` columns."""

    __slots__ = ()
    ended: int
    until: int
    is_conflict_copy: bool

    @property
    def is_held(self) -> bool:
        """Tell whether a hold keeps this row from expiring."""
        return HOLD_MS <= self.until < NEVER

    @property
    def kept_until(self) -> int:
        """Return the row's expiry date without any hold."""
        return self.until - HOLD_MS if self.is_held else self.until

    @property
    def was_rewritten(self) -> bool:
        """Tell whether a gateway or a mount replaced this version. Its successor may have left the trash before it."""
        return self.ended != NEVER and (self.is_intermediate or (self.until - self.ended) % 1000 == REWRITTEN_MS)

    @property
    def is_intermediate(self) -> bool:
        """Tell whether this version's stay was cut to a day, because its file was rewritten again that day."""
        return self.kept_until - self.ended == INTERMEDIATE_MS

    @property
    def was_evicted(self) -> bool:
        """Tell whether this row, which must be blank, lost its content to make room and not by a user's erase."""
        return self.is_conflict_copy

    def is_kept_longer_than(self, kept_ms: int) -> bool:
        """Tell whether the row's stay in the trash exceeds `kept_ms`, not counting a hold or the rewritten flag."""
        return self.kept_until > self.ended + kept_ms + REWRITTEN_MS


def until_offset_ms(*, is_held: bool, is_rewritten: bool = False) -> int:
    """Return the amount to add to the `until` of a row that ends with these flags."""
    return is_held * HOLD_MS + is_rewritten * REWRITTEN_MS


# --- SQL conditions. A unary + keeps SQLite from using that column's index, where another index is better. ------------

LIVE_OR_HELD: Final = f"r.until >= {HOLD_MS}"
"""Selects the rows that cannot expire now. NEVER is larger than `HOLD_MS`, so live rows match too."""
HELD: Final = f"r.until < {NEVER} AND {LIVE_OR_HELD}"
HELD_UNINDEXED: Final = f"+r.until BETWEEN {HOLD_MS} AND {NEVER - 1}"
REWRITTEN: Final = f"(r.until - r.ended) % 1000 = {REWRITTEN_MS}"
"""Selects the rewritten rows that are not intermediate."""
INTERMEDIATE_UNHELD: Final = f"r.until - r.ended = {INTERMEDIATE_MS}"
INTERMEDIATE_HELD: Final = f"r.until - r.ended = {INTERMEDIATE_MS + HOLD_MS}"
WAS_REWRITTEN: Final = f"(r.ended < {NEVER} AND ({REWRITTEN} OR {INTERMEDIATE_UNHELD} OR {INTERMEDIATE_HELD}))"
"""The SQL form of `was_rewritten`."""
ENDED_PLAINLY: Final = f"(r.until - r.ended) % 1000 = 0 AND r.ended < {NEVER}"
"""Selects the ended rows that are neither rewritten nor intermediate."""
CONFLICT_COPY: Final = "r.beside"
"""Selects the rows that are conflict copies for good. Use it only on live rows: on a blank row it means evicted."""
SUCCESSOR_LASTS: Final = f"(s.ended = {NEVER} OR (s.until - s.ended) % 1000 != {INTERMEDIATE_MS % 1000})"
"""Selects the `rows s` that are not intermediate."""

# --- SQL expressions and assignments ----------------------------------------------------------------------------------

HOLD_OFFSET: Final = f"iif(until >= {HOLD_MS}, {HOLD_MS}, 0)"
"""The part of an ended row's `until` that encodes its hold: `HOLD_MS` or 0."""
RELEASE_HOLD: Final = f"until = until - {HOLD_MS}"
CLEAR_REWRITTEN: Final = f"until = until - {REWRITTEN_MS}"
BLANK: Final = "root = x'', size = 0, dag = 0, leaves = 0, leaf_bytes = 0, interiors = 0, interior_bytes = 0"
"""Removes a row's content. Folders and symbolic links have no root either, so an empty root alone proves no erase."""
EVICT: Final = f"{BLANK}, beside = 1"
FLAG_CONFLICT_COPY: Final = "beside = 1"


def end_earlier(time_ms: int) -> str:
    """Return the assignments that move a row's end back to a time. The row keeps its hold, its rewritten flag and, to
    the second, its expiry. Its birth stays before its end, or its content would count as moved.
    """
    return f"born = min(born, {time_ms - 1}), ended = {time_ms}, until = until - (ended - {time_ms}) % 1000"


# --- Hidden rows. Every release replicates them like files, and leaves them out of listings. --------------------------

HIDDEN: Final = RESERVED_PREFIX
"""The prefix of all hidden paths, which users cannot write to. Followed by hex digits, it names the parts of an
unfinished write (files/write/spill.py). The other kinds of hidden rows follow."""
HIDDEN_ROW: Final = f"substr(r.parent || r.name, 1, {len(HIDDEN)}) = '{HIDDEN}'"
"""The SQL condition that selects hidden rows."""
HIDDEN_NAME: Final = f"substr(r.name, 1, {len(HIDDEN)}) = '{HIDDEN}'"
"""The SQL condition that selects hidden rows among those at the top of the pool."""
KEYS: Final = f"{HIDDEN}keys"
"""The folder of access keys (access_keys.py)."""
USERS: Final = f"{HIDDEN}users"
"""The folder of users, with their passwords and rights (users.py)."""
LINKS: Final = f"{HIDDEN}links"
"""The folder of shared links (shared_links.py)."""
LINK_MOVES: Final = f"{LINKS} moved"
"""The folder of the rows by which shared links follow moves (shared_links.py). It shares the prefix of `LINKS`."""
SHARES: Final = f"{HIDDEN}shares"
"""The folder of the SMB shares that root has added on each machine (shares.py)."""
RENAMES: Final = f"{HIDDEN}renames"
"""The folder of the records of folders' moves (renames/records.py)."""
AUTHORS: Final = f"{HIDDEN}made by"
"""The folder of the notes that say who has deleted or moved something (authors.py)."""
PRUNED: Final = f"{HIDDEN}pruned"
"""The folder of notes on the paths whose former names were dropped early (write/former_names.py)."""
SETTINGS: Final = f"{HIDDEN}settings"
"""The folder of the pool-wide settings of plugins (pool_settings.py)."""
POLICIES: Final = f"{HIDDEN}policy/"
"""The prefix of the settings of paths (policy.py)."""
POLICY_ROW: Final = f"r.parent > '{POLICIES}' AND r.parent < '{POLICIES[:-1]}0'"
"""The SQL condition that selects the settings of paths. The range ends at "0" because that character follows "/"."""
HIDE_MARKERS: Final = f"{HIDDEN}marks/"
"""The prefix of hide markers (hide_markers.py)."""
HIDE_MARKER_ROW: Final = f"r.parent > '{HIDE_MARKERS}' AND r.parent < '{HIDE_MARKERS[:-1]}0'"
"""The SQL condition that selects hide markers."""
SNAPSHOT: Final = SNAPSHOT_PREFIX
"""The prefix of snapshots (snapshots/catalogue.py). Only a release with the feature `SNAPSHOTS` may have such rows."""
SNAPSHOT_ROW: Final = f"substr(r.parent, 1, {len(SNAPSHOT)}) = '{SNAPSHOT}'"
"""The SQL condition that selects the copies of files and folders in snapshots."""
ADDED: Final = f"{HIDDEN}added"
"""The folder of add-wins notes that list rows which a user added again (write/add_wins.py)."""
REMOVED: Final = f"{HIDDEN}removed"
"""The folder of add-wins notes that list rows removed both before and after an add. A row keeps only its earlier end."""
LATE: Final = f"{HIDDEN}late"
"""The folder of add-wins notes that reached a node after removals had expired there, leaving no time to compare."""
