"""The error sweep: in a fixed workload on a real node, each file operation in turn fails or hangs.

The workload is first traced without a fault. Each call in the trace then gives cases with names like
`large/sync:names.db-wal:1/EIO/once`: the step, the call with its file and its number within the step, the error, and
what fails from then on (nothing more, that `file`, or the whole `disk`). `sweep_case` runs and judges them.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
import time
import zlib
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from queue import SimpleQueue
from random import Random
from typing import NamedTuple

from chaos import shim

STEPS = (
    *("start", "key", "small", "put", "large", "capacity", "read", "move", "delete", "touch"),
    *("stop", "restart", "reread"),
)
_GROWS, _SYNCS, _BY_PATH, _OPENS = 4, 8, 16, 32
"""As in shim_disk.c."""


class Case(NamedTuple):
    step: str
    call: str
    file: str
    number: int
    error: str
    scope: str

    def __str__(self):
        return f"{self.step}/{self.call}:{self.file}:{self.number}/{self.error}/{self.scope}"

    @classmethod
    def parse(cls, name):
        step, call, file, number, error, scope = re.fullmatch(r"(\w+)/(\w+):(.+):(\d+)/(\w+)/(\w+)", name).groups()
        return cls(step, call, file, int(number), error, scope)


def all_cases(trace):
    """Return, for each call of a trace, its cases: every error that such a call can have, in every scope."""
    counts, calls = Counter(), []
    for step, lines in trace.items():
        for call, file, does in map(str.split, lines):
            counts[step, call, file] += 1
            place = step, call, file, counts[step, call, file]
            calls.append([Case(*place, error, scope) for error, scope in _faults(int(does))])
    return calls


def one_for_each_call(calls, seed):
    """Choose one case for each call. The calls of one kind on one file take the errors and scopes in turn.

    A sync also gets EIO twice, to tempt the same process and the next one into trusting a second try.
    """
    dice, unused, chosen = Random(seed), defaultdict(list), []
    for cases in calls:
        faults = unused[cases[0].call, cases[0].file, len(cases)]
        faults += [] if faults else dice.sample(range(len(cases)), len(cases))
        lost_writes = (each for each in cases if (each.call, each.error) == ("sync", "EIO") and each.scope != "file")
        chosen += dict.fromkeys([cases[faults.pop()], *lost_writes])
    return chosen


def share_of(case, share_count):
    """Return the share of the sweep that runs this case, counted from 1.

    Each share makes its own trace, and traces differ a little. So the call's name decides, and not its position or error.
    """
    call = f"{case.step}/{case.call}:{case.file}:{case.number}"
    return zlib.crc32(call.encode()) % share_count + 1


def _faults(does):
    needs = {"EMFILE": _OPENS, "EACCES": _BY_PATH, "ENOSPC": _GROWS | _SYNCS}
    errors = ["EIO", "ENOMEM", *(error for error, flags in needs.items() if does & flags)]
    return [(error, scope) for scope in ("once", "file", "disk") for error in errors] + [
        ("hang", "file"),
        ("hang", "disk"),
    ]


@dataclass
class Tally:
    struck: Counter = field(default_factory=Counter)
    """By error."""
    missed_count: int = 0
    """Cases whose call did not come in their own run: what runs in the background differs a little each time."""
    complaints: dict = field(default_factory=dict)
    logs: dict = field(default_factory=dict)
    seconds: float = 0.0

    def __str__(self):
        errors = ", ".join(f"{count} {error}" for error, count in sorted(self.struck.items()))
        lines = [f"{name}: {complaint}" for name, complaint in sorted(self.complaints.items())]
        summary = (
            f"{self.struck.total()} faults in {self.seconds:.0f} s ({errors}); {self.missed_count} calls did not come"
        )
        return "\n".join([*lines, f"{summary}; {len(self.complaints)} complaints"])


class Sweep(ExitStack):
    """Several processes that run cases side by side. A case mostly waits, so there should be more of them than cores."""

    def __init__(self, worker_count):
        super().__init__()
        top = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="ral-sweep-", dir="/tmp")))  # for unix sockets
        library, self._idle, self._count = shim.build(top), SimpleQueue(), worker_count
        for number in range(worker_count):
            self._idle.put(self.enter_context(_worker(top / str(number), library)))

    def trace(self):
        return self._ask("trace")

    def run(self, cases, on_complaint=lambda _line: None):
        tally, began = Tally(), time.monotonic()
        threads = ThreadPoolExecutor(self._count)
        self.callback(threads.shutdown, wait=False, cancel_futures=True)
        for case, answer in zip(cases, threads.map(self._ask, cases), strict=True):
            tally.struck[case.error] += answer["has_struck"]
            tally.missed_count += not answer["has_struck"]
            if answer["complaint"]:
                tally.complaints[str(case)], tally.logs[str(case)] = answer["complaint"], answer["log"]
                on_complaint(f"{case}: {answer['complaint']}")
        tally.seconds = time.monotonic() - began
        return tally

    def _ask(self, line):
        worker = self._idle.get()
        try:
            print(line, file=worker.stdin, flush=True)
            return json.loads(worker.stdout.readline())
        finally:
            self._idle.put(worker)


@contextmanager
def _worker(folder, library):
    folder.mkdir()
    environment = {name: value for name, value in os.environ.items() if name in ("PATH", "SWEEP_PATIENCE_SECONDS")}
    environment |= shim.Shim(folder / "shim").environment(library, folder / "data")
    environment |= {"CHAOS_TRACE": str(folder / "trace"), "CHAOS_JOURNAL": str(folder / "journal")}
    environment |= {"PYTHONPATH": str(Path(__file__).parents[1]), "OPENBLAS_NUM_THREADS": "1"}
    command = [sys.executable, "-m", "chaos.sweep_case", folder]
    with subprocess.Popen(
        command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        try:
            yield process
        finally:
            process.terminate()
