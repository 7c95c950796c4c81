"""Runs restic for run.py and restore/. restic takes its repository and secrets from the environment, and its errors go to our
stderr without those secrets.

Nothing here forgets or prunes a snapshot, so no run can destroy older backups.
"""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from time import monotonic, sleep
from typing import Any, Final

import typer

from ralnode.api import LocalError, UnavailableError
from ralnode.api.files import atomic_write
from ralnode.cli import system
from ralnode.cli.text import clean_lines
from ralnode.util.pauses import doubling_pauses
from ralnode_offsite.variables import hide_secrets, is_local_path

_UNREAD_FILES: Final = 3
"""restic's exit code when the snapshot lacks files."""
_PATHS: Final = ("RESTIC_REPOSITORY_FILE", "RESTIC_PASSWORD_FILE", "RESTIC_CACHE_DIR", "RESTIC_CACERT")
_LOCKED: Final = "another program has locked the repository"
_REASONS: Final = {
    b"wrong password": "the password does not open the repository",
    b"no space left on device": "the disk of the repository, or of restic's cache, is full",
    b"read-only file system": "the disk of the repository is read-only here",
    b"repository is already locked": _LOCKED,
    b"permission denied (publickey": "the SSH server refused the key",
    b"permission denied": "restic has no permission for the repository or its password file; the service needs them owned by root",
    b"unable to open config file": "the repository cannot be found or reached",
}
"""Phrases in restic's errors, and the reason that the status shows for each. restic's own text may contain an address
with a secret.
"""
LOCK_WAIT_SECONDS: Final = 6 * 3600.0
"""The longest wait to tag a finished snapshot. Tagging needs an exclusive lock, and another backup may hold the
repository for hours.
"""


class _LockedError(LocalError):
    """Another program has locked the repository, so a later attempt may succeed."""


_LOCK_PAUSE_SECONDS_MAX: Final = 300.0
RETRYING: Final = "returned error, retrying after"
"""The words with which restic reports a failed request. Since 0.17, it retries even a wrong key for 15 minutes."""
_FAILED_REQUESTS_MAX: Final = 3
"""The number of failed requests that end a trial. They take about four seconds."""
_STDERR_DRAIN_SECONDS: Final = 5.0
"""The longest wait for the end of restic's stderr. A program that restic started, such as ssh, may keep it open for
ever.
"""


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The id and statistics of a restic snapshot."""

    id: str
    file_count: int
    size_bytes: int
    read_count: int
    """The number of new or changed files."""
    added_bytes: int
    remark: str = ""
    """A sentence on the changes of absent machines that the snapshot may lack, although it counts."""


def check_installed() -> None:
    """Raise UnavailableError if this machine has no restic."""
    if not shutil.which("restic"):
        raise UnavailableError("this needs restic. On Debian and Ubuntu: sudo apt install restic fuse3")


def environment() -> dict[str, str]:
    """Return the environment for every restic that ralnode starts.

    RESTIC_HOST limits recent versions of restic to that host's snapshots. It would hide ours, whose host is `ralnode`.
    """
    environ = system.environment()
    environ.pop("RESTIC_HOST", None)
    return environ


def check_reachable() -> None:
    """Raise LocalError if the repository cannot be opened now."""
    _run("cat", "config", "--no-lock")


def run_trial(arguments: Sequence[str]) -> bool:
    """Run restic, end it at its first few retries, and tell whether it has succeeded."""
    failed_count = 0

    def count_failure(line: bytes) -> None:
        nonlocal failed_count
        failed_count += RETRYING.encode() in line
        if failed_count == _FAILED_REQUESTS_MAX:
            process.kill()  # after a gentler signal, its last words would hide the cause

    command = ["restic", *arguments]
    with relay_stderr([], count_failure) as stderr:
        process = subprocess.Popen(command, env=environment(), stdin=subprocess.DEVNULL, stderr=stderr)
        return process.wait() == 0


def query(*arguments: str) -> Iterator[dict[str, Any]]:
    """Yield the JSON objects of a command that only reads, and so needs no lock. Raises LocalError at the end."""
    return _stream(*arguments, "--no-lock")


def prepare() -> None:
    """Open the repository, and remove stale locks, as a power cut leaves them. Raises RalnodeError."""
    check_installed()
    _run("unlock")


def back_up(folder: Path, extra_files: Mapping[str, bytes], *, read_all: bool, tags: Sequence[str] = ()) -> Snapshot:
    """Make a snapshot with `tags` and `incomplete`. Raises LocalError, also when a file could not be read.

    `extra_files` are put at the top of the snapshot, and are not counted. They are written beside `folder` meanwhile.
    """
    # restic skips unchanged files if host and paths are those of an earlier snapshot. Every new version has a new ctime.
    flags = ["--host=ralnode", "--tag=incomplete", *(f"--tag={tag}" for tag in tags), *["--force"] * read_all]
    with _written(folder.parent, extra_files):
        printed = _run("backup", *flags, *(f"../{name}" for name in extra_files), ".", cwd=folder)
    summaries = [each for each in printed if each.get("message_type") == "summary"]
    if not summaries or not summaries[0].get("snapshot_id"):
        raise LocalError("restic made no snapshot")
    found = summaries[0]
    return Snapshot(
        found["snapshot_id"],
        found["total_files_processed"] - len(extra_files),
        found["total_bytes_processed"] - sum(map(len, extra_files.values())),
        found["files_new"] + found["files_changed"] - len(extra_files),
        found["data_added"],
    )


@contextmanager
def _written(folder: Path, files: Mapping[str, bytes]) -> Iterator[None]:
    """Keep files in a folder for the duration of the `with` block. Raises LocalError."""
    try:
        for name, content in files.items():
            atomic_write(folder / name, content)
    except OSError as error:
        raise LocalError(f"cannot write into {folder}: {error.strerror}") from None
    try:
        yield
    finally:
        for name in files:
            (folder / name).unlink(missing_ok=True)


def mark_complete(snapshot: Snapshot) -> str:
    """Tag a snapshot as `complete`, and return the new id that tagging gives it. Raises LocalError."""
    _run_when_unlocked("tag", "--add=complete", "--remove=incomplete", snapshot.id)
    for each in _run_when_unlocked("snapshots", "--tag=complete"):  # `tag` succeeds even if it could not write
        if each.get("original", "").startswith(snapshot.id):
            return str(each["short_id"])
    raise LocalError("restic could not tag the snapshot as complete")


def _run_when_unlocked(*arguments: str) -> list[dict[str, Any]]:
    """Call `_run`, and repeat that while another program holds a lock. restic's own --retry-lock needs version 0.16."""
    deadline = monotonic() + LOCK_WAIT_SECONDS
    pauses = doubling_pauses(2.0, _LOCK_PAUSE_SECONDS_MAX)
    while True:
        try:
            return _run(*arguments)
        except _LockedError:
            if monotonic() >= deadline:
                raise
        pause_seconds = next(pauses)
        typer.echo(f"{_LOCKED}; trying again in {pause_seconds:.0f} s", err=True)
        sleep(pause_seconds)
        _run("unlock")  # removes only the locks of programs that have died


def _run(*arguments: str, cwd: Path | None = None) -> list[dict[str, Any]]:
    return list(_stream(*arguments, cwd=cwd))


def _stream(*arguments: str, cwd: Path | None = None) -> Iterator[dict[str, Any]]:
    """Yield the JSON objects that restic prints, without those on progress. Raises LocalError if it failed."""
    environ = environment()
    is_local = is_local_path(environ.get("RESTIC_REPOSITORY", ""))
    for name in (*_PATHS, *["RESTIC_REPOSITORY"] * is_local):  # `cwd` would change what they mean
        if environ.get(name):
            environ[name] = str(Path(environ[name]).absolute())
    command = ["restic", *arguments, "--json", "--quiet"]
    reasons: list[str] = []
    with (
        relay_stderr(reasons) as stderr,
        subprocess.Popen(
            command, cwd=cwd, env=environ, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=stderr
        ) as process,
    ):
        assert process.stdout is not None
        try:
            for line in process.stdout:
                yield from (each for each in _parse_objects(line) if each.get("message_type") != "status")
        except BaseException:
            process.send_signal(signal.SIGINT)  # it then removes its lock
            process.communicate()
            raise
    if process.returncode == _UNREAD_FILES:
        raise LocalError("some files could not be read, or went while they were copied")
    if process.returncode and _LOCKED in reasons:
        raise _LockedError(_LOCKED)
    if process.returncode:
        raise LocalError(reasons[0] if reasons else f"restic {arguments[0]} ended with code {process.returncode}")


@contextmanager
def relay_stderr(reasons: list[str], on_line: Callable[[bytes], None] = lambda _: None) -> Iterator[int]:
    """Yield a descriptor that leads to our stderr, and keep the last known reason that passes through it."""
    source, sink = os.pipe()

    def pass_on() -> None:
        with os.fdopen(source, "rb") as lines:
            for line in lines:
                reasons[:] = [reason for phrase, reason in _REASONS.items() if phrase in line.lower()][:1] or reasons
                with suppress(OSError):
                    os.write(sys.stderr.fileno(), _without_secrets(_as_text(line)))
                on_line(line)

    thread = threading.Thread(target=pass_on, name="restic's errors", daemon=True)
    thread.start()
    try:
        yield sink
    finally:
        os.close(sink)
        thread.join(_STDERR_DRAIN_SECONDS)


def _without_secrets(line: bytes) -> bytes:
    return os.fsencode(hide_secrets(os.fsdecode(line)))


def _as_text(line: bytes) -> bytes:
    """Return a line of restic's errors for people. restic 0.18 prints its last error as JSON."""
    match _parse_objects(line):
        case [{"message_type": "exit_error", "message": str(message)}]:
            return f"{clean_lines(message)}\n".encode(errors="replace")
    return line


def _parse_objects(line: bytes) -> list[dict[str, Any]]:
    """Return the JSON objects in one line of restic's output. A line that is not JSON has none."""
    try:
        value = json.loads(line)
    except ValueError:
        return []
    return [each for each in (value if isinstance(value, list) else [value]) if isinstance(each, dict)]
