"""Helpers for tests that start servers: wait for a condition or a settled pool, and choose a port that is free.

Synchronous tests call `wait_for` and asynchronous tests await `until`. A wait ends as soon as its condition holds,
or with the error of a watched task or process that has died.
"""

import asyncio
import inspect
import os
import random
import signal
import socket
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress
from pathlib import Path
from typing import Any

from ralnode.api import RalnodeError

LIMIT_SECONDS = 240
"""The limit of every wait for success, including time-outs of sockets, threads and processes. It only turns a hang into
a failure, so it is long enough for a very busy machine. On two slow cores, four nodes can take two minutes to start
while the other workers start theirs."""
NEVER_SECONDS = 3600
"""The value for a time-out of the product that must not expire during a test. It outlasts every wait."""

_PORTS = random.Random(os.getuid()).sample(range(12_000, 20_000), 8_000)
"""The ports that `free_port` tries, in an order that all test processes of one user share."""
_WATCHED_TASKS: list[asyncio.Task[Any]] = []
_WATCHED_PROCESSES: dict[Any, Callable[[], str]] = {}
"""Each watched process, with the function that returns its name and its log."""
_ORDINARY_ENDS = (None, 0, -signal.SIGKILL, -signal.SIGTERM)
"""The results of `poll` for a process that runs, has stopped cleanly, or was ended by a test."""


@contextmanager
def watching(task: asyncio.Task[Any]) -> Iterator[None]:
    """Within this context, a wait whose condition does not hold raises the error with which this task has ended."""
    _WATCHED_TASKS.append(task)
    try:
        yield
    finally:
        _WATCHED_TASKS.remove(task)


@asynccontextmanager
async def in_background(work: Coroutine[Any, Any, Any]) -> AsyncIterator[None]:
    """Run a coroutine as a watched task, and cancel it at the end of the context. Its error fails the test."""
    task = asyncio.create_task(work)
    try:
        with watching(task):
            yield
    finally:
        task.cancel()
        await asyncio.wait([task], timeout=LIMIT_SECONDS)
    if not task.cancelled():
        task.result()


def watch_process(process: Any, describe: Callable[[], str]) -> None:
    """Make every unfinished wait fail once this `Popen` has ended with an error. SIGKILL and SIGTERM are no errors.

    `describe` returns the process's name and log. The watch lasts until `unwatch_process`. After each test file,
    tests/conftest.py also drops the watches of processes that have ended.
    """
    _WATCHED_PROCESSES[process] = describe


def unwatch_process(process: Any) -> None:
    _WATCHED_PROCESSES.pop(process, None)


def unwatch_ended_processes() -> None:
    for process in list(_WATCHED_PROCESSES):
        if process.poll() is not None:
            unwatch_process(process)


def _describe_dead_process() -> str:
    """Describe a watched process that has ended with an error, or return an empty string if there is none."""
    for process, describe in list(_WATCHED_PROCESSES.items()):
        code = process.poll()
        if code not in _ORDINARY_ENDS:
            return f"a process has ended with the code {code}: {describe()}"
    return ""


def _raise_error_of_watched_task() -> None:
    for task in _WATCHED_TASKS:
        if task.done() and not task.cancelled():
            task.result()


def wait_for(
    condition: Callable[[], Any],
    seconds: float = LIMIT_SECONDS,
    what: str = "",
    *,
    explain: Callable[[], str] = str,
    tolerated: tuple[type[Exception], ...] = (RalnodeError,),
    pause_seconds: float = 0.1,
) -> Any:
    """Call `condition` every `pause_seconds` and return its first true result.

    An exception listed in `tolerated` counts as a false result; the default covers a node that does not answer yet.
    After `seconds`, raise an AssertionError that names `what` was awaited and adds the text that `explain` returns.
    """
    deadline = time.monotonic() + seconds
    while True:
        death = _describe_dead_process()  # This comes first, because the condition may be that very death.
        with suppress(*tolerated):
            if found := condition():
                return found
        assert not death, death
        _raise_error_of_watched_task()
        if time.monotonic() >= deadline:
            awaited = f" for {what}" if what else ""
            raise AssertionError(f"waited {seconds:g} s in vain{awaited}. {explain()}")
        time.sleep(pause_seconds)


async def until(
    condition: Callable[[], Any], seconds: float = LIMIT_SECONDS, *, equals: Any = ..., pause_seconds: float = 0.05
) -> Any:
    """Let the event loop run until `condition` has a true result, and return that. Raise TimeoutError after `seconds`.

    If `condition` returns a coroutine, the coroutine's result counts. With `equals`, wait for that result instead.
    """
    found = None
    try:
        async with asyncio.timeout(seconds):
            while True:
                death = _describe_dead_process()
                result = condition()
                found = await result if inspect.iscoroutine(result) else result
                if found if equals is ... else found == equals:
                    return found
                assert not death, death
                _raise_error_of_watched_task()
                await asyncio.sleep(pause_seconds)
    except TimeoutError as error:
        wanted = "a true result" if equals is ... else repr(equals)
        error.add_note(f"waited for {wanted}, but the last result was {found!r}")
        raise


def wait_until_settled(nodes: Sequence[Any], seconds: float = LIMIT_SECONDS, *, entry_count: int | None = None) -> None:
    """Wait until the pool has settled (see `is_settled`). Call it before comparing two readings of a running pool.

    `nodes` are the `SpawnedNode`s of all members that run. A failure shows what each of them says.
    """

    def read_status(node: Any) -> Any:
        with suppress(RalnodeError):
            return node.client.command("status")
        return None

    def explain() -> str:
        return "".join(f"\n{node.name}: {_summarize(read_status(node))}\n{node.log_tail(4)}" for node in nodes)

    def has_settled() -> bool:
        statuses = [read_status(node) for node in nodes]
        return all(statuses) and is_settled(statuses, entry_count)

    wait_for(has_settled, seconds, "the pool to settle", explain=explain)


def is_settled(statuses: Sequence[Mapping[str, Any]], entry_count: int | None = None) -> bool:
    """Tell whether the nodes with these statuses count exactly each other as live, have the same plan, and see every
    file with all its copies. With `entry_count`, each must also list so many top-level names.

    They must also know the same run of each node. Just after a restart, a peer may still judge by the report of the
    previous run, and goes back to "checking" when the new run's first record arrives.
    """
    running = {status["me"] for status in statuses}
    views = set()
    for status in statuses:
        live = {node["id"]: node["started_unix_ms"] for node in _live_nodes(status)}
        has_plan = status["plan_digest"] and status["plan_agreement"]
        has_copies = status["health"] in ("healthy", "full") and entry_count in (None, len(status["entries"]))
        if live.keys() != running or not has_plan or not has_copies:
            return False
        views.add((status["plan_digest"], frozenset(live.items())))
    return len(views) == 1


def live_names(status: Mapping[str, Any]) -> set[str]:
    """Return the names of the nodes that this status counts as live, including the node that answered."""
    return {node["name"] for node in _live_nodes(status)}


def _live_nodes(status: Mapping[str, Any]) -> list[Any]:
    return [node for node in status["nodes"] if node["liveness"] in ("alive", "suspect")]


def _summarize(status: Mapping[str, Any] | None) -> str:
    if status is None:
        return "does not answer"
    live = ", ".join(sorted(live_names(status)))
    return f"{live}; {len(status['entries'])} names; plan {status['plan_digest'][:8]}; {status['sentence']}"


def free_port() -> int:
    """Return a loopback port that is free for TCP and UDP, and that no test process has handed out recently.

    The server that was given an earlier port may not have started yet, so ports are not repeated. They lie below the
    range of the demo plugin's `free_ports`, and below the range that the kernel assigns to outgoing connections, so no
    connection takes the port of a node while that node is down.
    """
    while True:
        address = "127.0.0.1", _next_port()
        with suppress(OSError), socket.create_server(address), socket.socket(type=socket.SOCK_DGRAM) as udp:
            udp.bind(address)
            return address[1]


def _next_port() -> int:
    """Take the next of `_PORTS`. The counter is the length of a shared file, since processes append to it atomically."""
    with Path(f"/tmp/ralnode-test-ports-{os.geteuid()}").open("ab", buffering=0) as counter:
        counter.write(b".")
        return _PORTS[counter.tell() % len(_PORTS)]
