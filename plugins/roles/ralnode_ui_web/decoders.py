"""The pool of subprocesses that run `thumbnail_worker.py` for `thumbnails.py`.

A process is started on demand and reused. It is killed after an error or a timeout, when it has been idle for a while,
and when the page stops.
"""

from __future__ import annotations

import asyncio
import os
import socket
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import suppress
from pathlib import Path
from typing import Final, Protocol

from ralnode.api import UnavailableError
from ralnode_ui_web import bounds

_INHERITED: Final = ("LD_LIBRARY_PATH", "PYTHONHOME", "_PYI_")
"""Prefixes of the environment variables that Python and the frozen executable need to find their files. Other variables
are withheld, because they may hold secrets.
"""

_MACHINE_FAULTS: Final = {
    "unconfined": (
        "all photos get an icon, because their decoder cannot be confined",
        "run ralnode without emulation on x86-64 or arm64, and allow it to install seccomp filters",
    ),
    "no libheif": (
        "HEIC photos get an icon",
        "sudo apt install libheif1, and libheif-plugin-libde265 if your distribution has it; no restart is needed. "
        "The container image cannot use libheif",
    ),
}
"""The effect and the remedy for each fault that the worker attributes to this machine."""


class Picture(Protocol):
    """The part of `ralnode.api.Reading` that a decoder uses."""

    @property
    def size_bytes(self) -> int: ...

    def read(self, offset: int, length: int, /) -> AsyncIterator[bytes]: ...


class DecoderUnavailableError(UnavailableError):
    """This machine lacks something that decoding needs. The picture itself may be good."""

    def __init__(self, message: str, remedy: str) -> None:
        super().__init__(message)
        self.remedy = remedy


class PictureError(Exception):
    """The content cannot be made into a thumbnail."""


class Decoder:
    """One worker process and the socket to it. It must not be used again after any error."""

    def __init__(self) -> None:
        self._socket, theirs = socket.socketpair()
        try:
            # asyncio's subprocesses are avoided, because uvloop forks the whole node for them.
            self._process = subprocess.Popen(
                _command(),
                stdin=theirs.fileno(),
                stdout=subprocess.DEVNULL,
                env=_environment(),
                cwd="/",
                start_new_session=True,
            )
        except OSError:
            self._socket.close()
            raise
        finally:
            theirs.close()
        self._socket.setblocking(False)

    @property
    def is_alive(self) -> bool:
        return self._process.poll() is None

    async def thumbnail(self, file: Picture, *, is_large: bool = False) -> bytes:
        """Return the file's thumbnail as WebP. Raises PictureError if decoding fails, DecoderUnavailableError if this
        machine cannot decode such a file, and UnavailableError if the file cannot be read now.
        """
        try:
            await self._send(file, is_large)
            async with asyncio.timeout(bounds.DECODE_SECONDS_MAX):
                size_bytes = int.from_bytes(await self._receive(4), "big")
                if size_bytes > bounds.THUMBNAIL_BYTES_MAX:
                    raise PictureError("the thumbnail is too large")
                answer = await self._receive(size_bytes)
        except TimeoutError:
            raise PictureError("decoding took too long") from None
        except ConnectionError:
            raise PictureError("the decoder ended") from None
        if answer.startswith(b"RIFF"):
            return answer
        message = answer[:200].decode(errors="replace")
        fault, _, reason = message.partition(": ")
        if fault in _MACHINE_FAULTS and reason.isprintable():
            effect, remedy = _MACHINE_FAULTS[fault]
            raise DecoderUnavailableError(f"{effect}: {reason}", remedy)
        raise PictureError(repr(message))

    def kill(self) -> None:
        self._process.kill()

    async def close(self) -> None:
        self.kill()
        self._socket.close()
        await asyncio.to_thread(self._process.wait)

    async def _send(self, file: Picture, is_large: bool) -> None:
        loop = asyncio.get_running_loop()
        try:
            async with asyncio.timeout(bounds.PICTURE_READ_SECONDS_MAX):
                await loop.sock_sendall(self._socket, file.size_bytes.to_bytes(4, "big") + bytes([is_large]))
                async for piece in file.read(0, file.size_bytes):
                    await loop.sock_sendall(self._socket, piece)
        except TimeoutError:
            raise UnavailableError("the picture could not be read in time") from None

    async def _receive(self, size_bytes: int) -> bytes:
        data = bytearray()
        while len(data) < size_bytes:
            piece = await asyncio.get_running_loop().sock_recv(self._socket, size_bytes - len(data))
            if not piece:
                raise ConnectionResetError
            data += piece
        return bytes(data)


class Decoders:
    """A pool that keeps idle decoders for reuse. It works between `start` and `stop`."""

    def __init__(self) -> None:
        self._busy: set[Decoder] = set()
        self._idle: dict[Decoder, asyncio.TimerHandle] = {}
        self._closing: set[asyncio.Task[None]] = set()
        self._is_open = False

    def start(self) -> None:
        self._is_open = True

    async def stop(self) -> None:
        self._is_open = False
        for decoder in self._busy:
            decoder.kill()  # its borrower closes it
        for decoder in list(self._idle):
            self._retire(decoder)
        await asyncio.gather(*self._closing)

    async def thumbnail(self, file: Picture, *, is_large: bool = False) -> bytes:
        """Run `Decoder.thumbnail` in an idle or new process. Each concurrent call takes its own process, so the caller
        must limit them.
        """
        if decoder := self._take_idle():
            with suppress(DecoderUnavailableError):  # libheif may have been installed since that process started
                return await self._run(decoder, file, is_large)
        return await self._run(self._start_decoder(), file, is_large)

    async def _run(self, decoder: Decoder, file: Picture, is_large: bool) -> bytes:
        self._busy.add(decoder)
        try:
            encoded = await decoder.thumbnail(file, is_large=is_large)
        except BaseException:
            await decoder.close()
            raise
        finally:
            self._busy.discard(decoder)
        if self._is_open:
            loop = asyncio.get_running_loop()
            self._idle[decoder] = loop.call_later(bounds.DECODER_IDLE_SECONDS, self._retire, decoder)
        else:
            await decoder.close()
        return encoded

    def _take_idle(self) -> Decoder | None:
        for decoder in list(self._idle):
            if decoder.is_alive:
                self._idle.pop(decoder).cancel()
                return decoder
            self._retire(decoder)
        return None

    def _start_decoder(self) -> Decoder:
        if not self._is_open:
            raise UnavailableError("the page is stopping")
        try:
            return Decoder()
        except OSError as error:
            raise UnavailableError(f"cannot start the decoder: {error}") from error

    def _retire(self, decoder: Decoder) -> None:
        self._idle.pop(decoder).cancel()
        task = asyncio.create_task(decoder.close(), name="a decoder ends")
        self._closing.add(task)
        task.add_done_callback(self._closing.discard)


def _command() -> list[str]:
    script = str(Path(__file__).with_name("thumbnail_worker.py"))
    how = (
        ["--thumbnail-worker"] if getattr(sys, "frozen", False) else ["-BP", script]
    )  # see packaging/executable/entry.py
    limits = (bounds.PICTURE_PIXELS_MAX, bounds.DECODER_MEMORY_BYTES_MAX, bounds.DECODE_SECONDS_MAX)
    return [sys.executable, *how, *map(str, limits)]


def _environment() -> dict[str, str]:
    inherited = {name: value for name, value in os.environ.items() if name.startswith(_INHERITED)}
    path = os.pathsep.join(each for each in sys.path if Path(each).is_absolute())
    return inherited | {"PYTHONPATH": path, "MALLOC_ARENA_MAX": "1"}  # each arena would take 64 MiB of the limit
