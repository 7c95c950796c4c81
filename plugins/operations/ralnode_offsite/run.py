"""Performs one `ralnode offsite run`. It mounts the pool read-only, has restic make a snapshot of the mount, checks
with caveats.py and known_snapshots.py that the snapshot is complete, and records the outcome in the pool.
"""

from __future__ import annotations

import fcntl
import os
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

import typer

from ralnode.api import (
    ClusterStatus,
    ConfigError,
    Health,
    LocalError,
    RalnodeError,
    RefusedError,
    UnavailableError,
)
from ralnode.cli import system
from ralnode.cli.advice import as_typed
from ralnode.cli.client import NodeClient
from ralnode.util.phrases import join_words
from ralnode.util.wall_clock import wall_ms
from ralnode_offsite import known_snapshots, restic
from ralnode_offsite.caveats import describe_doubt, is_catching_up, reason_not_to_count, reason_not_to_start
from ralnode_offsite.configuration import HOUSEHOLD_NAME, Household, encode_household
from ralnode_offsite.folder_settings import SCRIPT_NAME, settings_script
from ralnode_offsite.pool_ids import ask_pool_ids
from ralnode_offsite.record import REPORT_SECONDS
from ralnode_offsite.restore.repository import SavedSnapshot, list_snapshots
from ralnode_offsite.variables import SetupFiles, check_variables, load_variables

_MOUNT_VARIABLE: Final = "OFFSITE_MOUNT_IN"
"""Names a private folder for the mount point. Its path must stay the same, or restic reads every file again."""
_CHECKING_SECONDS_MAX: Final = 60.0
"""The longest wait for the health CHECKING to end. A node reports it briefly after a start or a large change."""
_CATCHING_UP_SECONDS_MAX: Final = 3600.0
"""The longest wait for a node to catch up. The node stops waiting after five minutes, unless names are still arriving."""
_MOUNT_SECONDS_MAX: Final = 120.0
"""The longest wait for the mount. `ralnode mount` itself gives up sooner."""
_POLL_SECONDS: Final = 0.2


def copy_pool(
    connect: Callable[[], NodeClient], ralnode: Sequence[str], files: SetupFiles, *, read_all: bool
) -> restic.Snapshot:
    """Copy the pool, and record the outcome in it. Raises RalnodeError.

    `connect` returns a client for the node, whose socket the files may name. `ralnode` starts this program for the
    same node.
    """
    remarks: list[str] = []
    with ExitStack() as stack:
        try:
            remarks = load_variables(files)
            place = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache").absolute() / "ralnode" / "offsite"
            lock = stack.enter_context(_exclusive_lock(place))
        except (ConfigError, LocalError) as error:  # a run that finds another under way is no failure to record
            _record_failure(connect(), [str(error), *remarks])
            raise
        client = connect()
        client.command("offsite", {"action": "begin"})
        try:
            check_variables(files)
            with _reporting_activity(client):
                snapshot, began_unix_ms = _make_snapshot(client, ralnode, place, lock, read_all=read_all)
        except (RalnodeError, KeyboardInterrupt) as error:
            _record_failure(client, [str(error) or "it was stopped", *remarks])
            raise
        client.command("offsite", {"action": "succeed", "began_unix_ms": began_unix_ms})
        return snapshot


def _record_failure(client: NodeClient, sentences: list[str]) -> None:
    with suppress(RalnodeError):  # without a success the copy becomes overdue all the same
        client.command("offsite", {"action": "fail", "failure": ". ".join(sentences)})


@contextmanager
def _reporting_activity(client: NodeClient) -> Iterator[None]:
    """Tell the node regularly that this run is under way, for the duration of the `with` block."""
    has_ended = threading.Event()
    began_unix_ms = wall_ms()

    def report() -> None:
        while not has_ended.is_set():
            with suppress(RalnodeError):  # the node may be restarting
                client.command("offsite", {"action": "work", "began_unix_ms": began_unix_ms})
            has_ended.wait(REPORT_SECONDS)

    thread = threading.Thread(target=report, name="report the run", daemon=True)
    thread.start()
    try:
        yield
    finally:
        has_ended.set()
        thread.join()  # a report must not arrive after the outcome


def _make_snapshot(
    client: NodeClient, ralnode: Sequence[str], place: Path, lock: int, *, read_all: bool
) -> tuple[restic.Snapshot, int]:
    """Make a complete snapshot, and return it with the time at which it began by the node's clock."""
    parent = os.environ.get(_MOUNT_VARIABLE)
    mount_point = Path(parent, "ralnode-offsite").absolute() if parent else place / "pool"
    restic.prepare()
    before = settled_status(client)
    if reason := reason_not_to_start(before):
        raise UnavailableError(reason)
    pool_ids = ask_pool_ids(client)
    # This is asked before and after, since an absent machine may return, or finish a snapshot, during the run.
    stale_reason = _reason_if_stale(client, list_snapshots(only_untagged=False), pool_ids)
    records, omission = make_records(client, before)
    with _mounted(ralnode, mount_point, lock):
        snapshot = restic.back_up(mount_point, records, read_all=read_all, tags=pool_ids)
    if not snapshot.file_count:
        raise UnavailableError("the mount showed no files")
    after = settled_status(client)
    if reason := reason_not_to_count(before, after, snapshot.size_bytes) or omission or stale_reason:
        raise UnavailableError(reason)
    saved = list_snapshots(only_untagged=False)
    if reason := _reason_if_stale(client, saved, pool_ids):
        raise UnavailableError(reason)
    # The node refuses this if a restore has overlapped the run, whose snapshot then lacks files.
    client.command("offsite", {"action": "begin", "began_unix_ms": before.unix_ms})
    _note_snapshot(client, saved, snapshot.id)
    complete_id = restic.mark_complete(snapshot)
    remark = describe_doubt(before) or describe_doubt(after)
    return replace(snapshot, id=complete_id, remark=remark), before.unix_ms


def _reason_if_stale(client: NodeClient, saved: Sequence[SavedSnapshot], pool_ids: Sequence[str]) -> str:
    """Return the reason why this node's snapshot must not displace the pool's newest one, or an empty string."""
    known = client.ask(known_snapshots.KnownSnapshots, known_snapshots.COMMAND)
    unheard = known.find_unheard(saved, pool_ids)
    if unheard is None:
        return ""
    rescue = as_typed(f"ralnode offsite restore --snapshot {unheard.short_id} --merge")
    return (
        f"another machine has made the {unheard.describe()}, and may have newer files and users. "
        f"Switch on {join_words(known.absent)}. If that machine is gone for good, get its new files with `{rescue}`; "
        "--overwrite in place of --merge also takes its edits. Then repeat any removal of users or keys that was "
        "made there, and run `ralnode forget NAME`"
    )


def _note_snapshot(client: NodeClient, saved: Sequence[SavedSnapshot], snapshot_id: str) -> None:
    """Tell the pool of a snapshot before it is tagged, so that no later run takes it for that of an absent machine."""
    matches = [each for each in saved if each.id.startswith(snapshot_id)]
    if not matches:
        raise LocalError("the repository does not list the new snapshot")
    client.command(known_snapshots.COMMAND, {"unix_ms": matches[0].unix_ms})


def make_records(client: NodeClient, status: ClusterStatus) -> tuple[dict[str, bytes], str]:
    """Return the files of configuration.py by name, and the reason if one is missing. The pool's files are worth
    saving even then.
    """
    records = {SCRIPT_NAME: settings_script(client, status).encode()}
    try:
        records[HOUSEHOLD_NAME] = encode_household(client.ask(Household, "offsite.household"))
    except RalnodeError as error:
        return records, f"the users could not be read: {error}"
    return records, ""


def settled_status(client: NodeClient) -> ClusterStatus:
    """Return the pool's status once the node has caught up and is no longer checking, or when a wait has run out."""
    status = client.ask(ClusterStatus, "status")
    if is_catching_up(status):
        typer.echo("Waiting until this machine has caught up with its pool.", err=True)
    deadline = time.monotonic() + _CATCHING_UP_SECONDS_MAX
    checking_deadline = time.monotonic() + _CHECKING_SECONDS_MAX
    while time.monotonic() <= deadline:
        if is_catching_up(status):
            checking_deadline = time.monotonic() + _CHECKING_SECONDS_MAX
        elif status.stored_health is not Health.CHECKING or time.monotonic() > checking_deadline:
            break
        time.sleep(1)
        status = client.ask(ClusterStatus, "status")
    return status


@contextmanager
def _exclusive_lock(place: Path) -> Iterator[int]:
    """Hold the lock against a second run, and yield its descriptor. Raises RefusedError if another run holds it."""
    try:
        place.mkdir(parents=True, exist_ok=True, mode=0o700)
        lock = (place / "lock").open("w")
    except OSError as error:
        raise LocalError(f"cannot use {place}: {error.strerror}. Nothing was copied") from None
    with lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise RefusedError("another off-site copy is being made; wait for it") from None
        yield lock.fileno()


@contextmanager
def _mounted(ralnode: Sequence[str], folder: Path, lock: int) -> Iterator[None]:
    """Mount the pool at `folder` for the duration of the `with` block. Raises LocalError if the mount fails or ends
    early. If this process is killed, the mount process sees its input end, and holds the lock until it has cleaned up.
    """
    if os.path.ismount(folder):  # a mount can outlive a run that was killed
        system.run([system.find_fusermount(), "-u", "-z", folder])
    # Settings for restic's own use of rclone must neither change the owners in the mount nor make it refuse.
    environ = {name: value for name, value in os.environ.items() if not name.startswith("RCLONE_")}
    command = [*ralnode, "mount", str(folder), "--read-only", "--for-backup"]
    with subprocess.Popen(
        command, env=environ, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, pass_fds=[lock]
    ) as mount:

        def is_up() -> bool:
            return mount.poll() is None and os.path.ismount(folder)

        try:
            deadline = time.monotonic() + _MOUNT_SECONDS_MAX
            while not is_up():
                if mount.poll() is not None or time.monotonic() > deadline:
                    raise LocalError("the pool could not be mounted")
                time.sleep(_POLL_SECONDS)
            yield
            if not is_up():
                raise LocalError("the mount ended before the copy did")
        finally:
            mount.terminate()
            mount.wait()  # also after Ctrl-C, so that it has unmounted
