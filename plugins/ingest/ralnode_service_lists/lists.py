"""The service `lists`, which saves the lists of files that this node follows and runs a `Follower` for each.

Lists belong to a node, not to the pool. A list file is on one machine, and one fetching node is enough to bring the
files to all.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Sequence
from dataclasses import asdict, astuple, replace
from pathlib import Path
from typing import Final
from urllib.parse import unquote, urlsplit

from ralnode.api import Context, LocalError, NotFoundError, UnavailableError, UsageError
from ralnode.api.files import atomic_write
from ralnode.api.httpaddress import GatewayAddress
from ralnode.api.limits import RESERVED_PREFIX
from ralnode.api.paths import check_path
from ralnode_service_lists.follower import Follower
from ralnode_service_lists.model import Followed, ListStatus
from ralnode_service_lists.reader import URLS

FILE: Final = "lists.json"
"""The file that names the followed lists. It is in the data folder, so that a backup includes it."""
LISTS_MAX: Final = 100


class Lists:
    """An implementation of `ralnode.api.Service` with one task for each followed list."""

    def __init__(self, context: Context) -> None:
        self.node_name = context.settings.name
        self._path = context.settings.data_dir / FILE
        self._node = context.node
        self._followers: dict[str, Follower] = {}
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._failures = asyncio.Queue[Exception]()
        self._changing = asyncio.Lock()
        self._is_stopped = False
        self._load_failure = ""

    async def start(self) -> None:
        """Follow the saved lists again. A damaged file is a warning, so that `follow` can replace it."""
        try:
            saved = await asyncio.to_thread(self._saved)
        except (OSError, ValueError, TypeError, LookupError, RecursionError, UsageError) as error:
            self._load_failure = f"{self._path} cannot be read: no list is followed now ({error}). Follow them again"
            self._node.note("warning", self._load_failure)
            return
        for followed in saved:
            self._start(Follower(followed, self._node))

    async def wait(self) -> None:
        raise await self._failures.get()

    async def stop(self) -> None:
        async with self._changing:
            self._is_stopped = True
            await _end(list(self._tasks.values()))

    async def follow(self, followed: Followed) -> ListStatus:
        """Follow a list, or change its options. Raises RalnodeError, nothing changed, when the list cannot be read."""
        followed = _checked(followed)
        if followed.to.startswith(RESERVED_PREFIX):
            raise UsageError(
                f"names that begin with {RESERVED_PREFIX!r} belong to ralnode itself. Nothing was changed. "
                "Choose another folder: --to"
            )
        follower = Follower(followed, self._node)
        try:
            await follower.reread()
        except UsageError as error:
            raise UsageError(f"{followed.where} is no list of files: {error}. Nothing was changed") from None
        async with self._changing:
            if followed.where not in self._followers and len(self._followers) >= LISTS_MAX:
                raise UsageError(f"{LISTS_MAX} lists are followed already. Nothing was changed")
            others = [each.followed for where, each in self._followers.items() if where != followed.where]
            twin = next((each for each in others if each.to == followed.to), None)
            if twin is not None:
                raise UsageError(
                    f"{twin.where} goes into {followed.to} already. Nothing was changed. Choose another folder: --to"
                )
            await self._save([*others, followed])
            await self._stop(followed.where)
            self._start(follower)
        return await follower.status()

    async def unfollow(self, where: str) -> ListStatus:
        """Stop following a list and return its last status. Its files stay in the pool. Raises NotFoundError."""
        async with self._changing:
            follower = self._followers.get(where)
            if follower is None:
                known = ", ".join(self._followers) or "none"
                raise NotFoundError(f"this machine does not follow {where[:200]!r}. It follows: {known}")
            before = await follower.status()
            await self._save([each.followed for each in self._followers.values() if each is not follower])
            await self._stop(where)
            await follower.forget()
        return before

    async def status(self) -> Sequence[ListStatus]:
        return [await follower.status() for follower in list(self._followers.values())]

    def warning(self) -> str:
        """Describe the trouble of every followed list, and of the service itself."""
        return "; ".join(filter(None, [*(each.warning for each in self._followers.values()), self._load_failure]))

    def _start(self, follower: Follower) -> None:
        where = follower.followed.where
        self._followers[where] = follower
        self._tasks[where] = asyncio.create_task(self._run(follower), name=f"list {where}")

    async def _run(self, follower: Follower) -> None:
        try:
            await follower.run()
        except Exception as error:
            self._failures.put_nowait(error)

    async def _stop(self, where: str) -> None:
        if where in self._followers:
            del self._followers[where]
            await _end([self._tasks.pop(where)])

    async def _save(self, followed: Sequence[Followed]) -> None:
        if self._is_stopped:
            raise UnavailableError("the service lists has just stopped. Nothing was changed; try again")
        data = json.dumps({"lists": [asdict(each) for each in followed]}, indent=1).encode()
        try:
            await asyncio.to_thread(atomic_write, self._path, data)
        except OSError as error:
            raise LocalError(f"cannot write {self._path}: {error.strerror}. Nothing was changed") from error
        self._load_failure = ""

    def _saved(self) -> list[Followed]:
        try:
            found = [Followed(**each) for each in json.loads(self._path.read_bytes())["lists"][:LISTS_MAX]]
        except FileNotFoundError:
            return []
        if any(list(map(type, astuple(each))) != [str, str, str, bool] for each in found):
            raise TypeError("where, to and gateway must be texts, and mirror true or false")
        return [_checked(each) for each in found]


def _checked(followed: Followed) -> Followed:
    """Validate a list's location and options, and fill in the default folder. Raises UsageError."""
    where = followed.where
    if not where.isprintable() or not (where.startswith(URLS) or Path(where).is_absolute()):
        raise UsageError(f"{where[:200]!r} is neither a URL nor an absolute path")
    if where.startswith(URLS):
        GatewayAddress.of_document(where)
    if followed.gateway:
        GatewayAddress.parse(followed.gateway)
    name = Path(unquote(urlsplit(where).path) if where.startswith(URLS) else where).stem
    to = followed.to.strip("/") or name or "sources"
    try:
        return replace(followed, to=check_path(to))
    except ValueError as error:
        raise UsageError(f"{to[:80]!r} cannot be a folder: {error}. Choose one with --to") from None


async def _end(tasks: Sequence[asyncio.Task[None]]) -> None:
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
