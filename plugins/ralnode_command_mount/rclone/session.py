"""Mounts with rclone over WebDAV, for a user's settings that only rclone has and for a node of an earlier release. It
also stores what the write cache of such a mount still holds.

It creates an access key for the WebDAV gateway, starts rclone (rclone.py), and reports files that cannot be stored. At
the end it waits for pending uploads, unmounts and removes the key.
"""

from __future__ import annotations

import hashlib
import os
import re
import signal
import socket
import stat
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

import typer

from ralnode.api import LocalError, UnavailableError
from ralnode.cliapi.node import NodeClient
from ralnode.cliapi.terminal import clean, count
from ralnode_command_mount.client.process import MountOptions
from ralnode_command_mount.rclone.process import PoolMount

_POLL_SECONDS: Final = 0.2
_CAN_LOSE_CHANGES: Final = """\
Warning: a writable mount can lose changes, and the program that writes gets no error.
  - A file that is replaced and deleted at once can return with old content, so git can lose commits.
  - An edit can undo another machine's change to that file, or mix the two versions.
  - fsync stores nothing, so a crash can lose what was saved.
  - If the pool is full or refuses a file, the write still succeeds, and mv deletes its source.
Keep repositories and databases on a local disk. Store files with `ralnode add`, and mount with --read-only."""
_NATIVE_SETTINGS: Final = ("RCLONE_UID", "RCLONE_GID", "RCLONE_UMASK")


def setting_that_needs_rclone(environ: Mapping[str, str]) -> str:
    """Return a sentence that names a setting which only rclone can honour, or "". A filter may be hiding private files."""
    names = sorted(name for name in environ if name.startswith("RCLONE_") and name not in _NATIVE_SETTINGS)
    return f"{names[0]} is set" if names else ""


def store_old_cache(client: NodeClient, options: MountOptions) -> None:
    """Store the files that an earlier mount with rclone has left in its cache. Raise RalnodeError if some remain."""


def run(client: NodeClient, options: MountOptions, reason: str, on_ready: Callable[[], None]) -> None:
    """Mount with rclone until an interrupt. Raise RalnodeError."""


def _run(mount: PoolMount) -> None:
    """Report failed uploads until an interrupt. Then wait for the other pending uploads, or for a second interrupt."""
    failed: set[str] = set()

    def poll_failures() -> None:
        time.sleep(_POLL_SECONDS)
        for name, reason in mount.new_failures().items():
            if name not in failed:
                failed.add(name)
                typer.echo(clean(f"{name} is not in the pool yet: {reason}"), err=True)

    try:
        while mount.is_running:
            poll_failures()
            if failed:
                failed.intersection_update(mount.unsaved())
    except KeyboardInterrupt:
        poll_failures()  # until rclone has noted what was closed just now
        if waiting := set(mount.unsaved()) - failed:
            typer.echo(
                f"Storing {count(len(waiting), 'file')} first. Press Ctrl-C again to do that next time.", err=True
            )
        while mount.is_running and set(mount.unsaved()) - failed:
            poll_failures()
        return
    raise LocalError("rclone has ended by itself, and the pool is not mounted any more. Run the same command again")


def _end_with_input() -> None:
    """End the mount when the pipe on standard input closes, so that it cannot outlive the backup that started it."""
    if stat.S_ISFIFO(os.fstat(0).st_mode):
        os.read(0, 1)
        os.kill(os.getpid(), signal.SIGTERM)


def _new_key(client: NodeClient, name: str, folder: str, scope: str) -> dict[str, str]:
    """Create an access key, replacing one that a killed mount left, and return its WebDAV sign-in. Raises
    RalnodeError.
    """
    if any(token["name"] == name for token in client.command("token")["tokens"]):
        client.command("token", {"action": "remove", "name": name})
    params = {"action": "add", "name": name, "scopes": [scope], "folder": folder}
    for each in client.command("token", params)["sign_in"]:
        if "Password" in each["fields"]:
            return dict(each["fields"])
    raise UnavailableError('this node has no WebDAV: add "webdav" to [use] gateway in its configuration')


def _key_name(target: Path) -> str:
    """Return a key name that shows the machine and the folder. A hash distinguishes `/mnt/a-b` from `/mnt/a/b`."""
    name = f"mount-{socket.gethostname()}{target}"
    return f"{re.sub(r'[^A-Za-z0-9.]+', '-', name)[:55]}-{hashlib.sha256(os.fsencode(name)).hexdigest()[:8]}"


def _quoted(word: str) -> str:
    """Quote a word for a systemd unit's ExecStart."""
    for each in ("\\", '"', "%", "$"):
        word = word.replace(each, ("\\" if each in '"\\' else each) + each)
    return f'"{word}"' if re.search(r"[\s'\"\\;]", word) else word
