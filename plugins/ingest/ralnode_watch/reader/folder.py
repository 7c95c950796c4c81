"""This module answers a node's requests in a child process of the reader, whose root directory is the watched folder.
server.py passes each request to `ConfinedFolder`.

Each request walks down from the root, one name at a time, with the working directory as its cursor. No link is
followed.
"""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Collection
from contextlib import ExitStack

from ralnode.files.ingest.file_index import join_local, split_local
from ralnode.internal.system.grants import ReaderGrant
from ralnode.internal.system.reader_protocol import NAMES_MAX, EntryStat, Message, to_bytes, to_text
from ralnode.localfs.birth_time import extended_status
from ralnode.localfs.excludes import IGNORE_FILE
from ralnode.localfs.posix_acl import plain_mode
from ralnode_watch.events import add_watch
from ralnode_watch.model import Reason
from ralnode_watch.privacy import Privacy, WithheldError, check_not_data_folder


class ConfinedFolder:
    """A watched folder as the confined process sees it. `mount_points` are the mount points below the folder, relative
    to it.
    """

    def __init__(self, grant: ReaderGrant, mount_points: Collection[bytes]) -> None:
        self._grant = grant
        self._privacy = Privacy(grant.includes_private_keys, grant.includes_other_users)
        self._mount_points = mount_points
        self._allowed_mounts = None if grant.mounts is None else set(map(os.fsencode, grant.mounts))

    def answer(self, request: Message, received: int | None) -> tuple[Message, int | None]:
        """Return the answer and a descriptor to send with it. Raises ValueError, TypeError or KeyError if it is malformed."""
        path = to_bytes(request["path"])
        try:
            match request["action"]:
                case "open":
                    return {}, self._open(path)
                case "open ignore file":
                    return {}, self._open_ignore_file(path)
                case "watch" if received is not None:
                    self._walk(path)
                    return {"handle": add_watch(received, b".")}, None
                case "list":
                    self._walk(path)
                    names = sorted(os.listdir(b"."))
                    return {"entry": describe_entry(b"."), "names": list(map(to_text, names))}, None
                case "is empty":
                    self._walk(path)
                    with os.scandir(b".") as entries:
                        return {"is_empty": next(entries, None) is None}, None
                case "describe" if len(request["names"]) <= NAMES_MAX:
                    self._walk(path)
                    return {"entries": [self._describe(path, to_bytes(name)) for name in request["names"]]}, None
        except (OSError, WithheldError) as error:
            return _failure(error), None
        raise ValueError("there is no such request")

    def _walk(self, directory: bytes) -> None:
        """Make a directory the working directory, if it and all above it may be entered."""
        os.chdir("/")
        path = b""
        for name in directory.split(b"/") if directory else ():
            path = join_local(path, _plain_name(name))
            descriptor = os.open(name, os.O_PATH | os.O_DIRECTORY | os.O_NOFOLLOW)
            try:
                self._admit(path, os.fstat(descriptor).st_uid, is_mount=extended_status(descriptor).is_mount)
                os.fchdir(descriptor)
            finally:
                os.close(descriptor)
            check_not_data_folder(b".")

    def _admit(self, path: bytes, uid: int, *, is_mount: bool) -> None:
        """Raise WithheldError unless the grant covers an entry."""
        self._privacy.check_name(split_local(path)[1])
        if self._allowed_mounts is not None and path in self._allowed_mounts:
            return  # the top of a disk usually belongs to root, whoever owns the files on it
        if self._allowed_mounts is not None and (is_mount or path in self._mount_points):
            raise WithheldError(
                Reason.NEW_MOUNT,
                "it was mounted after the folder was added; repeat `sudo ralnode watch add` to store it",
            )
        self._privacy.check_owner(uid, self._grant.uid)

    def _describe(self, directory: bytes, name: bytes) -> Message:
        try:
            entry = describe_entry(_plain_name(name))
            is_mount = not stat.S_ISLNK(entry.mode) and extended_status(name).is_mount
            self._admit(join_local(directory, name), entry.uid, is_mount=is_mount)
        except (OSError, WithheldError) as error:
            return _failure(error)
        return {"entry": entry}

    def _open(self, path: bytes) -> int:
        """Return a read-only descriptor of a regular file that the grant covers. Raises OSError and WithheldError."""
        directory, name = split_local(path)
        self._walk(directory)
        self._privacy.check_name(name)
        descriptor = _open_regular(_plain_name(name))
        with ExitStack() as on_failure:
            on_failure.callback(os.close, descriptor)
            self._admit(path, os.fstat(descriptor).st_uid, is_mount=extended_status(descriptor).is_mount)
            self._privacy.check_content(descriptor)
            on_failure.pop_all()
        return descriptor

    def _open_ignore_file(self, directory: bytes) -> int:
        """Open a directory's .ralignore. A withheld one raises OSError, so that the directory counts as unreadable;
        otherwise its excluded files would be stored.
        """
        self._walk(directory)
        if os.path.islink(IGNORE_FILE):
            raise OSError(errno.ELOOP, "its .ralignore is a symbolic link, which the service does not follow")
        try:
            return self._open(join_local(directory, IGNORE_FILE))
        except WithheldError as error:
            raise OSError(errno.EACCES, f"its .ralignore may not be read: {error}") from error


def describe_entry(name: bytes) -> EntryStat:
    """Describe an entry of the working directory, without following a link. Raises OSError."""
    found = os.lstat(name)
    is_link = stat.S_ISLNK(found.st_mode)
    return EntryStat(
        found.st_mode,
        found.st_ino,
        found.st_dev,
        found.st_nlink,
        found.st_uid,
        found.st_size,
        found.st_mtime_ns,
        found.st_ctime_ns,
        birth_ns=0 if is_link else extended_status(name).birth_ns,
        plain_mode=plain_mode(name, found.st_mode),
        target=to_text(os.readlink(name)) if is_link else "",
    )


def _plain_name(name: bytes) -> bytes:
    """Return the name unchanged. Raise ValueError unless it is a single path component that leads down."""
    if name in (b"", b".", b"..") or b"/" in name:
        raise ValueError("a path must lead straight down")
    return name


def _open_regular(name: bytes) -> int:
    """Open a regular file for reading. It is checked beforehand too, since opening a device can have effects."""
    if stat.S_ISREG(os.lstat(name).st_mode):
        descriptor = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_NOCTTY)
        if stat.S_ISREG(os.fstat(descriptor).st_mode):
            return descriptor
        os.close(descriptor)
    raise OSError(errno.EINVAL, "it is not a file")


def _failure(error: OSError | WithheldError) -> Message:
    if isinstance(error, WithheldError):
        return {"withheld": error.reason, "text": str(error)}
    return {"errno": error.errno, "text": error.strerror}
