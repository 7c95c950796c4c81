"""Runs `ralnode` with a stopwatch around each step that an add takes in a thread. `spent` asks such a process for the sums."""

from __future__ import annotations

import json
import os
import signal
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from ralnode.cli.main import entry
from ralnode.localfs import hashing
from ralnode_storage_sqlite.committer import Committer
from ralnode_storage_sqlite.segments import SegmentWriter

SCRIPT = __file__
VARIABLE = "TIMED_NODE_SUMS"
"""Names the file that gets the sums."""
STEPS: dict[str, tuple[Any, str]] = {
    "reading": (hashing.Hasher, "run"),
    "hashing": (hashing, "make_leaves"),
    "writing": (SegmentWriter, "write"),
    "fsync": (SegmentWriter, "sync"),
    "index": (Committer, "_make_durable"),
}
INNER = {"reading": "hashing", "index": "fsync"}
"""Steps that are taken inside another one, and do not count for it."""


def spent(pid: int, file: Path) -> dict[str, list[float]]:
    """Return the seconds on the clock and of CPU that each step has taken since the last call."""
    file.unlink(missing_ok=True)
    os.kill(pid, signal.SIGUSR2)
    while not file.exists():
        time.sleep(0.01)
    sums: dict[str, list[float]] = json.loads(file.read_text())
    for outer, inner in INNER.items():
        sums[outer] = [whole - part for whole, part in zip(sums[outer], sums[inner], strict=True)]
    return sums


def _timed(work: Callable[..., Any], calls: list[tuple[float, float]]) -> Callable[..., Any]:
    def call(*arguments: Any) -> Any:
        began, used = time.perf_counter(), time.thread_time()
        try:
            return work(*arguments)
        finally:
            calls.append((time.perf_counter() - began, time.thread_time() - used))

    return call


def _run() -> None:
    calls: dict[str, list[tuple[float, float]]] = {step: [] for step in STEPS}
    for step, (owner, name) in STEPS.items():
        setattr(owner, name, _timed(getattr(owner, name), calls[step]))

    def tell(*_: object) -> None:
        file = Path(os.environ[VARIABLE])
        sums = {step: [sum(call[at] for call in made) for at in (0, 1)] for step, made in calls.items()}
        for made in calls.values():
            made.clear()
        file.with_suffix(".new").write_text(json.dumps(sums))
        file.with_suffix(".new").rename(file)

    signal.signal(signal.SIGUSR2, tell)
    entry()


if __name__ == "__main__":
    _run()
