"""kill -9 at any instant: nothing that was acknowledged is missing or wrong, and the next start needs no help.

And a power cut: what was not synced is gone with it. An ext4 on a loop device (root only) is shut down without flushing.

`RALNODE_CRASH_ROUNDS=1000` and `RALNODE_POWER_ROUNDS=50` for more rounds, `RALNODE_CRASH_SEED` to see one again.
"""

from __future__ import annotations

import contextlib
import os
import random
import select
import shutil
import signal
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from importlib import util
from pathlib import Path
from typing import Any

import pytest
from disks.power_cut import PoweredDisk, powered_disk
from waits import LIMIT_SECONDS

from ralnode.api import Held
from ralnode.testing.storage_model import Model

ROUNDS = int(os.environ.get("RALNODE_CRASH_ROUNDS", "100"))
POWER_ROUNDS = int(os.environ.get("RALNODE_POWER_ROUNDS", "3"))
SEED = int(os.environ.get("RALNODE_CRASH_SEED", "1"))
ROUNDS_PER_STORE = 10
KILL_SECONDS_MAX = 0.15
SCRIPT = Path(__file__).with_name("crash_child.py")

pytestmark = pytest.mark.slow


def load_child() -> Any:
    spec = util.spec_from_file_location("crash_child", SCRIPT)
    assert spec is not None
    assert spec.loader is not None
    module = util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


child = load_child()


@dataclass
class Truth:
    """What the store must hold. Of a change begun and not acknowledged any part may have happened."""

    model: Model = field(default_factory=Model)
    saved: dict[int, int] = field(default_factory=lambda: defaultdict(int))
    begun: dict[int, int] = field(default_factory=lambda: defaultdict(int))
    acknowledged_count: int = 0

    def read(self, line: str) -> None:
        sign, what, *words = line.split()
        numbers = [int(word) for word in words]
        if what == "save":
            (self.saved if sign == "!" else self.begun)[numbers[0]] = numbers[1]
        elif sign == "?":
            self.model.begin(what, numbers)
        else:
            self.model.end(what, numbers)
        self.acknowledged_count += sign == "!"


class Victims:
    """The process that forks the children that we kill."""

    def __init__(self) -> None:
        self.process = subprocess.Popen(
            [sys.executable, str(SCRIPT)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0
        )
        self.rest = b""

    def run_and_kill(
        self, folder: Path, seed: int, seconds: float, since: str = "ready", cut: Callable[[], None] = lambda: None
    ) -> list[str]:
        """Everything the child said until it was killed, `seconds` after its first word `since` (`child`, `ready`)."""
        assert self.process.stdin is not None
        self.process.stdin.write(f"{folder} {seed}\n".encode())
        lines: list[str] = []
        deadline: float | None = None
        is_killed = False
        while "END" not in lines:
            waited = 10.0 if deadline is None or is_killed else max(0.0, deadline - time.monotonic())
            lines += self._read(waited)
            if deadline is None and any(line.startswith(since) for line in lines):
                deadline = time.monotonic() + seconds
            if deadline is not None and not is_killed and time.monotonic() >= deadline:
                cut()
                self._kill(lines)
                is_killed = True
        return [line for line in lines if line[0] in "?!l"]

    @staticmethod
    def _kill(lines: list[str]) -> None:
        pid = int(next(line for line in lines if line.startswith("child")).split()[1])
        with contextlib.suppress(ProcessLookupError):  # it may have died of its failing disk
            os.kill(pid, signal.SIGKILL)

    def _read(self, timeout_seconds: float) -> list[str]:
        assert self.process.stdout is not None
        if not select.select([self.process.stdout], [], [], timeout_seconds)[0]:
            return []
        *lines, self.rest = (self.rest + os.read(self.process.stdout.fileno(), 1 << 16)).split(b"\n")
        return [line.decode() for line in lines]

    def close(self) -> None:
        assert self.process.stdin is not None
        self.process.stdin.close()
        self.process.wait(timeout=LIMIT_SECONDS)
        assert self.process.stdout is not None
        self.process.stdout.close()


@pytest.fixture
def victims() -> Iterator[Victims]:
    these = Victims()
    yield these
    these.close()


async def check(folder: Path, truth: Truth, explain: Callable[[str], str]) -> None:
    """Opens the store as the next start would and compares it with what was acknowledged."""
    lost: list[bytes] = []
    store = child.make_store(folder)
    await store.open(lost.extend)
    try:
        numbers = sorted(truth.model.possible)
        blocks = [child.make_block(number) for number in numbers]
        kinds = await store.held([block.key for block in blocks])
        found = await store.get_many([block.key for block in blocks])
        for number, block, data, kind in zip(numbers, blocks, found, kinds, strict=True):
            assert data == (None if kind is Held.NO else block.data), explain(f"block {number} is {kind} and wrong")
            try:
                truth.model.see(number, kind)
            except AssertionError as error:
                raise AssertionError(explain(str(error))) from None
        truth.model.end("wait a day", numbers)  # as every start does
        for lane, saved in truth.saved.items():
            value = int((await store.load_state(b"lane/%d" % lane)).get(b"lane/%d" % lane, b"0"))
            assert value in (saved, truth.begun[lane]), explain(f"state {lane} is {value}, was {saved}")
        assert not lost, explain("blocks were lost")
        assert store.usage().block_count == len(kinds) - kinds.count(Held.NO), explain("the count is wrong")
    finally:
        await store.close()


@pytest.mark.timeout(600 + 2 * ROUNDS)
async def test_no_acknowledged_change_is_missing_after_kill_9(tmp_path: Path, victims: Victims) -> None:
    acknowledged_count = 0
    truth, folder = Truth(), tmp_path / "0"
    for number in range(5 * ROUNDS):  # a busy machine needs more rounds, because its children do less before the kill
        if number >= ROUNDS and acknowledged_count > ROUNDS:
            break
        if number % ROUNDS_PER_STORE == 0:
            shutil.rmtree(folder, ignore_errors=True)
            acknowledged_count += truth.acknowledged_count
            truth, folder = Truth(), tmp_path / str(number)
        seed = SEED + number
        seconds = random.Random(seed).uniform(0, KILL_SECONDS_MAX)
        truth.saved.clear()
        truth.begun.clear()
        lines = victims.run_and_kill(folder, seed, seconds, "child" if number % 3 else "ready")
        for line in lines:
            assert not line.startswith("lost"), f"round {number}: the child lost blocks (RALNODE_CRASH_SEED={SEED})"
            truth.read(line)
        await check(folder, truth, lambda what, n=number: f"round {n} (RALNODE_CRASH_SEED={SEED}): {what}")
    acknowledged_count += truth.acknowledged_count
    assert acknowledged_count > ROUNDS, "the children were killed before they did anything"


# --- power cut


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[PoweredDisk]:
    with powered_disk(tmp_path) as made:
        yield made


@pytest.mark.timeout(600 + 5 * POWER_ROUNDS)
async def test_no_acknowledged_change_is_missing_after_a_power_cut(disk: PoweredDisk, victims: Victims) -> None:
    truth = Truth()
    for number in range(POWER_ROUNDS):
        seconds = random.Random(SEED + number).uniform(0.05, 0.4)
        truth.saved.clear()
        truth.begun.clear()
        for line in victims.run_and_kill(disk.folder / "store", SEED + number, seconds, cut=disk.cut_power):
            assert not line.startswith("lost"), line
            truth.read(line)
        disk.restore_power()
        await check(disk.folder / "store", truth, lambda what, n=number: f"round {n}: {what}")
    assert truth.acknowledged_count > POWER_ROUNDS
