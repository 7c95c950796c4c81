"""The frozen executable as a user has it. Its tests are skipped where it has not been built."""

from __future__ import annotations

import json
import os
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
from pools.spawned_node import LOOPBACK, SpawnedNode, end_all
from waits import LIMIT_SECONDS, wait_for

ROOT = Path(__file__).parents[2]
NO_PLAN_YET = 69
BUILT = ROOT / "dist/ralnode-dir/ralnode"
ONE_FILE = ROOT / "dist/ralnode"


@dataclass
class Frozen:
    """Runs the executable with a home of its own and none of this environment's Python."""

    executable: Path
    home: Path
    options: list[str] = field(default_factory=list)

    def environment(self) -> dict[str, str]:
        return {"HOME": str(self.home), "PATH": "/usr/bin:/bin", "COLUMNS": "120", "NO_COLOR": "1", "LANG": "C.UTF-8"}

    def run(self, *arguments: str | Path) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [self.executable, *self.options, *map(str, arguments)], env=self.environment(), cwd=self.home, text=True,
            stdin=subprocess.DEVNULL, capture_output=True, timeout=LIMIT_SECONDS, check=False,
        )  # fmt: skip

    def ok(self, *arguments: str | Path) -> str:
        done = self.run(*arguments)
        assert done.returncode == 0, f"{arguments}: {done}"
        return done.stdout

    def plan(self) -> Any:
        """The node's first plan comes a second after its first file."""
        wait_for(lambda: self.run("--json", "plan").returncode != NO_PLAN_YET, LIMIT_SECONDS, "the first plan")
        return self.json("plan")

    def json(self, *arguments: str | Path) -> Any:
        return json.loads(self.ok("--json", *arguments))


class FrozenNode(SpawnedNode):
    """`ralnode run` of the executable on loopback, and `cli`, the command line of its machine."""

    def __init__(self, executable: Path, folder: Path, *options: str | Path) -> None:
        super().__init__([str(executable)], folder, "run", "--data", "data", "--capacity", "500MB", *LOOPBACK, *options)
        self.cli = Frozen(executable, folder, ["--socket", str(self.socket)])

    def environment(self) -> dict[str, str]:
        return self.cli.environment() | {"RALNODE_SOCKET": str(self.socket)}


@pytest.fixture(scope="session")
def executable() -> Path:
    named = os.environ.get("RALNODE_FROZEN")
    path = Path(named or BUILT).absolute()
    if not path.exists():
        pytest.skip("no frozen executable: `sh packaging/build onedir` makes one, RALNODE_FROZEN names another")
    if not named and path.stat().st_mtime < newest_source():
        pytest.skip(
            "dist/ralnode-dir is older than the sources: `sh packaging/build onedir`, or RALNODE_FROZEN names it"
        )
    return path


def newest_source() -> float:
    files = [ROOT / "pyproject.toml", *(ROOT / "ralnode").rglob("*.py"), *(ROOT / "plugins").rglob("*.py")]
    return max(file.stat().st_mtime for file in files)


@pytest.fixture(scope="session")
def one_file() -> Path:
    """RALNODE_FROZEN_FILE names another."""
    named = os.environ.get("RALNODE_FROZEN_FILE")
    path = Path(named or ONE_FILE).absolute()
    if not path.exists() or (not named and path.stat().st_mtime < newest_source()):
        pytest.skip("no executable in one file that is newer than the sources: `sh packaging/build onefile` makes one")
    return path


@pytest.fixture(scope="session")
def arm64_dist() -> Path:
    """Return the folder of the emulated build. RALNODE_FROZEN_ARM64 names one that is used whatever its age."""
    named = os.environ.get("RALNODE_FROZEN_ARM64")
    path = Path(named or ROOT / "dist/arm64").resolve() / "ralnode"
    if not named and (not path.exists() or path.stat().st_mtime < newest_source()):
        pytest.skip("no emulated build that is newer than the sources: `sh packaging/build --arch arm64` makes one")
    return path.parent


@pytest.fixture
def frozen(executable: Path, tmp_path: Path) -> Frozen:
    return Frozen(executable, tmp_path)


@pytest.fixture
def run_node(executable: Path) -> Iterator[Callable[..., FrozenNode]]:
    """Starts nodes and waits until they answer; each has ended when the test ends."""
    nodes: list[FrozenNode] = []
    with tempfile.TemporaryDirectory(prefix="ral-", dir="/tmp") as base:

        def start(*options: str | Path) -> FrozenNode:
            folder = Path(base) / str(len(nodes))
            folder.mkdir()
            nodes.append(FrozenNode(executable, folder, *options))
            return nodes[-1].start()

        yield start
        end_all(nodes)
