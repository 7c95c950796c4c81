"""Reads the kernel's requests for one mount, calls the file system's handlers, and writes their answers.

A handler has the name of its operation in abi.py, and takes the `Request` and that operation's arguments. It returns the
body of the answer, or a coroutine for it, and raises OSError to refuse. A request ends early only if its program
is killed (callers.py).
"""

from __future__ import annotations

import asyncio
import errno
import logging
import os
from collections.abc import Callable, Coroutine, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from queue import SimpleQueue
from threading import Thread
from types import CoroutineType
from typing import Any, Final, TypeAlias, cast

from ralnode_command_mount.fuse import abi, callers
from ralnode_command_mount.fuse.abi import Request
from ralnode_command_mount.fuse.refusals import REQUEST_TASK, MountRefusals

Answer: TypeAlias = bytes | list[bytes | memoryview] | None
Handler: TypeAlias = Callable[..., Answer | Coroutine[Any, Any, Answer]]
_WANTED_FLAGS: Final = (
    abi.ASYNC_READ | abi.ATOMIC_O_TRUNC | abi.BIG_WRITES | abi.DO_READDIRPLUS | abi.PARALLEL_DIROPS | abi.MAX_PAGES
)
"""The kernel's write-back cache is left off, because it would own the size and the time of a file."""
_BACKGROUND_MAX, _CONGESTED = 32, 24
_READS_PER_TURN: Final = 16
"""The most requests that are read before the event loop may do something else."""
_CANCELLABLE: Final = frozenset({"lookup", "getattr", "open", "create", "read", "write", "readdirplus", "statfs"})
"""The operations whose handlers may be cancelled at any wait. The others run to their end without their program."""
_READS_OF_NAMES: Final = frozenset({"lookup", "getxattr"})
_RENAMES: Final = frozenset({"rename", "rename2"})
log = logging.getLogger("ralnode.mount")


class Session:
    """The connection to the kernel. It owns `descriptor`.

    With `refuses_handles`, the kernel gives out no file handles, which NFS needs. A handle follows its name to a file that
    another machine has put there, so a write through it could overwrite that file.
    """

    def __init__(self, descriptor: int, *, refuses_handles: bool = False) -> None:
        self._refuses_handles = refuses_handles
        self.is_ready = asyncio.Event()
        """Set once the kernel and this process have agreed on the protocol."""
        self.has_ended = asyncio.Event()
        """Set once the file system is unmounted and no program uses it any more."""
        self.refusals = MountRefusals()
        self._is_stopped = False
        self._descriptor = descriptor
        self._buffer = memoryview(bytearray(abi.IO_BYTES_MAX + 4096))
        self._handlers: Mapping[str, Handler] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._unanswered: dict[Request, tuple[asyncio.Task[None], Sequence[Any]]] = {}
        """The task and the arguments of each request in progress."""
        self._abandoned: dict[asyncio.Task[None], set[int]] = {}
        """The changes of names that go on after their programs were killed, with the ids of their folders."""
        self._invalidations: SimpleQueue[bytes] = SimpleQueue()
        self._page_threads = ThreadPoolExecutor(thread_name_prefix="pages")
        """The threads that wait for the kernel's pages. They must not use up those that a new connection needs."""

    def start(self, handlers: Mapping[str, Handler]) -> None:
        """Begin to answer requests on the running event loop."""
        self._handlers = {**handlers, "init": self._init}
        os.set_blocking(self._descriptor, False)
        asyncio.get_running_loop().add_reader(self._descriptor, self._read_requests)
        Thread(target=self._send_invalidations, name="invalidations", daemon=True).start()

    async def stop(self) -> None:
        """Refuse further requests with ENOTCONN, and answer those in progress."""
        self._is_stopped = True
        await asyncio.gather(*self._tasks, return_exceptions=True)

    async def release_killed_callers(self) -> None:
        """Answer the requests whose programs have been killed, so that those can end. Call this regularly."""
        waiting = [request for request in self._unanswered if request.pid]
        if not waiting:
            return
        # A thread reads /proc, because that waits while the program is in `execve`, which may wait for this mount.
        for request in await asyncio.to_thread(lambda: [each for each in waiting if callers.is_killed(each.pid)]):
            if request in self._unanswered:
                task, arguments = self._unanswered.pop(request)
                self._send(request, None, errno.EINTR)
                if (operation := abi.OPERATIONS[request.opcode]).name in _CANCELLABLE:
                    task.cancel()
                elif operation.name_count:
                    new_parent_ids = arguments[:1] if operation.name in _RENAMES else ()
                    self._abandoned[task] = {request.inode_id, *new_parent_ids}
                    task.add_done_callback(self._abandoned.pop)

    def drop_pages(self, inode_id: int, offset: int = 0, size_bytes: int = 0) -> asyncio.Future[None]:
        """Have the kernel write an inode's changed pages back, and forget its other pages and its attributes. A size of
        0 means all pages from the offset on.

        The changed pages arrive as requests, so whoever waits for the future must hold no lock that a write needs.
        """
        message = _notification(
            abi.NOTIFY_INVALIDATE_INODE, abi.INVALIDATE_INODE_OUT.pack(inode_id, offset, size_bytes)
        )
        return asyncio.get_running_loop().run_in_executor(self._page_threads, self._notify, message)

    def invalidate_entry(self, parent_id: int, name: bytes) -> None:
        """Ask the kernel to drop a cached name soon."""
        body = abi.INVALIDATE_ENTRY_OUT.pack(parent_id, len(name)) + name + b"\0"
        self._invalidations.put(_notification(abi.NOTIFY_INVALIDATE_ENTRY, body))

    def _send_invalidations(self) -> None:
        """Write the invalidations. This needs a thread, since a write waits for a lock that a pending request may hold."""
        while message := self._invalidations.get():
            self._notify(message)

    def _notify(self, message: bytes) -> None:
        with suppress(OSError):  # the kernel has dropped the name or the inode already
            os.write(self._descriptor, message)

    def _init(self, _request: Request, major: int, minor: int, read_ahead_bytes: int, offered: int) -> bytes:
        if major != abi.MAJOR or minor < abi.MINOR_MIN:
            log.error("this kernel speaks FUSE %d.%d, which is too old", major, minor)
            self.has_ended.set()
            raise OSError(errno.EPROTO, "")
        self.is_ready.set()
        pages_max = abi.IO_BYTES_MAX // os.sysconf("SC_PAGE_SIZE")
        limits = (_BACKGROUND_MAX, _CONGESTED, abi.IO_BYTES_MAX, 1, pages_max)
        flags = (_WANTED_FLAGS | abi.INIT_EXT) & offered
        further_flags = abi.NO_EXPORT_SUPPORT if self._refuses_handles else 0
        return abi.INIT_OUT.pack(abi.MAJOR, abi.MINOR, read_ahead_bytes, flags, *limits, further_flags)

    def _read_requests(self) -> None:
        for _ in range(_READS_PER_TURN):
            try:
                size_bytes = os.readv(self._descriptor, [self._buffer])
            except BlockingIOError, FileNotFoundError:  # ENOENT: the request was withdrawn
                return
            except OSError:  # ENODEV: it is unmounted
                size_bytes = 0
            if not size_bytes:
                asyncio.get_running_loop().remove_reader(self._descriptor)
                self.has_ended.set()
                return
            self.dispatch(self._buffer[:size_bytes])

    def dispatch(self, message: memoryview) -> None:
        """Handle one message from the kernel. The message may be overwritten as soon as this returns."""
        try:
            request = abi.parse_header(message)
        except abi.MalformedRequestError as error:
            log.error("%s", error)
            return
        if (operation := abi.OPERATIONS.get(request.opcode)) is None:
            self.refusals.add(request, (), errno.ENOSYS)
            self._send(request, None, errno.ENOSYS)
            return
        if self._is_stopped and operation.is_answered:
            self.refusals.add(request, (), errno.ENOTCONN, "the mount is stopping")
            self._send(request, None, errno.ENOTCONN)
            return
        code, answer = 0, None
        arguments: Sequence[Any] = ()
        try:
            arguments = abi.parse_arguments(operation, message)
            answer = self._handlers[operation.name](request, *arguments)
        except Exception as error:
            code = self._refuse(request, arguments, error)
        if isinstance(answer, CoroutineType):
            sending = self._send_later(request, arguments, answer)
            is_eager = operation.name_count > 0  # many requests for names are answered from memory, without a wait
            task = asyncio.Task(sending, loop=asyncio.get_running_loop(), name=REQUEST_TASK, eager_start=is_eager)
            if not task.done():
                self._tasks.add(task)
                task.add_done_callback(self._tasks.discard)
        elif operation.is_answered:
            self._send(request, answer, code)  # type: ignore[arg-type]

    async def _send_later(self, request: Request, arguments: Sequence[Any], work: Coroutine[Any, Any, Answer]) -> None:
        self._unanswered[request] = cast("asyncio.Task[None]", asyncio.current_task()), arguments
        code, answer = 0, None
        try:
            with closing(work):
                if self._abandoned and (earlier := self._abandoned_before(request)):
                    await asyncio.wait(earlier)
                answer = await work
        except Exception as error:
            code = self._refuse(request, arguments, error)
        if self._unanswered.pop(request, None) is not None:
            self._send(request, answer, code)

    def _abandoned_before(self, request: Request) -> list[asyncio.Task[None]]:
        """List the abandoned changes for which a request must wait. The kernel no longer locks their names, so a program
        could open the wrong file.
        """
        operation = abi.OPERATIONS[request.opcode]
        if operation.name in _READS_OF_NAMES:
            return [task for task, folder_ids in self._abandoned.items() if request.inode_id in folder_ids]
        return list(self._abandoned) if operation.name_count else []

    def _refuse(self, request: Request, arguments: Sequence[Any], error: Exception) -> int:
        """Log a handler's error, and return the errno with which to answer."""
        code = _errno_of(error)
        self.refusals.add(request, arguments, code, getattr(error, "strerror", None))
        return code

    def _send(self, request: Request, answer: Answer, code: int) -> None:
        parts: Sequence[bytes | memoryview] = answer if isinstance(answer, list) else [answer or b""]
        header = abi.OUT_HEADER.pack(abi.OUT_HEADER.size + sum(map(len, parts)), -code, request.unique)
        with suppress(OSError):  # the request was withdrawn, or the file system is unmounted
            os.writev(self._descriptor, [header, *parts])


def _notification(code: int, body: bytes) -> bytes:
    return abi.OUT_HEADER.pack(abi.OUT_HEADER.size + len(body), code, 0) + body


def _errno_of(error: Exception) -> int:
    """Return the errno for a handler's error. Anything but an OSError is a bug, which fails only its request."""
    if isinstance(error, OSError) and error.errno:
        return error.errno
    log.error("this is a bug in ralnode; please report it with these lines", exc_info=error)
    return errno.EIO
