"""The command line as users have it: a process of the executable that RALNODE_FROZEN names, else of this checkout."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, ClassVar

import cli_fork
import pytest

from ralnode.api import RalnodeError
from ralnode.cli.client import NodeClient

SECONDS_MAX = 120
OURS = ("RALNODE_", "XNODE_", "XDG_", "JOURNAL_")


@dataclass
class Result:
    """How a command ended."""

    code: int
    out: str
    err: str

    @property
    def json(self) -> Any:
        return json.loads(self.out)


@dataclass
class Cli:
    """Runs `ralnode …` in a folder of its own, with nothing of the user's configuration."""

    program: list[str]
    home: Path
    socket: Path | None = None
    env: dict[str, str] = field(default_factory=dict)
    may_fork: ClassVar[bool] = False
    """Whether a call may use `cli_fork` in place of the program. tests/conftest.py sets this for each test."""

    def environment(self) -> dict[str, str]:
        base = {key: value for key, value in os.environ.items() if not key.startswith(OURS)}
        if self.socket:
            base["RALNODE_SOCKET"] = str(self.socket)
        # No colours, and lines that do not depend on the terminal of whoever runs the tests.
        return {**base, "HOME": str(self.home), "COLUMNS": "100", "TERM": "dumb", "NO_COLOR": "1", **self.env}

    def start(self, *arguments: str | Path, **options: Any) -> subprocess.Popen[str]:
        return subprocess.Popen(
            [*self.program, *map(str, arguments)], cwd=self.home, env=self.environment(), text=True,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, **options,
        )  # fmt: skip

    def __call__(self, *arguments: str | Path, stdin: str | None = None) -> Result:
        if self.may_fork and self.program in PROGRAMS.values() and cli_fork.can_run(self.env):
            surroundings = {"cwd": self.home, "env": self.environment(), "stdin": stdin or ""}
            return Result(*cli_fork.run([*map(str, arguments)], **surroundings, timeout_seconds=SECONDS_MAX))
        done = subprocess.run(
            [*self.program, *map(str, arguments)], cwd=self.home, env=self.environment(), text=True, input=stdin or "",
            capture_output=True, timeout=SECONDS_MAX, check=False,
        )  # fmt: skip
        return Result(done.returncode, done.stdout, done.stderr)

    def ok(self, *arguments: str | Path) -> Result:
        """As a call, and it must succeed."""
        result = self(*arguments)
        assert result.code == 0, f"ralnode {' '.join(map(str, arguments))}: {result}"
        return result


CRASH_SIGNALS = (signal.SIGABRT, signal.SIGSEGV, signal.SIGBUS)
SOURCE = [sys.executable, "-m", "ralnode"]
FROZEN = [str(Path(os.environ["RALNODE_FROZEN"]).absolute())] if os.environ.get("RALNODE_FROZEN") else None
PROGRAMS = {"frozen": FROZEN} if FROZEN else {"source": SOURCE}


@pytest.fixture(scope="session", params=list(PROGRAMS))
def program(request: pytest.FixtureRequest) -> list[str]:
    return PROGRAMS[request.param]


@pytest.fixture
def cli(program: list[str], tmp_path: Path) -> Cli:
    return Cli(program, tmp_path)


class CliNode:
    """`ralnode run` with its data in a folder with a short path (unix sockets)."""

    def __init__(self, program: list[str], folder: Path, *options: str, env: dict[str, str] | None = None) -> None:
        self.folder = folder
        self.socket = folder / "s"
        self.log = folder / "log"
        self.cli = Cli(program, folder, self.socket, env or {})
        self._options = options
        self.process: subprocess.Popen[bytes] | None = None

    def start(self) -> CliNode:
        data = () if "--data" in self._options else ("--data", str(self.folder / "data"))
        arguments = [
            "run", *data, "--listen", "127.0.0.1", "--port", "0", "--gossip-port", "0",
            "--page-port", "0", *self._options,
        ]  # fmt: skip
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                [*self.cli.program, *arguments], env=self.cli.environment(), cwd=self.folder, stdout=log, stderr=log
            )
        self.wait_for(self._answers)
        return self

    def wait_for(self, reached: Callable[[], bool], seconds: float = 100) -> None:
        deadline = time.monotonic() + seconds
        while not reached():
            assert self.process and self.process.poll() is None, self.log.read_text()
            assert time.monotonic() < deadline, self.log.read_text()
            time.sleep(0.05)

    def ask(self, command: str) -> Any:
        """A command without the price of a process, for waiting."""
        return NodeClient([self.socket]).command(command)

    def _answers(self) -> bool:
        try:
            return bool(self.ask("capacity"))
        except RalnodeError:
            return False

    def terminate(self) -> None:
        """SIGTERM, or nothing if it has ended."""
        assert self.process is not None
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGTERM)

    def end(self) -> int:
        """Returns the exit code."""
        self.terminate()
        return self.wait()

    def wait(self) -> int:
        """Wait for the node to end, and return its exit code. A crash fails the test and shows the node's log."""
        assert self.process is not None
        try:
            code = self.process.wait(60)
        finally:
            self.process.kill()
        assert -code not in CRASH_SIGNALS, (
            f"the node crashed with {signal.Signals(-code).name}:\n{self.log.read_text()}"
        )
        return code


@pytest.fixture(scope="module")
def new_node(program: list[str]) -> Iterator[Callable[..., CliNode]]:
    """Makes nodes; they end with the tests of the file, since even idle ones slow down all that follow."""
    made: list[CliNode] = []
    with tempfile.TemporaryDirectory(prefix="ral-", dir="/tmp") as folder:

        def make(*options: str, env: dict[str, str] | None = None) -> CliNode:
            place = Path(folder) / str(len(made))
            place.mkdir()
            made.append(CliNode(program, place, *options, env=env))
            return made[-1].start()

        yield make
        for node in made:
            node.terminate()
        for node in made:
            node.wait()


@pytest.fixture(scope="module")
def node(new_node: Callable[..., CliNode]) -> CliNode:
    """One for all tests of a file that do not get in each other's way."""
    return new_node("--name", "attic", "--capacity", "900MB")
