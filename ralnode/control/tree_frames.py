"""Sends a file or a whole folder of the pool as frames (protocol/frames.py), for the route `/v1/read` in downloads.py.
Small frames are buffered, so that 10,000 small files do not take 30,000 writes.
"""

from __future__ import annotations

from typing import Final

from ralnode.api import Listed, RalnodeError, Reading, RefusedError, UnavailableError, UsageError
from ralnode.api.limits import READ_DEPTH_MAX
from ralnode.api.past import past_of
from ralnode.control.streams import Answer, log_as_refusal
from ralnode.dag import cid
from ralnode.protocol import frames
from ralnode.protocol.frames import FRAME_BYTES_MAX, Frame, Tag, TransferEntry, Unreadable
from ralnode.text.past_text import describe_beyond_keep
from ralnode.util.filenames import unescape_name
from ralnode.util.stored_mode import stored_mode_of

BUFFER_BYTES: Final = 64 * 1024
"""The size at which buffered frames are sent."""


class TreeWriter:
    """An async context manager that writes frames to an answer. On exit it sends END, or a FAILURE frame for a
    RalnodeError, which it then suppresses.

    With `keeps_going`, an entry of a folder that cannot be read becomes an UNREADABLE frame, and the stream continues.
    """

    def __init__(self, answer: Answer, *, keeps_going: bool = False) -> None:
        self._keeps_going = keeps_going
        self._answer = answer
        self._buffer = bytearray()

    async def __aenter__(self) -> TreeWriter:
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, trace: object) -> bool:
        if error is not None and not isinstance(error, RalnodeError):
            return False
        if error is not None:
            log_as_refusal(error)
        last = Frame(Tag.END) if error is None else frames.failure(error)
        self._buffer += frames.encode(last)
        await self._answer.end(bytes(self._buffer))
        return True

    async def frame(self, frame: Frame) -> None:
        self._buffer += frames.encode(frame)
        if len(self._buffer) >= BUFFER_BYTES:
            await self._flush()

    async def data(self, piece: bytes) -> None:
        """Send content, split into as many DATA frames as it needs."""
        for start in range(0, len(piece), FRAME_BYTES_MAX):
            part = piece[start : start + FRAME_BYTES_MAX] if len(piece) > FRAME_BYTES_MAX else piece
            if len(part) >= BUFFER_BYTES:  # buffering would copy the data once more
                await self._flush()
                await self._answer.send(frames.head(Tag.DATA, len(part)) + part)
            else:
                await self.frame(Frame(Tag.DATA, part))

    async def entry(self, found: Reading, path: str, offset: int = 0, length: int | None = None) -> None:
        """Send one entry and, if it is a file, its content."""
        await self.frame(entry_of(found, path).encode())
        if found.kind == "file":
            async for piece in found.read(offset, length):
                await self.data(piece)
            await self.frame(Frame(Tag.FILE_END))

    async def below(self, top: Reading) -> None:
        """Send all entries below a folder, depth first. Raise RefusedError for an entry that cannot be written to a
        disk.
        """
        waiting = [("", top, top.entries())]
        while waiting:
            path, folder, entries = waiting[-1]
            try:
                listed = await anext(entries, None)
            except RalnodeError as error:
                await self._leave_out(path, error, is_folder=True)
                listed = None
            if listed is None:
                waiting.pop()
                continue
            name = _disk_name(listed)
            inner = f"{path}/{name}".lstrip("/")
            _check_name(name, inner)
            try:
                child = await folder.child(listed)
            except RalnodeError as error:
                await self._leave_out(inner, error, is_folder=bool(listed.is_folder))
                continue
            try:
                await self.entry(child, inner)
            except RalnodeError as error:
                await self._leave_out(inner, error)
            if child.kind == "directory":
                if len(waiting) >= READ_DEPTH_MAX:
                    raise RefusedError(f"the folder is more than {READ_DEPTH_MAX} levels deep at {inner[:80]!r}")
                waiting.append((inner, child, child.entries()))
        past = past_of(top)
        if past is not None and past.is_beyond_keep:
            await self._leave_out("", UnavailableError(describe_beyond_keep(past)), is_folder=True)

    async def _leave_out(self, path: str, error: RalnodeError, *, is_folder: bool = False) -> None:
        """Report an entry as unreadable; raise its error if the client wants all or nothing."""
        if not self._keeps_going:
            raise error
        await self.frame(Unreadable(path, str(error), is_folder).encode())

    async def _flush(self) -> None:
        if self._buffer:
            data = bytes(self._buffer)
            self._buffer.clear()
            await self._answer.send(data)


def entry_of(found: Reading, path: str) -> TransferEntry:
    """Describe an opened file, folder or symlink as the `TransferEntry` at `path`."""
    size = found.size_bytes if found.kind == "file" else 0
    return TransferEntry(
        path, found.kind, size, found.target if found.kind == "symlink" else "", found.mtime_ms * 1_000_000,
        found.is_executable, cid.to_text(found.cid) if found.cid else "", mode=stored_mode_of(found),
    )  # fmt: skip


def _disk_name(listed: Listed) -> str:
    """Return the name that an entry had on its disk. Only rows are escaped: a DAG holds the bytes themselves."""
    if listed.is_folder is None:
        return listed.name
    return unescape_name(listed.name).decode("utf-8", "surrogateescape")


def _check_name(name: str, path: str) -> None:
    """Raise RefusedError for a name that no file system takes or that leads out of the folder. An imported DAG may hold
    such names.
    """
    try:
        if not name or "/" in name:
            raise UsageError(f"{name!r} is no name")
        frames.check_path(path)
    except UsageError as error:
        raise RefusedError(f"the folder holds an entry that cannot be written to a disk: {error}") from error
