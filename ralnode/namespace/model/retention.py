"""Decides which deleted files and old versions may leave the trash early, and enforces the quotas of folders.

This module only reads; `WriteBatch` and files/write/trash.py act on its answers. The rules are:

1. An ended row is kept for the `keep` setting of its path.
2. Trash older than a week may be evicted to make room, except under a `keep` that a user has set.
3. Of the versions that a gateway replaced on one UTC day, those between the first and the latest are *intermediate*.
   They are kept for one day, and may be evicted earlier to make room for the same file. This does not apply under a
   `keep` that a user has set. mount_history.py says which versions of a mount are intermediate.
4. A replaced row is held until a later version has its replicas, or the file is deleted. This overrides the rules
   above. A mount's versions that lack their own replicas may be released sooner.
5. Eviction blanks rows. It never advances the trash date, which is the pool-wide date up to which rows have expired.
6. A quota counts a folder's files, its trash and its names, and evicts only within that folder. It never refuses a
   deletion. A version that was edited in place counts only by its new leaves; see patches.py. Quota that is
   reserved for open files can refuse a write, but evicts nothing.
7. Users cannot empty the trash, but must be able to make room. So in a folder where a user may write, the trash that
   may not be evicted yet is *exempt* from the quota, up to the quota's own size.

encodings.py explains how holds and intermediate versions are stored.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from ralnode.api import Root
from ralnode.api.paths import path_argument
from ralnode.api.policy import QuotaError
from ralnode.api.quantities import format_size
from ralnode.namespace.model import mount_history, patches
from ralnode.namespace.model.encodings import HELD, HELD_UNINDEXED, LIVE_OR_HELD, USERS
from ralnode.namespace.model.hide_markers import marked_row
from ralnode.namespace.model.name_sizes import NAME_ALLOWANCE_BYTES, NAME_BYTES_SQL, name_bytes
from ralnode.namespace.model.policy import Policies
from ralnode.namespace.model.rows import DAY_MS, NEVER, STALE_MS, Content, Row, decode_facts, is_within, split
from ralnode.namespace.model.table import Table, within

ENDED: Final = f"r.until < {NEVER} AND r.root != x''"
"""Selects the trash: the ended `rows r` that still have content."""
HAS_PRESENT_CONTENT: Final = (
    f"EXISTS (SELECT 1 FROM rows p WHERE p.root = r.root AND p.root != x'' AND p.ended = {NEVER})"
)
"""Selects the `rows r` whose content a live row also has."""
_TRASH_CONTENTS: Final = f"SELECT root, max(size) AS size FROM rows r WHERE {ENDED} GROUP BY +root"
TRASH_ONLY: Final = f"({_TRASH_CONTENTS}) r WHERE NOT {HAS_PRESENT_CONTENT}"
"""The FROM clause that yields the `root` and `size` of each content that only deleted files and old versions have."""


class Victim(NamedTuple):
    """A content that may be evicted to make room, and the rows that refer to it."""

    root: Root
    size_bytes: int
    rows: Sequence[Row]


class QuotaUsage(NamedTuple):
    """The bytes that count against the quota of a folder."""

    used_bytes: int
    trash_bytes: int
    """The part of `used_bytes` that only deleted files and old versions take."""
    name_bytes: int
    """The part of `used_bytes` that names take, present and former ones."""


class Hold(NamedTuple):
    """The held versions of one file, and all its versions that still have content."""

    held: Sequence[Row]
    versions: Sequence[Row]
    was_moved: bool
    """Whether the last version lives on under another name. That version is then held too, until its replicas are
    confirmed.
    """

    def released_by(self, confirmed: set[Root]) -> list[Row]:
        """Return the held rows that may be released: a later version's content is in `confirmed`, or no later version
        is left.
        """
        last = max((row.born for row in self.versions), default=0)
        # A mount's version that has been released may lose its content at any moment, so it makes no other one safe.
        reliable = (row for row in self.versions if row.is_held or row.born == last or not mount_history.mark_of(row))
        safe = max((row.born for row in reliable if row.content.root in confirmed), default=0)
        is_waiting = self.was_moved and safe < last
        return [row for row in self.held if row.ended <= safe or (row.ended > last and not is_waiting)]


def holds(table: Table, paths: Iterable[str] | None = None) -> list[Hold]:
    """Return a `Hold` for each file with held versions, or for those among `paths`. A hide marker is held with its row,
    and is listed only once that row is released.
    """
    by_path: dict[str, list[Row]] = {}
    for row in table.rows(HELD) if paths is None else (row for path in paths for row in held_within(table, path)):
        if not ((marked := marked_row(table, row)) and marked.is_held):
            by_path.setdefault(row.path, []).append(row)
    return [_hold(table, path, held) for path, held in by_path.items()]


def held_within(table: Table, path: str) -> list[Row]:
    """Return the held rows at and below a path, at a cost that does not depend on holds elsewhere."""
    where, values = within(path)
    return list(table.rows(f"{HELD_UNINDEXED} AND {where}", **values))


def _hold(table: Table, path: str, held: Sequence[Row]) -> Hold:
    parent, name = split(path)
    where = "r.parent = :parent AND r.name = :name AND r.root != x'' ORDER BY r.born"
    versions = list(table.rows(where, parent=parent, name=name))
    if not versions or (last := versions[-1]).ended == NEVER:
        return Hold(held, versions, was_moved=False)
    later = f"r.root = :root AND r.root != x'' AND r.born >= :ended AND {LIVE_OR_HELD} LIMIT 1"
    return Hold(held, versions, bool(list(table.rows(later, root=last.content.root, ended=last.ended))))


def overdue(table: Table, now_ms: int) -> list[Row]:
    """Return the rows that have outlived a `keep` of less than a day. The trash date moves in whole days, so it cannot
    expire them in time.
    """
    policies, found = Policies(table), {}
    for path, settings in policies.within("").items():
        if settings.get("keep_seconds", NEVER) * 1000 < DAY_MS:
            where, values = within(path)
            ages, keep_ms = table.ages(now_ms), settings["keep_seconds"] * 1000
            since_ms = ages.date_before(keep_ms + ages.skew_ms(keep_ms)) if keep_ms else NEVER
            for row in table.rows(f"{ENDED} AND r.ended <= :since AND {where}", since=since_ms, **values):
                if not row.is_held and policies.at(row.path).set_at["keep_seconds"] == path:
                    found[row.id] = row
    # Once an imported folder is expanded, a hold knows of the later version only by the row that has ended.
    held_since = {row.path: row.ended for row in table.rows(f"{HELD} ORDER BY r.ended DESC")} if found else {}
    return [row for row in found.values() if row.born < held_since.get(row.path, NEVER) or mount_history.mark_of(row)]


def would_shorten(table: Table, path: str, keep_seconds: int) -> bool:
    """Tell whether giving a path this `keep` would make existing trash at or below it `overdue` earlier."""
    if keep_seconds * 1000 >= DAY_MS or keep_seconds >= Policies(table).at(path).keep_seconds:
        return False
    where, values = within(path)
    return bool(list(table.rows(f"{ENDED} AND {where} LIMIT 1", **values)))


def victims(table: Table, now_ms: int, path: str = "", folder: str = "") -> list[Victim]:
    """Return the contents that may be evicted to make room for a write to `path`, in the order of eviction.

    With a `folder`, only the rows within it count. A content is left out if a row that must stay also refers to it.
    """
    policies, due = Policies(table), {row.id for row in overdue(table, now_ms)}
    stale_ms = table.ages(now_ms).date_before(STALE_MS)

    def rank(row: Row) -> int:
        if row.id in due:
            return 0
        is_spare = row.path == path and row.is_intermediate
        if not (is_spare or row.ended <= stale_ms) or "keep_seconds" in policies.at(row.path).set_at:
            return NEVER
        return 0 if is_spare else row.ended

    where, values = within(folder)
    by_root: dict[Root, list[Row]] = {}
    for row in table.rows(f"{ENDED} AND {where} ORDER BY r.ended", **values):
        if not row.is_held and rank(row) < NEVER:
            by_root.setdefault(row.content.root, []).append(row)
    found = [
        Victim(root, rows[0].content.size_bytes, rows)
        for root, rows in by_root.items()
        if len(rows) == count_rows(table, root, folder, len(rows) + 1)
    ]
    return sorted(found, key=lambda victim: max(map(rank, victim.rows)))


def freeable(
    table: Table, now_ms: int, path: str, folder: str, preferred: Collection[Root] = (), spared: Root = b""
) -> Iterator[Victim]:
    """Yield the contents that give way to a write to `path` within a folder's quota, each with the bytes that it frees.

    A mount's versions that only a hold still keeps come first. They have no rows to evict, since they go by themselves.
    That may take long, so together they free at most the size of the quota. The `preferred` victims follow, and then the others except `spared`.
    The exempt trash comes last, as one victim without a root or rows, and shares the limit of the mount's versions.
    """
    policies, held_paths = Policies(table), sorted({row.path for row in held_within(table, folder)})
    leaving = (row.content for each in held_paths for row in mount_history.kept_only_by_hold(table, policies, each))
    found = [Victim(each.root, each.size_bytes, ()) for each in leaving if count_rows(table, each.root, folder, 2) == 1]
    found += sorted(victims(table, now_ms, path, folder), key=lambda victim: victim.root not in preferred)
    credit_bytes, freed_bytes = policies.at(folder).quota_bytes, 0
    if found:
        families = patches.Families(table, folder)
        for victim in (each for each in found if each.root != spared):
            size_bytes = victim.size_bytes - families.remove(victim.root)
            if not victim.rows:
                size_bytes = min(size_bytes, credit_bytes)
                credit_bytes -= size_bytes
            freed_bytes += size_bytes
            yield victim._replace(size_bytes=size_bytes)
    if exempts_trash(table, folder):
        yield Victim(b"", max(0, min(credit_bytes, usage(table, folder).trash_bytes - freed_bytes)), ())


def exempts_trash(table: Table, folder: str) -> bool:
    """Tell whether a user who is no admin may write to a folder or to a part of it. users.py describes these rows."""
    rights = [
        decode_facts(row.facts).meta for row in table.rows("r.parent = :users AND r.shown IS NOT NULL", users=USERS)
    ]
    writable = (each["folder"] for each in rights if each.get("right") == "write" and "folder" in each)
    return any(is_within(folder, each) or is_within(each, folder) for each in writable)


def reserved_bytes(table: Table, folder: str) -> int:
    """Return the quota that open files on this node have reserved at and below a path."""
    return sum(size_bytes for path, size_bytes in list(table.reserved_quota.values()) if is_within(path, folder))


def usage(table: Table, folder: str) -> QuotaUsage:
    """Return the usage that counts against a folder's quota. Equal contents count once."""
    content_bytes, trash_bytes, all_name_bytes = _totals(table, folder)
    charged_bytes = max(0, all_name_bytes - NAME_ALLOWANCE_BYTES)
    return QuotaUsage(content_bytes + charged_bytes, trash_bytes, charged_bytes)


def _totals(table: Table, folder: str) -> tuple[int, int, int]:
    """Return the bytes of the contents at and below a path, of the trash among them, and of all names."""
    where, values = within(folder)
    content, trash, names, has_patches = table.db.execute(
        f"SELECT total(size), total(size * (ended < {NEVER})), total(names), max(is_patch) FROM ("
        f"SELECT max(r.size) AS size, max(r.ended) AS ended, total({NAME_BYTES_SQL}) AS names, "
        f"max({patches.MAY_BE_PATCH}) AS is_patch FROM rows r WHERE {where} GROUP BY +r.root)",
        values,
    ).fetchone()
    shared_bytes = patches.Families(table, folder).shared_bytes() if has_patches else 0
    return int(content) - shared_bytes, max(0, int(trash) - shared_bytes), int(names)


def room_in_quotas(
    table: Table, policies: Policies, path: str, content: Content, now_ms: int, new_name_bytes: int | None = None
) -> list[Row]:
    """Return the trash rows to evict so that a content fits every quota above `path`. Raises QuotaError if it cannot
    fit.

    `new_name_bytes` is the size of the new rows, by default that of one row without facts. Call this function with the
    writing connection, which caches an upper bound of each folder's usage, and write the content next.
    """
    new_name_bytes = name_bytes(path) if new_name_bytes is None else new_name_bytes
    found, bounds, having_content = list[Row](), table.usage_bounds, list[str]()
    for folder, settings in reversed(policies.along(path).items()):
        quota_bytes, size_bytes = settings.get("quota_bytes", 0), content.size_bytes
        free_bytes = quota_bytes - bounds.get(folder, NEVER) - reserved_bytes(table, folder)
        if quota_bytes and size_bytes + new_name_bytes > free_bytes:
            if content.root and count_rows(table, content.root, folder, 1):
                having_content.append(folder)
                size_bytes = 0
            if size_bytes + new_name_bytes and size_bytes + new_name_bytes > free_bytes:
                evicted = {row.content.root for row in found}
                charge = _Charge(path, content.root, size_bytes, new_name_bytes)
                found += _room_in_quota(table, charge, folder, quota_bytes, evicted, now_ms)
    # Writing the row will add its size to the bound, although its content is counted already.
    for folder in bounds.keys() & having_content:
        bounds[folder] -= content.size_bytes
    return found


class _Charge(NamedTuple):
    """The bytes that one write adds to one folder."""

    path: str
    root: Root
    size_bytes: int
    name_bytes: int


def _room_in_quota(
    table: Table, charge: _Charge, folder: str, quota_bytes: int, evicted: set[Root], now_ms: int
) -> list[Row]:
    """Return the trash rows to evict from one folder, preferring the contents that are already `evicted` for another
    quota.
    """
    content_bytes, trash_bytes, all_name_bytes = _totals(table, folder)
    charged_name_bytes = max(0, all_name_bytes - NAME_ALLOWANCE_BYTES)
    used_bytes = table.usage_bounds[folder] = content_bytes + charged_name_bytes
    added_bytes = (
        charge.size_bytes + max(0, all_name_bytes + charge.name_bytes - NAME_ALLOWANCE_BYTES) - charged_name_bytes
    )
    if not added_bytes:
        return []
    open_bytes, found = reserved_bytes(table, folder), list[Row]()
    shortfall_bytes = used_bytes + open_bytes + added_bytes - quota_bytes
    candidates = freeable(table, now_ms, charge.path, folder, evicted, charge.root)
    while shortfall_bytes > 0 and (victim := next(candidates, None)) is not None:
        if shortfall_bytes > open_bytes:
            found += victim.rows
        shortfall_bytes -= victim.size_bytes
        if not victim.root:  # so that the next writes need not add up the exempt trash again
            table.usage_bounds[folder] -= victim.size_bytes
    if shortfall_bytes > 0:
        used = QuotaUsage(used_bytes, trash_bytes, charged_name_bytes)
        cause = QuotaExcessError(
            charge.path, max(0, added_bytes), folder, quota_bytes, used, open_bytes, shortfall_bytes
        )
        raise QuotaError(str(cause)) from cause
    return found


class QuotaExcessError(QuotaError):
    """The figures of a quota refusal. Its usage includes the rows that the refused change had written so far.

    It is raised only as the cause of a plain `QuotaError`, because programs see the name of an error's class.
    """

    def __init__(
        self,
        path: str,
        added_bytes: int,
        folder: str,
        quota_bytes: int,
        used: QuotaUsage,
        open_bytes: int,
        shortfall_bytes: int,
    ) -> None:
        self.shortfall_bytes = shortfall_bytes
        self._open_bytes = open_bytes
        self._path, self._added_bytes, self._folder, self._quota_bytes = path, added_bytes, folder, quota_bytes
        self._used_bytes = used.used_bytes
        super().__init__(self._message(used))

    def after_rollback(self, table: Table) -> QuotaError:
        """Return this refusal with the usage that the folder has without the change."""
        return QuotaError(self._message(usage(table, self._folder)))

    def _message(self, used: QuotaUsage) -> str:
        folder, earlier_bytes = self._folder, self._used_bytes - used.used_bytes
        earlier = f", after {format_size(earlier_bytes)} of other files" if earlier_bytes > 0 else ""
        reserved = f", and open files have reserved {format_size(self._open_bytes)}" if self._open_bytes else ""
        return (
            f"{self._path} ({format_size(self._added_bytes)}{earlier}) does not fit the quota of {folder}: "
            f"{format_size(used.used_bytes)} of {format_size(self._quota_bytes)} are used{reserved}. Nothing was changed. "
            f"{trash_advice(used.trash_bytes, folder)}{names_advice(used.name_bytes, folder)}"
            f"To raise the quota: ralnode set --quota SIZE {path_argument(folder)}"
        )


def names_exceed_quota(table: Table, policies: Policies, path: str, factor: int = 1) -> bool:
    """Tell whether the names alone take more than `factor` times one of the quotas over a path."""
    for folder, settings in policies.along(path).items():
        limit_bytes = factor * settings.get("quota_bytes", 0)
        if limit_bytes and table.usage_bounds.get(folder, NEVER) > limit_bytes:
            found = usage(table, folder)
            table.usage_bounds[folder] = found.used_bytes
            if found.name_bytes > limit_bytes:
                return True
    return False


def names_advice(charged_bytes: int, folder: str) -> str:
    """Return the sentence for a refusal that says how much of a quota the names take; empty if they take nothing."""
    command = f"ralnode rm --trash {path_argument(folder)}"
    return f"Names take {format_size(charged_bytes)}; `{command}` frees the former ones. " if charged_bytes else ""


def largest_trash(table: Table, limit: int) -> list[Root]:
    """Return the largest of the contents that only deleted files and old versions have."""
    return [root for (root,) in table.db.execute(f"SELECT root FROM {TRASH_ONLY} ORDER BY size DESC LIMIT ?", (limit,))]


def trash_advice(trash_bytes: int, folder: str = "", *, unfreed_bytes: int = 0) -> str:
    """Return the sentence for a refusal that says how large the trash is and how to empty it, or "" without trash.

    `unfreed_bytes` of the trash would not be freed, being sparse regions or blocks that other files share. They are
    mentioned if they exceed a tenth.
    """
    command = f"ralnode rm --trash {path_argument(folder)}" if folder else "ralnode rm --trash"
    if trash_bytes and 10 * unfreed_bytes > trash_bytes:
        return (
            f"The trash holds {format_size(trash_bytes)}, but `{command}` would free only "
            f"{format_size(max(0, trash_bytes - unfreed_bytes))}, since equal blocks are stored once. "
        )
    return f"The trash holds {format_size(trash_bytes)}; `{command}` frees it. " if trash_bytes else ""


def count_rows(table: Table, root: Root, folder: str, limit: int) -> int:
    """Return how many rows at and below a path have this content, but at most `limit`."""
    where, values = within(folder)
    rows = f"SELECT 1 FROM rows r INDEXED BY by_root WHERE r.root = :root AND r.root != x'' AND {where} LIMIT {limit}"
    return table.number(f"SELECT count(*) FROM ({rows})", {"root": root, **values})
