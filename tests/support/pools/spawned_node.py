"""`SpawnedNode` runs a node as a process. Most tests need only the fixture `spawn_pool`, which uses it.

Its subclasses add settings and commands, such as those of an earlier release or of a machine on a test LAN.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Self

from command_line import cli_fork
from waits import LIMIT_SECONDS, free_port, unwatch_process, wait_for, watch_process

from ralnode.api import RalnodeError
from ralnode.cli.client import NodeClient

SOURCE = (sys.executable, "-m", "ralnode")
FROZEN = (str(Path(os.environ["RALNODE_FROZEN"]).absolute()),) if os.environ.get("RALNODE_FROZEN") else None
CURRENT = FROZEN or SOURCE
"""The executable if one was built, else this checkout."""
LOOPBACK = ("--listen", "127.0.0.1", "--port", "0", "--gossip-port", "0", "--page-port", "0")
"""The options of `ralnode run` that keep a node on loopback, on ports that the kernel chooses."""

_USER_SETTINGS = ("RALNODE_", "XNODE_", "XDG_", "JOURNAL_", "STATE_DIRECTORY")
_CRASH_SIGNALS = (signal.SIGABRT, signal.SIGSEGV, signal.SIGBUS)


@dataclass(frozen=True)
class Ports:
    """Free ports for a node whose addresses must be known before it starts, or must outlast a restart."""

    transport: int = field(default_factory=free_port)
    gossip: int = field(default_factory=free_port)
    page: int = field(default_factory=free_port)


def clean_environment(home: Path) -> dict[str, str]:
    """Return this process's environment with another home, and without the settings of the user who runs the tests."""
    return {key: value for key, value in os.environ.items() if not key.startswith(_USER_SETTINGS)} | {"HOME": str(home)}


class SpawnedNode:
    """A node that runs as `program *arguments`, and may be started again after it has ended.

    `folder` is its home and working directory, and holds its log and control socket, so its path must be short.
    `env` is added to its environment. If the node ends with an error, every `wait_for` and `until` fails. A test that
    expects such an end calls the node's `wait` first.
    """

    may_die = False
    """Whether injected faults may end the node. If so, waits go on after its death."""

    def __init__(
        self, program: Sequence[str], folder: Path, *arguments: str | Path, env: Mapping[str, str] | None = None
    ) -> None:
        self.program, self.arguments, self.env = program, arguments, dict(env or {})
        self.name, self.folder = folder.name, folder
        self.socket, self.log, self.config = folder / "s", folder / "log", folder / "ralnode.toml"
        self.client = NodeClient([self.socket])
        self.process: Any = None
        """The `Popen` of the latest start, or an object that acts as one."""
        self._log_start = 0

    def configure(self, text: str) -> None:
        """Write the node's configuration file. Only its owner may read it, because it may hold a join code."""
        self.folder.mkdir(parents=True, exist_ok=True)
        self.config.touch(0o600)
        self.config.write_text(text, encoding="utf-8")
        self.env["RALNODE_CONFIG"] = str(self.config)

    def environment(self) -> dict[str, str]:
        return {**clean_environment(self.folder), "RALNODE_SOCKET": str(self.socket), **self.env}

    def invocation(self, *arguments: str | Path) -> dict[str, Any]:
        """Return the keywords for `subprocess` that run the program with these arguments on this node's machine."""
        return {"args": [*self.program, *arguments], "cwd": self.folder, "env": self.environment()}

    def launch(self, **popen_options: Any) -> Self:
        """Start the process without waiting for it. Its output goes to the log, unless `popen_options` redirect it."""
        unwatch_process(self.process)
        with self.log.open("ab") as log:
            self._log_start = log.tell()
            self.process = self._spawn(**{"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log, **popen_options})
        if not self.may_die:
            watch_process(self.process, lambda: f"{self.name}\n{self.new_log()}")
        return self

    def _spawn(self, **popen_options: Any) -> Any:
        return cli_fork.popen(**self.invocation(*self.arguments), **popen_options)

    def start(self) -> Self:
        """Start the process, and wait until the node is ready."""
        self.launch().wait_for(self.is_ready, what="the node to start")
        return self

    def is_ready(self) -> bool:
        try:
            return bool(self.ask("capacity"))
        except RalnodeError:
            return False

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def ask(self, command: str, **params: Any) -> Any:
        """Send a command to the control socket, which is much cheaper than running the command line."""
        return self.client.command(command, params)

    def wait_for(
        self,
        condition: Callable[[], Any],
        seconds: float = LIMIT_SECONDS,
        what: str = "",
        *,
        pause_seconds: float = 0.05,
    ) -> Any:
        """Wait as `waits.wait_for` does, but fail as soon as the node has ended. A failure shows the node's log."""

        def check() -> Any:
            found = condition()
            assert found or self.is_running, f"{self.name} has ended:\n{self.read_log()}"
            return found

        return wait_for(check, seconds, what, explain=self.read_log, tolerated=(), pause_seconds=pause_seconds)

    def terminate(self) -> None:
        """Send SIGTERM, unless the node has ended."""
        if self.is_running:
            self.process.send_signal(signal.SIGTERM)

    def wait(self) -> int:
        """Wait for the node to end, and return its exit code. A crash fails the test and shows the node's log."""
        unwatch_process(self.process)
        try:
            code: int = self.process.wait(LIMIT_SECONDS)
        finally:
            self.kill()
        assert -code not in _CRASH_SIGNALS, f"the node crashed with {signal.Signals(-code).name}:\n{self.read_log()}"
        return code

    def end(self) -> int:
        """Stop the node with SIGTERM, and return its exit code."""
        self.terminate()
        return self.wait()

    def kill(self) -> None:
        """End the node without warning, as a power cut would."""
        unwatch_process(self.process)
        if self.is_running:
            self.process.send_signal(signal.SIGKILL)
            self.process.wait()

    def read_log(self) -> str:
        return self.log.read_text(errors="replace") if self.log.exists() else ""

    def new_log(self) -> str:
        """Return what the node has logged since its last start."""
        if not self.log.exists():
            return ""
        return self.log.read_bytes()[self._log_start :].decode(errors="replace")

    def log_tail(self, line_count: int = 8) -> str:
        """Return the last lines of the log, each with the node's name."""
        return "\n".join(f"  {self.name}: {line}" for line in self.read_log().splitlines()[-line_count:])


def mark_as_founder(data_dir: Path) -> None:
    """Let a new node count as its pool's founder, although the test has made the secret for it."""
    if not (data_dir / "node.json").exists():
        data_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
        (data_dir / "node.json").write_text('{"standing": "founder"}')


def end_all(nodes: Iterable[SpawnedNode]) -> None:
    """Stop all nodes that are running, at the same time. None is left running, even if one crashes or hangs."""
    started = [node for node in nodes if node.process is not None]
    try:
        for node in started:
            node.terminate()
        for node in started:
            node.wait()
    finally:
        for node in started:
            node.kill()
