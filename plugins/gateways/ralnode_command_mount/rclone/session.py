"""Runs rclone for `ralnode mount`: as the fallback until an interrupt, or briefly to store what an old cache still holds.

A session creates an access key, starts rclone (process.py), and reports files that cannot be stored. At its end it waits
for pending uploads, unmounts and removes the key.
"""

from __future__ import annotations

import hashlib
import os
import re
import signal
import socket
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

import typer

from ralnode.api import LocalError, RalnodeError, UnavailableError, UsageError
from ralnode.cliapi.node import NodeClient
from ralnode.cliapi.terminal import clean, count
from ralnode_command_mount.client.process import MountOptions
from ralnode_command_mount.fuse import device
from ralnode_command_mount.rclone.cache import Cache
from ralnode_command_mount.rclone.leftovers import prepare_upload
from ralnode_command_mount.rclone.process import PoolMount

_POLL_SECONDS: Final = 0.2
_STUCK_SECONDS: Final = 300.0
"""The time without a finished upload after which rclone counts as stuck. Large files get more, at the following speed."""
_BYTES_PER_SECOND_MIN: Final = 1_000_000
_CAN_LOSE_CHANGES: Final = """\
It can lose changes, and the program that writes gets no error.
  - A file that is replaced and deleted at once can return with old content, so git can lose commits.
  - An edit can undo another machine's change to that file, or mix the two versions.
  - fsync stores nothing, so a crash can lose what was saved.
  - If the pool is full or refuses a file, the write still succeeds, and mv deletes its source.
Keep repositories and databases on a local disk. Store files with `ralnode add`, and mount with --read-only."""


def run(client: NodeClient, options: MountOptions, reason: str, on_ready: Callable[[], None]) -> None:
    """Mount with rclone until an interrupt. `reason` is a clause that says why. Raise RalnodeError."""
    if options.presentation.is_shared:
        raise UsageError(f"{reason}, so this mount needs rclone, which cannot honour --shared. Nothing was changed")
    if options.copies_hard_links:
        raise UsageError(
            f"{reason}, so this mount needs rclone, which cannot honour --hard-links copy. Nothing was changed"
        )
    cache = Cache.of_mount(options.mount_point, options.folder, os.environ)
    try:
        mount = PoolMount(options, cache)
    except UnavailableError as error:
        raise UnavailableError(f"{reason}, so {error}. Nothing was changed") from None
    warning = f"Warning: {reason}, so this mount uses rclone. It has no permissions, symbolic links or snapshots."
    typer.echo(clean(warning) + ("" if options.is_read_only else f"\n{_CAN_LOSE_CHANGES}"), err=True)
    if not options.guard:
        device.prepare_mount_point(options.mount_point)
    with suppress(KeyboardInterrupt), _mounted(client, options, mount) as uploads:
        on_ready()
        _serve(mount, uploads)
    if unsaved := mount.unsaved():
        raise LocalError(_describe_unsaved(cache, unsaved))


def store_old_cache(client: NodeClient, options: MountOptions) -> None:
    """Store the files that an earlier mount with rclone has left in its cache, and remove its key and its other copies.

    The mount point must be free. A file that cannot be stored stays for the next start, and a warning says where. That
    must not keep the pool from being mounted.
    """
    cache = Cache.of_mount(options.mount_point, options.folder, os.environ)
    if cache.unsaved() and not options.is_read_only:
        typer.echo(f"Storing {count(len(cache.unsaved()), 'file')} that an earlier mount has left.", err=True)
        try:
            with _mounted(client, options, PoolMount(options, cache)) as uploads:
                uploads.wait()
        except RalnodeError as error:
            typer.echo(clean(f"Warning: they cannot be stored now: {error}."), err=True)
    if unsaved := cache.unsaved():
        typer.echo(f"Warning: {_describe_unsaved(cache, unsaved)}.", err=True)
    cache.discard_saved()
    try:
        _remove_key(client, options.mount_point)
    except RalnodeError as error:
        typer.echo(clean(f"Warning: an earlier mount may have left its key; see `ralnode key list`: {error}"), err=True)


def _describe_unsaved(cache: Cache, names: list[str]) -> str:
    return clean(
        f"the pool does not have {count(len(names), 'file')} yet, such as {names[0]}. They are in {cache.files}. "
        "The next writable mount of this folder tries again to store them"
    )


class _Uploads:
    """Follows the uploads of a running rclone, and reports each file that fails once."""

    def __init__(self, mount: PoolMount) -> None:
        self._mount = mount
        self._failed: set[str] = set()

    def poll(self) -> None:
        """Pause briefly, and report the new failures."""
        time.sleep(_POLL_SECONDS)
        if self._failed:
            self._failed.intersection_update(self._mount.unsaved())
        for name, reason in self._mount.new_failures().items():
            if name not in self._failed:
                self._failed.add(name)
                typer.echo(clean(f"{name} is not in the pool yet: {reason}"), err=True)

    def pending(self) -> set[str]:
        """Return the unsaved files that have not failed."""
        return set(self._mount.unsaved()) - self._failed

    def wait(self) -> None:
        """Return when every file is stored or has failed, or when rclone has ended or is stuck."""
        before, deadline = set[str](), 0.0
        while self._mount.is_running and (pending := self.pending()):
            if pending != before:
                upload_seconds = self._mount.cache.size_bytes(pending) / _BYTES_PER_SECOND_MIN
                before, deadline = pending, time.monotonic() + _STUCK_SECONDS + upload_seconds
            elif time.monotonic() > deadline:
                return
            self.poll()


@contextmanager
def _mounted(client: NodeClient, options: MountOptions, mount: PoolMount) -> Iterator[_Uploads]:
    """Run rclone with its own key for the `with` block, in which every stop signal raises KeyboardInterrupt."""
    for each in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(each, signal.default_int_handler)
    if not options.is_read_only:
        prepare_upload(client, mount.cache, options.folder)
    try:
        fields = _add_key(client, options.mount_point, options.folder, "read" if options.is_read_only else "write")
        mount.start(fields["Address"], fields["User name"], fields["Password"])
        yield _Uploads(mount)
    finally:
        mount.stop()
        with suppress(RalnodeError):  # the node has ended first: the next mount removes the key
            _remove_key(client, options.mount_point)


def _serve(mount: PoolMount, uploads: _Uploads) -> None:
    """Report failed uploads until an interrupt. Then wait for the other pending uploads, or for a second interrupt."""
    try:
        while mount.is_running:
            uploads.poll()
    except KeyboardInterrupt:
        uploads.poll()  # until rclone has noted what was closed just now
        if pending := uploads.pending():
            text = f"Storing {count(len(pending), 'file')} first. Press Ctrl-C again to do that next time."
            typer.echo(text, err=True)
        uploads.wait()
        return
    raise LocalError("rclone has ended by itself, and the pool is not mounted any more. Run the same command again")


def key_name(mount_point: Path) -> str:
    """Return a key name that shows the machine and the folder. A hash distinguishes `/mnt/a-b` from `/mnt/a/b`."""
    name = f"mount-{socket.gethostname()}{mount_point}"
    return f"{re.sub(r'[^A-Za-z0-9.]+', '-', name)[:55]}-{hashlib.sha256(os.fsencode(name)).hexdigest()[:8]}"


def _add_key(client: NodeClient, mount_point: Path, folder: str, scope: str) -> dict[str, str]:
    """Create this mount point's access key, and return rclone's sign-in for WebDAV. Raise RalnodeError.

    The key replaces any that a killed mount has left.
    """
    _remove_key(client, mount_point)
    params = {"action": "add", "name": key_name(mount_point), "scopes": [scope], "folder": folder}
    for each in client.command("token", params)["sign_in"]:
        if "Password" in each["fields"]:
            return dict(each["fields"])
    raise UnavailableError('this node has no WebDAV: add "webdav" to [use] gateway in its configuration')


def _remove_key(client: NodeClient, mount_point: Path) -> None:
    """Remove this mount point's access key if it exists. Raise RalnodeError."""
    name = key_name(mount_point)
    if any(token["name"] == name for token in client.command("token")["tokens"]):
        client.command("token", {"action": "remove", "name": name})
