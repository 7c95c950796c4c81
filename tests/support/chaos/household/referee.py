"""Checks that each request is answered within its limit, and that each refusal gives a true reason.

A reason is judged by what the test knows: the rights, quotas and capacities that it has set, the machines that it has
switched off, the requests that it has sent, and the sizes in the data folders. No status of a node is asked.
"""

import re
import threading
from collections import Counter, deque
from dataclasses import dataclass
from typing import Any

from chaos.auditor import COPIES
from chaos.faults import SILENCE_SECONDS
from chaos.household.doors import Reason, Refusal
from chaos.ledger import is_within

LIMIT_SECONDS = {
    "write": 60,  # rules/room.md: a write that waits for room is refused within a minute once nothing moves
    "sync write": 62,  # rules/writes.md, "Under sync": a minute, plus two seconds for each MB
    "move": 1,  # writing.md: a change waits up to a second for a second machine
    "delete": 1,
    "empty_trash": 30,  # rules/limits.md, "Cache": asking all members takes up to half a minute
    "read": 0,  # the manual allows a read no wait
    "list": 0,
    "watcher": 2 + 60,  # watching.md: a file is stored two seconds after it stops changing, as a write is
    "mount without its node": 60,  # rules/mount.md, "Limits": a request waits a minute for a node that is away
    "mount write without its node": 180,  # the same row: a write waits three minutes
    "edit": 60,  # one system call on a file in a mount, which may wait for room as a write does
    "transaction": 3 * 60,  # SQLite needs room to create its journal, to fill it, and to change the database
    "df": 0,
}
"""The waits that the manual states. Each counts anew when a machine goes or comes, since blocks then move."""
_WORK_SECONDS = 25
"""Added to every limit, for the work itself on a busy machine."""
_STEP_SECONDS_MAX = 2.5
"""Of the time between two looks no more counts: when the referee was kept from running, so were the nodes."""
OVERHEAD_BYTES = 16_000_000
"""The most of a small node's capacity that is not for files: 4 MiB to exchange blocks, and two databases with their logs."""
NAME_BYTES = 600
"""The most that a quota counts for a name, beside four times the length of its path (rules/room.md)."""
_REMEMBERED_LOOKS = 600
_IN_PLACE = ("edit", "transaction")
"""The verbs that change a part of a file, and so must read the rest."""


@dataclass(eq=False)
class Request:
    member: str
    door: str
    node: Any
    verb: str
    path: str
    size_bytes: int = 0
    is_allowed: bool = True
    is_told_all: bool = False
    """Whether a refusal may speak of the machines. A user who is no admin gets fewer words."""
    began: float = 0.0
    ended: float = float("inf")
    waited_seconds: float = 0.0
    is_late: bool = False
    refusal: Refusal | None = None

    def __str__(self):
        size = f" ({self.size_bytes:,} bytes)" if self.size_bytes else ""
        return f"{self.member}'s {self.verb} of {self.path}{size} through {self.door} on {self.node.name}"


@dataclass(frozen=True)
class _Look:
    """What was so at one moment."""

    at: float
    off: frozenset
    """The nodes that did not run or did not answer."""
    capacities: dict
    """Of the storing nodes."""
    content_bytes: int
    """The size of the files and the trash, by the fullest table of a running node."""
    quota_bytes: dict
    """The most that each quota can count, by node and folder."""


class Referee:
    """`ask` is for any thread, and `check` for the one that audits."""

    def __init__(self, trial, clock):
        self._trial, self._clock, self._lock = trial, clock, threading.Lock()
        self._open, self._unjudged, self._recent = [], [], deque(maxlen=500)
        self._looks = deque(maxlen=_REMEMBERED_LOOKS)
        self.quotas = {}
        """The quota of each folder that has one."""
        self.copies = {}
        """The number of copies of each folder for which it was set. A write there needs room for all of them."""
        self.synced = set()
        """Those of these folders that have `sync`."""
        self.open_bytes = {}
        """The quota and room that each open file needs beside its stored versions, by path."""
        self.counts = Counter()
        self.longest_seconds = Counter()
        """The longest wait, by row of `LIMIT_SECONDS`."""

    @property
    def is_idle(self):
        return not (self._open or self._unjudged)

    def is_late(self, member):
        """Tell whether a member waits for an answer that is overdue."""
        return any(each.is_late and each.member == member for each in list(self._open))

    def ask(self, request, call):
        """Return what `call` returns, which sends the request. Raises its Refusal."""
        request.began = self._clock()
        with self._lock:
            self._open.append(request)
            self._recent.append(request)
        try:
            return call()
        except Refusal as refusal:
            request.refusal = refusal
            raise
        finally:
            request.ended = self._clock()
            self._trial.note(f"{request}, after {request.ended - request.began:.1f} s: {request.refusal or 'done'}")
            with self._lock:
                self._unjudged.append(request)
                self._open.remove(request)

    def check(self):
        """Look at the pool, and return complaints about the requests that wait or have been answered."""
        with self._lock:
            waiting, answered = list(self._open), list(self._unjudged)
        look = self._look()
        before = self._looks[-1] if self._looks else look
        self._looks.append(look)
        complaints = [self._time(each, before, look) for each in waiting]
        # The look after the next one is sure to have seen a node that ended during the request.
        judged = [each for each in answered if each.ended < before.at]
        complaints += [self._judge(each) for each in judged]
        with self._lock:
            self._unjudged = [each for each in self._unjudged if each not in judged]
        return list(filter(None, complaints))

    def _look(self):
        nodes, statuses = self._trial.nodes, self._trial.auditor.statuses
        off = frozenset(node.name for node in nodes if not (node.is_running and statuses[node.name]))
        reserved = [(path, path, size_bytes) for path, size_bytes in self.open_bytes.copy().items()]
        tables = {node.name: node.disk.sizes() + reserved for node in nodes}
        quota_bytes = {}
        for name, table in tables.items():
            for folder in list(self.quotas):
                rows = [row for row in table if is_within(row[0], folder)]
                quota_bytes[name, folder] = _content_bytes(rows) + sum(NAME_BYTES + 4 * len(row[0]) for row in rows)
        capacities = {node.name: node.capacity_bytes for node in nodes if not node.is_laptop}
        content_bytes = max(
            _content_bytes(tables[node.name]) for node in nodes if node.is_running or off == set(tables)
        )
        return _Look(self._clock(), off, capacities, content_bytes, quota_bytes)

    # --- limits -----------------------------------------------------------------------------------------------------

    def _time(self, request, before, look):
        step_seconds = min(look.at - max(before.at, request.began), _STEP_SECONDS_MAX)
        request.waited_seconds = request.waited_seconds + step_seconds if look.off == before.off else 0.0
        row = self._row(request, look)
        if row is None:
            return ""
        self.longest_seconds[row] = max(self.longest_seconds[row], request.waited_seconds)
        if request.is_late or request.waited_seconds <= LIMIT_SECONDS[row] + _WORK_SECONDS:
            return ""
        request.is_late = True
        return f"no answer in {request.waited_seconds:.0f} s (the manual states {LIMIT_SECONDS[row]} s): {request}"

    def _row(self, request, look):
        """Return the row of `LIMIT_SECONDS` that holds for a request now, or None if its node cannot answer."""
        if request.node.name in look.off:
            if request.door != "mount":
                return None
            return "mount write without its node" if request.verb in ("write", *_IN_PLACE) else "mount without its node"
        if request.door == "watcher":
            return "watcher"
        return "sync write" if request.verb == "write" and self._is_synced(request) else request.verb

    def _is_synced(self, request):
        return any(is_within(request.path, folder) for folder in self.synced)

    def _chosen_copies(self, request):
        return next((copies for folder, copies in self.copies.items() if is_within(request.path, folder)), 0)

    # --- reasons ----------------------------------------------------------------------------------------------------

    def _judge(self, request):
        refusal = request.refusal
        self.counts[f"refused for {refusal.reason}" if refusal else f"{request.verb} through {request.door}"] += 1
        if not refusal:
            return "" if request.is_allowed else f"let in without the right: {request}"
        objection = {
            Reason.RIGHTS: self._doubt_rights,
            Reason.QUOTA: self._doubt_quota,
            Reason.ROOM: self._doubt_room,
            Reason.MACHINE_OFF: self._doubt_machine_off,
            Reason.NO_ANSWER: self._doubt_no_answer,
            Reason.OTHER: lambda _request: "nothing stood in its way",
        }[refusal.reason](request)
        if not request.is_allowed and refusal.reason in (Reason.QUOTA, Reason.ROOM):
            objection = "the true reason is the missing right"
        return objection and f"false reason: {request} was refused for {refusal}, but {objection}"

    def _looks_at(self, request, earlier_seconds=SILENCE_SECONDS):
        """Return the looks around a request. They begin early, since news take time to reach every node."""
        looks, since = list(self._looks), request.began - earlier_seconds
        return looks[max(0, sum(each.at < since for each in looks) - 1) :]

    def _off(self, request):
        return frozenset().union(*(each.off for each in self._looks_at(request)))

    def _arriving_bytes(self, request, folder=None):
        """Return the size of a request and of those that were under way beside it."""
        with self._lock:
            beside = [each for each in self._recent if each.began <= request.ended and each.ended >= request.began]
        return sum(each.size_bytes + NAME_BYTES for each in beside if not folder or is_within(each.path, folder))

    def _doubt_rights(self, request):
        return "it has the right, and the path exists" if request.is_allowed else ""

    def _doubt_quota(self, request):
        looks, uses = self._looks_at(request, 0), []
        for folder, quota_bytes in list(self.quotas.items()):
            if is_within(request.path, folder):
                used_bytes = max(each.quota_bytes.get((request.node.name, folder), 0) for each in looks)
                used_bytes += self._arriving_bytes(request, folder) + 4 * len(request.path)
                if used_bytes > quota_bytes:
                    return ""
                uses.append(f"{folder} would have had {used_bytes:,} of {quota_bytes:,} bytes")
        return " and ".join(uses) or "it is under no quota"

    def _doubt_room(self, request):
        looks, off = self._looks_at(request), self._off(request)
        size_bytes = max(each.content_bytes for each in looks) + self._arriving_bytes(request)
        rooms = {name: min(each.capacities[name] for each in looks) - OVERHEAD_BYTES for name in looks[0].capacities}
        copies = self._chosen_copies(request) or COPIES

        def fits(names):
            return sum(min(rooms[name], size_bytes) for name in names) >= copies * size_bytes

        always_off = rooms.keys() & frozenset.intersection(*(each.off for each in looks))
        needs_all_copies = self._chosen_copies(request) or (request.verb == "df" and not always_off)
        if rooms.get(request.node.name, 0) >= size_bytes and not needs_all_copies:
            return f"this machine alone has room for all {size_bytes:,} bytes of the pool"
        if fits(rooms.keys() - off):
            return f"the running machines have room for {copies} copies of all {size_bytes:,} bytes of the pool"
        is_named = any(re.search(rf"\b{name}\b", request.refusal.text) for name in off & rooms.keys())
        if always_off and fits(rooms) and request.is_told_all and not is_named:
            return f"the remedy is to switch on {' or '.join(sorted(always_off))}, and the refusal does not say so"
        return ""

    def _doubt_machine_off(self, request):
        off, storing = self._off(request), self._looks[-1].capacities.keys()
        if request.node.name in off:
            return ""
        # A file that is read has all its copies, or else is still on the machine that edits it.
        if request.verb in ("read", *_IN_PLACE) and len(off & storing) >= COPIES:
            return ""
        if request.verb == "write" and self._is_synced(request) and len(storing - off) < self._chosen_copies(request):
            return ""
        return f"it needs none of the machines that were off: {sorted(off)}"

    def _doubt_no_answer(self, request):
        return "" if request.node.name in self._off(request) else "its node was running"


def _content_bytes(rows):
    """Add up the sizes of the distinct contents among rows of `DataFolder.sizes`."""
    return sum({root: size_bytes for _path, root, size_bytes in rows if root}.values())
