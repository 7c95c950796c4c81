"""Checks that the memory and the descriptors of long-running processes level off.

A process grows during the first round, in which it loads code and fills its caches, and only a bound applies to that.
The later rounds repeat the same work, so their second half may hardly need more than their first half.
"""

import re
from pathlib import Path
from typing import NamedTuple


class Use(NamedTuple):
    memory_mib: float
    descriptors: int


_WARMING_UP = Use(memory_mib=80, descriptors=30)
"""The most that a process may gain between its first and its last moment of rest."""
_DRIFT = Use(memory_mib=10, descriptors=4)
"""The most that a process may gain between the two halves of the later rounds."""


class Resources:
    def __init__(self):
        self._processes, self._rounds = {}, {}

    def watch(self, name, process):
        """Measure a process from now on. It must never be restarted."""
        self._processes[name], self._rounds[name] = process, {}

    def measure(self, round_number):
        """Measure every process. Call this when the pool is at rest."""
        for name, process in self._processes.items():
            folder = Path(f"/proc/{process.pid}")
            kib = re.findall(r"(?:RssAnon|VmSwap):\s*(\d+)", (folder / "status").read_text())
            use = Use(sum(map(int, kib)) / 1024, len(list((folder / "fd").iterdir())))
            self._rounds[name].setdefault(round_number, []).append(use)

    def complaints(self):
        return [f"{name} does not level off: {each}" for name in self._rounds for each in growth(self._listed(name))]

    def figures(self):
        """Return a line for each process, with its use at first and at the end of each round."""
        lines = []
        for name in self._rounds:
            rounds = self._listed(name)
            uses = [each[0] for each in rounds[:1]] + [each[-1] for each in rounds]
            memory = " ".join(f"{use.memory_mib:.0f}" for use in uses)
            lines.append(f"{name}: {memory} MiB; {' '.join(str(use.descriptors) for use in uses)} descriptors")
        return lines

    def _listed(self, name):
        return list(self._rounds[name].values())


def growth(rounds):
    """Describe what has grown too much. `rounds` has a list of the measured `Use`s for each round.

    The lower quartiles are compared. A leak raises them, while garbage that awaits its collection does not.
    """
    half = (len(rounds) - 1) // 2
    comparisons = [(rounds[0][:1], rounds[-1][-1:], _WARMING_UP)]
    if half:
        earlier, later = ([use for each in part for use in each] for part in (rounds[1 : 1 + half], rounds[-half:]))
        comparisons.append((earlier, later, _DRIFT))
    for earlier, later, allowed in comparisons:
        for index, field in enumerate(Use._fields):
            before, after = (sorted(use[index] for use in uses)[len(uses) // 4] for uses in (earlier, later))
            if after > before + allowed[index]:
                yield f"{field} went from {before:.0f} to {after:.0f}, and may gain {allowed[index]}"
