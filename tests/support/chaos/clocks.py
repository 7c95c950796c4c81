"""A wrong clock on one host, and the check that the history and its dates outlast it. It imports nothing of ralnode."""

import time
from collections import Counter

from chaos.auditor import Complaint

_DAY_SECONDS = 86_400
_DAY_MS = 1000 * _DAY_SECONDS
_NEVER, _HOLD_MS = 1 << 62, 365_000 * _DAY_MS
_TOLERANCE_MS = 600_000
_YEAR_2100_SECONDS = 4_102_444_800


def set_wrong(trial, node, dice):
    """Set the clock of a node's host while its nodes run. Mending sets it right, as a time server does."""
    now = int(time.time())
    what, offset_seconds = dice.choice(
        (
            ("1970", _DAY_SECONDS - now),
            ("40 days back", -40 * _DAY_SECONDS),
            ("a day back", -_DAY_SECONDS),
            ("an hour back", -3600),
            ("an hour ahead", 3600),
            ("a day ahead", _DAY_SECONDS),
            ("20 days ahead", 20 * _DAY_SECONDS),
            ("3 years ahead", 3 * 365 * _DAY_SECONDS),
            ("2100", _YEAR_2100_SECONDS - now),
        )
    )
    on_host = [each for each in trial.nodes if each.host == node.host]
    for each in on_host:
        each.shim.ahead_seconds = trial.own_shim.ahead_seconds + offset_seconds
    yield f"{what} on host {node.host}"
    for each in on_host:
        each.shim.ahead_seconds = trial.own_shim.ahead_seconds


def start_wrong(trial, node, dice):
    """Kill a node, and start it with a wrong clock, which is set right while it runs."""
    node.kill()
    setting = set_wrong(trial, node, dice)
    what = next(setting)
    node.launch()
    yield f"{node.name}, {what}"
    next(setting, None)
    yield
    while not (trial.auditor.statuses[node.name] or node.shim.is_faulty):
        yield


class History:
    """Remembers the versions on which all nodes have agreed. `check` is for a pool that has the right time.

    `is_judged` tells by its path whether a version is looked after.
    """

    def __init__(self, nodes, is_judged=lambda _path: True):
        self._nodes, self._is_judged = nodes, is_judged
        self._known = {}
        """By row: its path, its dates, and until when it must at least stay."""
        self.counts = Counter()

    def forget(self):
        """Owe nothing for the versions so far, since the trash is about to be emptied."""
        self._known.clear()

    def check(self):
        """Raise Complaint if a version has left early, or has another date."""
        now_ms = time.time_ns() // 1_000_000
        tables = [node.disk.versions() for node in self._nodes]
        for row, (path, born, ended, owed_until) in list(self._known.items()):
            found = [table[row] for table in tables if row in table]
            if not found:
                if now_ms < owed_until - _TOLERANCE_MS:
                    raise Complaint(
                        f"history shortened: a version of {path} has left {(owed_until - now_ms) / _DAY_MS:.1f} days early"
                    )
                del self._known[row]
            elif not any(each[1] == born and ended in (each[2], _NEVER) for each in found):
                raise Complaint(f"date altered: a version of {path} had {(born, ended)}, and now has {found[0][1:3]}")
            self.counts["dates compared"] += 1
        for row, version in tables[0].items():
            path, born, ended, until = version
            if self._is_judged(path) and all(table.get(row) == version for table in tables):
                self._known[row] = path, born, ended, _owed_until(ended, until, now_ms)


def _owed_until(ended, until, now_ms):
    """A version that a gateway replaces may be thinned out to a day, and so may one that has not ended yet."""
    if ended == _NEVER:
        return now_ms + _DAY_MS
    until -= _HOLD_MS if until >= _HOLD_MS else 0
    return min(until, ended + _DAY_MS) if (until - ended) % 1000 else until
