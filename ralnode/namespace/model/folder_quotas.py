"""Enforces the quotas that users set on folders. This module only reads; `WriteBatch` evicts the rows that it chooses.

A quota counts a folder's files, its trash and its names, and evicts only within that folder. It never refuses a
deletion. A version that was edited in place counts only by its new leaves; see patches.py. Quota that is reserved for
open files can refuse a write, but evicts nothing.

Users cannot empty the trash, but must be able to make room. So in a folder where a user may write, the trash that may
not be evicted yet is *exempt* from the quota, up to the quota's own size.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from itertools import chain, islice
from typing import NamedTuple

from ralnode.api import Root
from ralnode.api.paths import path_argument
from ralnode.api.policy import QuotaError
from ralnode.namespace.model import patches
from ralnode.namespace.model.encodings import USERS
from ralnode.namespace.model.name_sizes import NAME_ALLOWANCE_BYTES, NAME_BYTES_SQL, name_bytes
from ralnode.namespace.model.policy import Policies
from ralnode.namespace.model.rows import NEVER, Content, Row, decode_facts, entry_of
from ralnode.namespace.model.table import Table, within
from ralnode.namespace.model.trash import count_rows, trash_advice
from ralnode.namespace.retention.eviction import (
    STEP_CONTENTS_MAX,
    STEP_PARTS,
    EvictionRules,
    Victim,
    find_victims,
)
from ralnode.namespace.retention.holds import held_within
from ralnode.namespace.retention.mount_versions import kept_only_by_hold
from ralnode.util.folders import is_within
from ralnode.util.quantities import format_size


class QuotaUsage(NamedTuple):
    """The bytes that count against the quota of a folder."""

    used_bytes: int
    trash_bytes: int
    """The part of `used_bytes` that only deleted files and old versions take."""
    name_bytes: int
    """The part of `used_bytes` that names take, present and former ones."""


def freeable(
    table: Table, now_ms: int, path: str, folder: str, preferred: Collection[Root] = (), spared: Root = b""
) -> Iterator[Victim]:
    """Yield the contents that give way to a write to `path` within a folder's quota, each with the bytes that it frees.

    A mount's versions that only a hold still keeps come first. They have no rows to evict, since they go by themselves.
    That may take long, so together they free at most the size of the quota. The `preferred` victims follow, and then the others except `spared`.
    The exempt trash comes last, as one victim without a root or rows, and shares the limit of the mount's versions.
    """
    policies, held_paths = Policies(table), sorted({row.path for row in held_within(table, folder)})
    leaving = (row.content for each in held_paths for row in kept_only_by_hold(table, policies, each))
    found = [Victim(each.root, each.size_bytes, ()) for each in leaving if count_rows(table, each.root, folder, 2) == 1]
    victims = find_victims(table, now_ms, path, folder)
    if preferred:
        victims = _preferred_first(victims, preferred, EvictionRules(table, now_ms, folder), path)
    credit_bytes, freed_bytes = policies.at(folder).quota_bytes, 0
    families = None
    for victim in (each for each in chain(found, victims) if each.root != spared):
        families = families or patches.Families(table, folder)
        size_bytes = victim.size_bytes - families.remove(victim.root)
        if not victim.rows:
            size_bytes = min(size_bytes, credit_bytes)
            credit_bytes -= size_bytes
        freed_bytes += size_bytes
        yield victim._replace(size_bytes=size_bytes)
    if exempts_trash(table, folder):
        yield Victim(b"", max(0, min(credit_bytes, usage(table, folder).trash_bytes - freed_bytes)), ())


def _preferred_first(
    victims: Iterator[Victim], preferred: Collection[Root], rules: EvictionRules, path: str
) -> Iterator[Victim]:
    """Yield the `preferred` contents that these rules allow to evict, and then the other victims."""
    early = {victim.root: victim for victim in rules.find_early_victims(path)}
    first = filter(None, (early.get(root) or rules.find_victim(root) for root in preferred))
    yield from sorted(first, key=lambda victim: (victim.rank, victim.root))
    yield from (victim for victim in victims if victim.root not in preferred)


def exempts_trash(table: Table, folder: str) -> bool:
    """Tell whether a user who is no admin may write to a folder or to a part of it. users.py describes these rows."""
    rights = [
        decode_facts(row.facts).meta for row in table.rows("r.parent = :users AND r.shown IS NOT NULL", users=USERS)
    ]
    admin_ids = {each.get("user") for each in rights if each.get("right") == "admin"}
    rights = [each for each in rights if each.get("user") not in admin_ids]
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
        free_bytes = _surely_free_bytes(table, folder, quota_bytes)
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


def are_surely_within_quotas(table: Table, policies: Policies, rows: Sequence[tuple[str, Content, bytes]]) -> bool:
    """Tell whether new files together fit every quota above them, judging only by the cached upper bounds of usage.

    Each file is given by its path, content and facts. False means that an exact check is needed.
    """
    for entry in {entry_of(path) for path, _, _ in rows}:
        for folder, settings in policies.in_entry(entry).items():
            quota_bytes = settings.get("quota_bytes", 0)
            if not quota_bytes:
                continue
            inside = [row for row in rows if is_within(row[0], folder)]
            size_bytes = sum(content.size_bytes + name_bytes(path, facts) for path, content, facts in inside)
            if inside and size_bytes > _surely_free_bytes(table, folder, quota_bytes):
                return False
    return True


def _surely_free_bytes(table: Table, folder: str, quota_bytes: int) -> int:
    """Return the bytes of a quota that are certainly free. The result is negative if the usage is not cached."""
    return quota_bytes - table.usage_bounds.get(folder, NEVER) - reserved_bytes(table, folder)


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
        raise QuotaError(str(cause), folder) from cause
    if found:
        sizes = {row.content.root: row.content.size_bytes for row in found}
        found += _rows_of_step(candidates, quota_bytes // STEP_PARTS - sum(sizes.values()))
    return found


def _rows_of_step(victims: Iterator[Victim], step_bytes: int) -> list[Row]:
    """Return the rows of the next week-old victims, for as long as their contents fit into `step_bytes`."""
    found: list[Row] = []
    for victim in islice((each for each in victims if each.is_week_old), STEP_CONTENTS_MAX):
        step_bytes -= victim.rows[0].content.size_bytes
        if step_bytes < 0:
            break
        found += victim.rows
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
        self._path, self._added_bytes, self.folder, self._quota_bytes = path, added_bytes, folder, quota_bytes
        self._used_bytes = used.used_bytes
        super().__init__(self._message(used), folder)

    def after_rollback(self, table: Table) -> QuotaError:
        """Return this refusal with the usage that the folder has without the change."""
        return QuotaError(self._message(usage(table, self.folder)), self.folder)

    def _message(self, used: QuotaUsage) -> str:
        folder, earlier_bytes = self.folder, self._used_bytes - used.used_bytes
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
