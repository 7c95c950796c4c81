"""`PoolMount` runs `rclone mount` against the node's WebDAV gateway.

A file that a program writes stays in rclone's cache (cache.py), and is uploaded a second after it is closed.
"""

from __future__ import annotations

import os
import re
import shutil
import socket
import subprocess
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final, TypeVar
from urllib.parse import urlsplit

from ralnode.api import LocalError, UnavailableError
from ralnode.api.files import atomic_write
from ralnode.cliapi import process
from ralnode_command_mount.client.process import MountOptions
from ralnode_command_mount.rclone.cache import Cache

T = TypeVar("T")

START_SECONDS_MAX: Final = 30.0
STOP_SECONDS_MAX: Final = 10.0
_RELOAD_SECONDS: Final = 1.0
"""The extra start time for each unsaved file. rclone asks the pool about all of them before it mounts."""
_POLL_SECONDS: Final = 0.1
_LOG_BYTES: Final = 2000
_FAILURE: Final = re.compile(r"ERROR : (.+?): Failed to copy: (.*)")
_UNREAD: Final = re.compile(r"ERROR : (.+)\(0x[0-9a-f]+\): .*failed to download missing parts")
"""The log line for a partly changed file whose other parts could not be fetched. rclone drops the change when the file
is next opened.
"""
_FLAGS: Final = (
    "--vfs-write-back=1s",
    "--no-unicode-normalization",  # else newer versions write both spellings of a name into one file
    "--attr-timeout=1ms",  # a name that the kernel remembers from before its folder was renamed reads as EIO
    "--vfs-cache-max-size=1G",  # rclone never evicts what is open, or not in the pool yet
    "--vfs-cache-poll-interval=10s",
    "--dir-cache-time=10s",  # changes from other machines appear with this delay
    # rclone reads up to the size that it has listed. With these, a file that was replaced since comes as it was, not cut.
    "--vfs-read-chunk-size=1P",
    "--header=X-Ralnode-To-End: 1",
)
_BACKUP_FLAGS: Final = (
    "--low-level-retries=2",  # else each unreadable file takes minutes
    "--dir-cache-time=1m",  # counted from the start of a listing: a slower one would be repeated for every file
)
_CONFIG: Final = """\
[ralnode]
type = webdav
vendor = owncloud
url = {url}
user = {user}
pass = {password}
pacer_min_sleep = 1ms
"""


class PoolMount:
    """One rclone mount at a free mount point. Its cache has a fixed place, so the next mount uploads what this one could not."""

    def __init__(self, options: MountOptions, cache: Cache) -> None:
        """Find rclone, or raise UnavailableError."""
        if not (rclone := shutil.which("rclone")):
            raise UnavailableError(
                "this needs rclone, which this machine does not have. On Debian and Ubuntu: sudo apt install rclone"
            )
        self.cache = cache
        self._rclone = rclone
        self._options = options
        self._folder = options.mount_point
        self._log_read_bytes = 0
        self._process: subprocess.Popen[bytes] | None = None

    def start(self, url: str, user: str, password: str) -> None:
        """Start rclone, and return once the folder is mounted. Raises LocalError or UnavailableError.

        A backup gets rclone's other FUSE library. With the usual one, Debian's build answers a request for extended
        attributes with EIO, and restic then leaves every file out.
        """
        is_for_backup, presentation = not self._options.checks_permissions, self._options.presentation
        obscured = subprocess.run(
            [self._rclone, "obscure", "-"],
            input=password.encode(),
            capture_output=True,
            check=True,
            env=process.environment(),
        )
        self.cache.folder.mkdir(parents=True, exist_ok=True, mode=0o700)
        config, self._log_read_bytes = self.cache.config, 0
        text = _CONFIG.format(url=_reachable(url), user=user, password=obscured.stdout.decode().strip())
        atomic_write(config, text.encode())
        command = [self._rclone, "mount2" if is_for_backup else "mount", "ralnode:", str(self._folder), *_FLAGS]
        command += [f"--cache-dir={self.cache.folder}", f"--config={config}"]
        # With the cache, programs may write in any order and read meanwhile. A reader needs none, and its copies may be old.
        command += ["--read-only"] if self._options.is_read_only else ["--vfs-cache-mode=writes"]
        command += _BACKUP_FLAGS if is_for_backup else ()
        if os.geteuid() == 0:  # for services, which have users of their own: the modes decide who gets in
            command += ["--allow-other", "--default-permissions"]
        command += [f"--uid={presentation.uid}", f"--gid={presentation.gid}"]
        # WebDAV carries no modes, so a private file looks like any other.
        umask = presentation.umask
        if umask is None and os.geteuid() == 0:
            umask = 0o022 if presentation.is_readable_by_all else 0o077
        command += [] if umask is None else [f"--umask=0{umask:o}"]
        seconds_max = START_SECONDS_MAX + _RELOAD_SECONDS * len(self.unsaved())
        environment = process.environment()
        environment.pop("NOTIFY_SOCKET", None)  # systemd would take rclone's start and end for those of the unit
        self._options.free_mount_point()
        with self.cache.log.open("wb") as output:  # its own session, so Ctrl-C cannot stop its uploads
            self._process = subprocess.Popen(
                command, stdout=output, stderr=output, start_new_session=True, env=environment
            )
        _wait(lambda: os.path.ismount(self._folder) or not self.is_running, seconds_max)
        if not os.path.ismount(self._folder):
            self.stop()
            log_tail = self.cache.log.read_bytes()[-_LOG_BYTES:].decode(errors="replace").strip()
            raise LocalError(f"rclone cannot mount the pool at {self._folder}: {log_tail or 'it does not say why'}")

    @property
    def is_running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    def unsaved(self) -> list[str]:
        """Return the files whose changes the pool lacks. A read-only mount leaves them to the next writable one."""
        return [] if self._options.is_read_only else self.cache.unsaved()

    def new_failures(self) -> dict[str, str]:
        """Return the files that failed to upload since the last call, with reasons. rclone reports them only in its
        log.
        """
        try:
            with self.cache.log.open("rb") as log:
                log.seek(self._log_read_bytes)
                text = log.read()
        except OSError:  # somebody has cleared the cache
            return {}
        self._log_read_bytes += len(text)
        lines = text.decode(errors="replace")
        unread = dict.fromkeys(
            _UNREAD.findall(lines), "its earlier content could not be read, so the change may be lost"
        )
        return unread | dict(_FAILURE.findall(lines))

    def stop(self) -> None:
        """Unmount and end rclone, without waiting for uploads."""
        self._options.unmount()
        if self._process is not None:
            self._process.terminate()
            try:
                self._process.wait(STOP_SECONDS_MAX)
            except subprocess.TimeoutExpired:
                self._process.kill()
                self._process.wait()


def _reachable(url: str) -> str:
    """Return the gateway's URL once it accepts connections, which may take a moment after the first key is made.

    Loopback is preferred, so that the mount works without a network. Raises UnavailableError.
    """
    parts = urlsplit(url)
    assert parts.hostname and parts.port

    def connected() -> str:
        for host in ("127.0.0.1", parts.hostname):
            with suppress(OSError), socket.create_connection((host, parts.port), 1):
                return host or ""
        return ""

    host = _wait(connected, START_SECONDS_MAX)
    if not host:
        raise UnavailableError(f"the node does not answer at {url}; see its log")
    return parts._replace(netloc=f"{f'[{host}]' if ':' in host else host}:{parts.port}").geturl()


def _wait(condition: Callable[[], T], seconds: float) -> T:
    deadline = time.monotonic() + seconds
    while not (found := condition()) and time.monotonic() < deadline:
        time.sleep(_POLL_SECONDS)
    return found
