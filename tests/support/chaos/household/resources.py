"""Checks that the memory and the descriptors of long-running processes level off.

A process grows during the first round, in which it loads code and fills its caches, and only a bound applies to that.
The later rounds repeat the same work, so their second half may hardly need more than their first half.

Open connections between nodes are counted separately. The transport keeps idle ones for reuse, so their number swings by
about twenty with the recent traffic. A leaked one counts as a descriptor once its peer has closed it or has restarted.
"""

from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from chaos.household.memory_log import memory_mib


class Use(NamedTuple):
    memory_mib: float
    descriptors: int
    peer_connections: int = 0


_WARMING_UP = Use(memory_mib=80, descriptors=30, peer_connections=30)
"""The most that a process may gain between its first and its last measurement."""
_DRIFT = Use(memory_mib=10, descriptors=4, peer_connections=20)
"""The most that a process may gain between the two halves of the later rounds."""
_ESTABLISHED = "01"


class Resources:
    def __init__(self, peer_ports):
        self._peer_ports = peer_ports
        self._processes, self._rounds = {}, {}

    def watch(self, name, process):
        """Measure a process from now on. It must never be restarted."""
        self._processes[name], self._rounds[name] = process, {}

    def measure(self, round_number):
        """Measure every process. Call this about once a second."""
        for name, process in self._processes.items():
            folder = Path(f"/proc/{process.pid}")
            opened = list(_open_files(folder))
            peer_count = len(set(opened) & set(_connections(folder, self._peer_ports)))
            use = Use(memory_mib(process.pid), len(opened) - peer_count, peer_count)
            self._rounds[name].setdefault(round_number, []).append(use)

    def complaints(self):
        return [f"{name} does not level off: {each}" for name in self._rounds for each in growth(self._listed(name))]

    def figures(self):
        """Return a line for each process, with its use at first and its baseline in each round."""
        lines = []
        for name in self._rounds:
            rounds = self._listed(name)
            uses = [each[0] for each in rounds[:1]] + [_baseline(each) for each in rounds]
            memory = " ".join(f"{use.memory_mib:.0f}" for use in uses)
            lines.append(f"{name}: {memory} MiB; {' '.join(str(use.descriptors) for use in uses)} descriptors")
        return lines

    def _listed(self, name):
        return list(self._rounds[name].values())


def _open_files(folder):
    for link in (folder / "fd").iterdir():
        with suppress(FileNotFoundError):
            yield str(link.readlink())


def _connections(folder, ports):
    """Yield the established TCP connections from or to these ports, as `socket:[inode]` like the links in /proc."""
    for fields in map(str.split, (folder / "net/tcp").read_text().splitlines()[1:]):
        ends, state, inode = fields[1:3], fields[3], fields[9]
        if state == _ESTABLISHED and any(int(end.partition(":")[2], 16) in ports for end in ends):
            yield f"socket:[{inode}]"


def _baseline(uses):
    """Return the tenth percentile of each resource. A leak raises it, while buffers and uncollected garbage do not."""
    return Use(*(sorted(values)[len(values) // 10] for values in zip(*uses, strict=True)))


def growth(rounds):
    """Describe what has grown too much. `rounds` has a list of the measured `Use`s for each round."""
    half = (len(rounds) - 1) // 2
    comparisons = [(rounds[0][0], rounds[-1][-1], _WARMING_UP)]
    if half:
        earlier, later = ([use for each in part for use in each] for part in (rounds[1 : 1 + half], rounds[-half:]))
        comparisons.append((_baseline(earlier), _baseline(later), _DRIFT))
    for comparison in comparisons:
        for field, before, after, allowed in zip(Use._fields, *comparison, strict=True):
            if after > before + allowed:
                yield f"{field} went from {before:.0f} to {after:.0f}, and may gain {allowed}"
