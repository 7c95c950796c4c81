"""The command line as users have it: a process of the executable that RALNODE_FROZEN names, else of this checkout."""

from __future__ import annotations

import json
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
from pools.spawned_node import FROZEN, LOOPBACK, SOURCE, SpawnedNode, clean_environment, end_all
from waits import LIMIT_SECONDS

from command_line import cli_fork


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

    def environment(self) -> dict[str, str]:
        base = clean_environment(self.home)
        if self.socket:
            base["RALNODE_SOCKET"] = str(self.socket)
        # No colours, and lines that do not depend on the terminal of whoever runs the tests.
        return {**base, "COLUMNS": "100", "TERM": "dumb", "NO_COLOR": "1", **self.env}

    def start(self, *arguments: str | Path, **options: Any) -> subprocess.Popen[str]:
        return cli_fork.popen(
            [*self.program, *map(str, arguments)], cwd=self.home, env=self.environment(), text=True,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, **options,
        )  # fmt: skip

    def __call__(self, *arguments: str | Path, stdin: str | None = None) -> Result:
        done = cli_fork.run(
            [*self.program, *map(str, arguments)], cwd=self.home, env=self.environment(), text=True, input=stdin or "",
            capture_output=True, timeout=LIMIT_SECONDS, check=False,
        )  # fmt: skip
        return Result(done.returncode, done.stdout, done.stderr)

    def ok(self, *arguments: str | Path) -> Result:
        """As a call, and it must succeed."""
        result = self(*arguments)
        assert result.code == 0, f"ralnode {' '.join(map(str, arguments))}: {result}"
        return result


PROGRAMS = {"frozen": [*FROZEN]} if FROZEN else {"source": [*SOURCE]}


@pytest.fixture(scope="session", params=list(PROGRAMS))
def program(request: pytest.FixtureRequest) -> list[str]:
    return PROGRAMS[request.param]


@pytest.fixture
def cli(program: list[str], tmp_path: Path) -> Cli:
    return Cli(program, tmp_path)


class CliNode(SpawnedNode):
    """`ralnode run` on loopback with these `options`, and `cli`, the command line of its machine."""

    def __init__(self, program: Sequence[str], folder: Path, *options: str, env: dict[str, str] | None = None) -> None:
        super().__init__(program, folder)
        self.cli = Cli([*program], folder, self.socket, env or {})
        self.set_options(*options)

    def set_options(self, *options: str) -> None:
        """Replace the options for the next start."""
        data = () if "--data" in options else ("--data", self.folder / "data")
        self.arguments = ("run", *data, *LOOPBACK, *options)

    def environment(self) -> dict[str, str]:
        return self.cli.environment() | self.env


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
        end_all(made)


@pytest.fixture(scope="module")
def node(new_node: Callable[..., CliNode]) -> CliNode:
    """One for all tests of a file that do not get in each other's way."""
    return new_node("--name", "attic", "--capacity", "900MB")
