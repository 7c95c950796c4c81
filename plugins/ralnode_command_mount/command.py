"""The command `ralnode mount`, which runs in the foreground for as long as the pool is mounted.

It creates an access key for the WebDAV gateway, starts rclone (rclone.py), and reports files that cannot be stored. At
the end it waits for pending uploads, unmounts and removes the key. `--unit` prints a systemd unit instead.
"""

from __future__ import annotations

import hashlib
import os
import re
import signal
import socket
import stat
import threading
import time
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Final

import typer

from ralnode.api import LocalError, RalnodeError, UnavailableError, UsageError
from ralnode.cliapi.node import NodeClient, node_client
from ralnode.cliapi.process import notify_ready, program
from ralnode.cliapi.terminal import clean, count, global_options
from ralnode_command_mount.rclone import PoolMount

_POLL_SECONDS: Final = 0.2
_CAN_LOSE_CHANGES: Final = """\
Warning: a writable mount can lose changes, and the program that writes gets no error.
  - A file that is replaced and deleted at once can return with old content, so git can lose commits.
  - An edit can undo another machine's change to that file, or mix the two versions.
  - fsync stores nothing, so a crash can lose what was saved.
  - If the pool is full or refuses a file, the write still succeeds, and mv deletes its source.
Keep repositories and databases on a local disk. Store files with `ralnode add`, and mount with --read-only."""
_UNIT: Final = """\
[Unit]
Description=The ralnode pool at {folder}
After=ralnode.service
Wants=ralnode.service

[Service]
Type=notify
ExecStart={command}
Restart=on-failure
RestartSec=10s
# It gives up by itself, later when many files wait from the last time.
TimeoutStartSec=infinity
# Files that the pool does not have yet are stored first. What is left then follows after the next start.
TimeoutStopSec=5min
KillMode=mixed

[Install]
WantedBy=multi-user.target
"""


def command(
    ctx: typer.Context,
    target: Annotated[Path, typer.Argument(metavar="FOLDER", help="An empty folder, or one to be made.")],
    folder: Annotated[str, typer.Option(metavar="NAME", help="Show only this folder of the pool.")] = "",
    read_only: Annotated[bool, typer.Option("--read-only", help="Nothing can be changed there.")] = False,
    all_users: Annotated[
        bool, typer.Option("--all-users", help="For root: all users can read every file there, private ones too.")
    ] = False,
    unit: Annotated[bool, typer.Option("--unit", help="Print a systemd unit that does this at every start.")] = False,
    for_backup: Annotated[bool, typer.Option("--for-backup", hidden=True)] = False,
) -> None:
    """Show the pool as a folder of this machine.

    Runs until Ctrl-C. Needs rclone and fuse3. Only you can use the folder, unless root gives --all-users.
    It has no symbolic links and no permissions of single files, and a file is stored only when it is closed.
    Written files pass through ~/.cache/ralnode, which keeps up to 1 GiB of those that the pool already has.

    Without --read-only it can lose changes, and the program that writes gets no error. Keep repositories and databases on a
    local disk, and store files with `ralnode add`.

    \b
    Examples:
      ralnode mount ~/pool
      sudo ralnode mount /mnt/photos --folder photos --read-only --all-users
      ralnode mount /mnt/pool --unit | sudo tee /etc/systemd/system/ralnode-mount.service
    """
    target = target.absolute()
    if not read_only:
        typer.echo(_CAN_LOSE_CHANGES, err=True)
    if unit:
        options = global_options(ctx)
        arguments = [
            "mount",
            str(target),
            *(["--folder", folder] if folder else []),
            *(["--read-only"] if read_only else []),
            *(["--all-users"] if all_users else []),
            *(["--for-backup"] if for_backup else []),
            *(["--node", options.node] if options.node else []),
            *(["--socket", str(options.socket.absolute())] if options.socket else []),
            *(["--config", str(options.config.absolute())] if options.config else []),
        ]
        typer.echo(_UNIT.format(folder=target, command=" ".join(map(_quoted, [*program(), *arguments]))), nl=False)
        return
    if all_users and os.geteuid() != 0:
        raise UsageError("only root can mount for all users. Nothing was changed. Run it with sudo")
    for each in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(each, signal.default_int_handler)
    mount = PoolMount(target, os.environ, folder, is_read_only=read_only, is_for_all=all_users)
    mount.prepare()
    for name, place in mount.set_aside_unfinished():
        text = f"The last mount ended in the middle of a change to {name}, so the pool does not have that change."
        typer.echo(clean(f"{text} What was written is in {place}; the rest of that file may be zeros."), err=True)
    client, key = node_client(ctx), _key_name(target)
    try:
        fields = _new_key(client, key, folder, "read" if read_only else "write")
        mount.start(fields["Address"], fields["User name"], fields["Password"], is_for_backup=for_backup)
        notify_ready()
        if for_backup:
            threading.Thread(target=_end_with_input, name="the backup's end", daemon=True).start()
        else:
            typer.echo(f"The pool is at {target}. Press Ctrl-C to unmount it.", err=True)
        _run(mount)
    except KeyboardInterrupt:
        pass
    finally:
        mount.stop()
        with suppress(RalnodeError):  # the node has ended first: the next mount replaces the key
            client.command("token", {"action": "remove", "name": key})
    if unsaved := mount.unsaved():
        raise LocalError(
            f"the pool does not have {count(len(unsaved), 'file')} yet, such as {clean(unsaved[0])}. They are in {mount.files}. "
            "Run the same command again to store them"
        )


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
