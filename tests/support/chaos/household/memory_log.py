"""Records the memory of every node and mount over time, also of those that are restarted, in a file.

The file `memory.tsv` in the trial's folder gets a line for each running process every ten seconds. This command sums
it up, during the run or after a complaint:

    python tests/support/chaos/household/memory_log.py /tmp/ral-chaos-*/household-*/memory.tsv

The memory of a period is its tenth percentile, which a leak raises while buffers and uncollected garbage do not.
"""

import re
import sys
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

FILE = "memory.tsv"
SECOND_HOUR_MIB_MAX = 10
_PAUSE_SECONDS = 10
_PERIOD_SECONDS = 600
_HOUR_SECONDS = 3600


class Sample(NamedTuple):
    seconds: float
    pid: int
    mib: float


def memory_mib(pid):
    """Return the memory of a process that no file backs, including what was swapped out."""
    kib = re.findall(r"(?:RssAnon|VmSwap):\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
    return sum(map(int, kib)) / 1024


class MemoryLog:
    def __init__(self, path):
        self._path, self._due_seconds = path, 0.0
        path.touch()

    def record(self, seconds, pids):
        """Add a line for each process, unless the last lines are recent. `pids` has the process ids by name."""
        if seconds < self._due_seconds:
            return
        self._due_seconds = seconds + _PAUSE_SECONDS
        with self._path.open("a") as file:
            for name, pid in pids.items():
                with suppress(FileNotFoundError, ProcessLookupError):
                    file.write(f"{seconds:.0f}\t{name}\t{pid}\t{memory_mib(pid):.1f}\n")


def read(path):
    """Return the samples of each process, by name."""
    samples = {}
    for line in path.read_text().splitlines():
        seconds, name, pid, mib = line.split("\t")
        samples.setdefault(name, []).append(Sample(float(seconds), int(pid), float(mib)))
    return samples


def second_hour_growth(samples):
    """Return by how many MiB the last ten minutes of the second hour exceed those of the first hour.

    A run that ends within the second hour is judged by its own last ten minutes. Return None if it ends before them.
    """
    end_seconds = min(samples[-1].seconds, 2 * _HOUR_SECONDS)
    if end_seconds < _HOUR_SECONDS + _PERIOD_SECONDS:
        return None
    before, after = _period_mib(samples, _HOUR_SECONDS), _period_mib(samples, end_seconds)
    return None if before is None or after is None else after - before


def figures(path):
    """Return a line for each process, with its restarts, its memory over time, and its growth in the second hour."""
    lines = []
    for name, samples in read(path).items():
        last_seconds = samples[-1].seconds
        ends = [*range(_PERIOD_SECONDS, int(last_seconds), _PERIOD_SECONDS), last_seconds]
        periods = [_period_mib(samples, end_seconds) for end_seconds in ends]
        shown = " ".join("-" if mib is None else f"{mib:.1f}" for mib in periods)
        line = f"{name}, {_restart_count(samples)} restarts seen: {shown} MiB in each ten minutes"
        line += f" up to minute {last_seconds / 60:.0f}"
        growth_mib = second_hour_growth(samples)
        lines.append(line if growth_mib is None else f"{line}; {growth_mib:+.1f} MiB in the second hour")
    return lines


def complaints(path):
    """Describe each process that was never restarted, and has grown too much in the second hour."""
    found = []
    for name, samples in read(path).items():
        growth_mib = second_hour_growth(samples) or 0
        if not _restart_count(samples) and growth_mib > SECOND_HOUR_MIB_MAX:
            found.append(f"{name} has grown by {growth_mib:.1f} MiB in the second hour")
    return found


def _restart_count(samples):
    return len({each.pid for each in samples}) - 1


def _period_mib(samples, end_seconds):
    values = sorted(each.mib for each in samples if end_seconds - _PERIOD_SECONDS < each.seconds <= end_seconds)
    return values[len(values) // 10] if values else None


if __name__ == "__main__":
    for argument in sys.argv[1:]:
        print(argument, *figures(Path(argument)), sep="\n")
