"""Measures writes through a full machine, which must pass them on to its peers. Every machine is a real process.

Files of 18 MiB are added a second apart through a machine of 100 MB, beside two machines of 400 MB. With `--freeze`
there is a third large machine, which hangs after a third of the files. The times include the start of each command.
"""

from __future__ import annotations

import os
import re
import signal
import statistics
import sys
import time
from functools import partial
from pathlib import Path

from pairs import Figure, options, report, seconds, sized

sys.path.append(str(Path(__file__).parents[1] / "support"))
from pools.spawned_pool import Machine, Pool

FILE_BYTES = 18 * 2**20
PAUSE_SECONDS = 1.0
SLOWEST_SECONDS_MAX = 5.0


def start(pool: Pool, name: str, capacity: str) -> Machine:
    machine: Machine = pool.machine(name)
    machine.variables["RALNODE_CAPACITY"] = capacity
    machine.configure(re.sub(r"repair_grace.*\n", "", machine.config.read_text()))  # the tests shorten the defaults
    machine.start()
    return machine


def measure(pool: Pool, file_count: int, *, freezes: bool) -> list[float]:
    """Return the seconds that each file took."""
    small = start(pool, "small", "100 MB")
    start(pool, "attic", "400 MB")
    start(pool, "cellar", "400 MB")
    garage = start(pool, "garage", "400 MB") if freezes else None
    pool.wait_until_connected()
    durations = []
    for number in range(file_count):
        if garage and number == (file_count + 1) // 3:
            garage.process.send_signal(signal.SIGSTOP)
        film = small.folder / f"film {number}"
        film.write_bytes(os.urandom(FILE_BYTES))
        durations.append(seconds(partial(small.run, "add", film)))
        film.unlink()
        time.sleep(PAUSE_SECONDS)
    return durations


def main() -> int:
    parser = options(__doc__)
    parser.add_argument("--freeze", action="store_true", help="add a fourth machine, and let it hang")
    arguments = parser.parse_args()
    with Pool() as pool:
        durations = measure(pool, sized(20, 2), freezes=arguments.freeze)
    bar = None if arguments.freeze else SLOWEST_SECONDS_MAX  # the pool needs longer than that to notice a hang
    each_file = " ".join(f"{each:.1f}" for each in durations)
    slowest = Figure("the slowest file", max(durations), "s", bar, at_least=False, detail=each_file)
    median = Figure("the median file", statistics.median(durations), "s", None, at_least=False)
    return report([slowest, median])


if __name__ == "__main__":
    raise SystemExit(main())
