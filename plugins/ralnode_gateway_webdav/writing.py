"""What changes files and folders: PUT, PROPPATCH, MKCOL, DELETE, COPY, MOVE; and LOCK, UNLOCK."""

from __future__ import annotations

import hashlib
import re
from collections.abc import AsyncIterator
from typing import Final

from starlette.responses import Response

from ralnode.api import ANY, Condition, Facts, Item, NodeApi, NotFoundError, UsageError
from ralnode.api.httpconditions import status_of
from ralnode_gateway_webdav.call import Call, href_of, path_in
from ralnode_gateway_webdav.conditions import StateList
from ralnode_gateway_webdav.documents import (
    HEAD,
    MULTISTATUS,
    MULTISTATUS_END,
    DavError,
    element,
    read_lockinfo,
    read_proppatch,
    response,
)
from ralnode_gateway_webdav.locks import Locks
from ralnode_gateway_webdav.properties import OTHERS, read_time, updated
from ralnode_gateway_webdav.reading import XML
from ralnode_gateway_webdav.spelling import path_to_find

_CONDITIONS: Final = ("if", "if-match", "if-none-match", "if-unmodified-since")
_LENGTH: Final = re.compile(r"[0-9]{1,19}")
_CHECKSUM: Final = re.compile(r"(MD5|SHA1):([0-9a-f]+)", re.IGNORECASE)


class Writing:
    def __init__(self, node: NodeApi, locks: Locks) -> None:
        self._node = node
        self._locks = locks

    async def put(self, call: Call) -> Response:
        """The old file stays whole until all of the new one is here."""
        if "content-range" in call.headers:
            raise DavError(400, "a part of a file cannot be written; send all of it")
        await self._check_put(call)
        expected = call.headers.get("x-expected-entity-length", "")  # Finder sends no Content-Length
        size_bytes = call.body.size_bytes or (int(expected) if _LENGTH.fullmatch(expected) else 0)
        checked = _Checked(call.body.pieces(), call.headers.get("oc-checksum", ""))
        staged = await self._node.tree.stage(checked.pieces(), path=call.path, size_bytes=size_bytes or None)
        mtime_ms = read_time(call.headers.get("x-oc-mtime", ""))
        try:
            if staged.size_bytes < size_bytes:
                raise DavError(400, f"only {staged.size_bytes} of {size_bytes} bytes have come. Nothing was changed")
            if not checked.is_right(staged.md5):
                raise DavError(400, "the file came damaged: its checksum is another one. Nothing was changed")
            if self._node.program_keys().get(call.key.name) != call.key:
                raise DavError(403, f"the key {call.key.name} is no longer valid. Nothing was changed")
            there, only_if = await self._check_put(call)  # again: the content may have taken hours to come
            before = there.facts if there else Facts()
            own = {name: value for name, value in before.meta.items() if name == OTHERS}
            facts = Facts(mtime_ms, before.is_executable, content_type=call.headers.get("content-type", ""), meta=own)
            item = await self._node.tree.put(call.path, [staged], facts, only_if)
        except Exception:  # not when cancelled: then it may still get its name
            await self._node.tree.forget(staged)
            raise
        headers = {"etag": f'"{item.facts.etag}"'} | ({"x-oc-mtime": "accepted"} if mtime_ms else {})
        return Response(status_code=204 if there else 201, headers=headers)

    async def _check_put(self, call: Call) -> tuple[Item | None, Condition]:
        """What is there, and what must be there when the new file gets its name. Raises DavError."""
        there = await self._find(call.path)
        if there is not None and there.is_folder:
            raise DavError(405, "there is a folder with this name")
        await self._check_parent(call, call.path)
        await self._check(call, call.path, with_all=there is None)
        return there, _unchanged(call, there)

    async def proppatch(self, call: Call) -> Response:
        body = await call.document()
        item = await self._node.tree.stat(call.path)
        await self._check(call, call.path)
        facts, statuses = updated(item, read_proppatch(body))
        if all(status == 200 for status in statuses.values()):
            try:
                await self._node.tree.set_facts(call.path, facts)
            except UsageError:
                statuses = dict.fromkeys(statuses, 507)
        else:
            statuses = {name: 424 if status == 200 else status for name, status in statuses.items()}
        found: dict[int, list[str]] = {}
        for name, status in statuses.items():
            found.setdefault(status, []).append(element(name))
        text = response(href_of(call.path, is_folder=item.is_folder), found)
        return Response(MULTISTATUS + text + MULTISTATUS_END, 207, media_type=XML)

    async def mkcol(self, call: Call) -> Response:
        if not call.body.is_read:
            raise DavError(415, "a folder is made without a body")
        if await self._find(call.path):
            raise DavError(405, "there is something with this name already")
        await self._check_parent(call, call.path)
        await self._check(call, call.path, with_all=True)
        await self._node.tree.make_folder(call.path)
        return Response(status_code=201)

    async def delete(self, call: Call) -> Response:
        if not call.path:
            raise DavError(403, "the whole pool cannot be deleted at once")
        there = await self._node.tree.stat(call.path)
        await self._check(call, call.path, with_all=True)
        await self._node.tree.delete(call.path, _unchanged(call, there))
        self._locks.drop(call.path)
        return Response(status_code=204)

    async def check_source(self, call: Call) -> None:
        """Before it is copied or moved. Raises DavError."""
        _unchanged(call, await self._find(call.path))

    async def copy_or_move(self, call: Call, new: str) -> Response:
        """What is at `new` goes into the trash, if the client allows that."""
        old, is_move = call.path, call.method == "MOVE"
        if not (old and call.key.allows(old, writes=is_move) and new and call.key.allows(new, writes=True)):
            raise DavError(403, f"{call.key.name} may not do that there")
        if f"{new}/".startswith(f"{old}/") or f"{old}/".startswith(f"{new}/"):
            raise DavError(403, "a folder cannot go into itself, nor replace one that it is in")
        source = await self._node.tree.stat(old)
        await self._check_parent(call, new)
        there = await self._find(new)
        if there is not None and call.headers.get("overwrite", "T").strip().upper() == "F":
            raise DavError(412, "there is something with the new name already")
        await self._check(call, new, with_all=True)
        if is_move:
            await self._check(call, old, with_all=True)
        only_if = Condition(is_absent=there is None)
        if is_move:
            await self._node.tree.move(old, new, only_if, replaces=True)
            self._locks.drop(old)
        else:
            await self._node.tree.copy(source, new, only_if=only_if, is_deep=call.depth != "0", replaces=True)
        return Response(status_code=204 if there else 201)

    # --- locks ------------------------------------------------------------------------------------------------------

    async def lock(self, call: Call) -> Response:
        """With a name that is free it makes an empty file."""
        body, there = await call.document(), await self._find(call.path)
        await self._check_if(call)
        if not body:
            lock = self._locks.refresh(call.path, call.tokens, call.key.name, call.lock_seconds)
        else:
            wish, is_deep = read_lockinfo(body), call.depth != "0"
            if there is None:
                await self._check_parent(call, call.path)
                self._locks.check(call.path, call.tokens, call.key.name, with_all=True)
            lock = self._locks.add(
                call.path, call.key.name, call.lock_seconds, wish.owner, is_deep=is_deep, is_exclusive=wish.is_exclusive
            )
            if there is None:
                try:
                    staged = await self._node.tree.stage(_nothing())
                    await self._node.tree.put(call.path, [staged], only_if=Condition(is_absent=True))
                except BaseException:
                    self._locks.drop(call.path)
                    raise
        described = lock.described(href_of(lock.path, is_folder=there is not None and there.is_folder))
        text = f'{HEAD}<D:prop xmlns:D="DAV:"><D:lockdiscovery>{described}</D:lockdiscovery></D:prop>\n'
        headers = {"lock-token": f"<{lock.token}>"} if body else {}
        return Response(text, 200 if there else 201, headers, media_type=XML)

    async def unlock(self, call: Call) -> Response:
        self._locks.remove(call.path, call.headers.get("lock-token", "").strip().strip("<>"), call.key.name)
        return Response(status_code=204)

    # --- what they share --------------------------------------------------------------------------------------------

    async def _find(self, path: str) -> Item | None:
        try:
            return await self._node.tree.stat(path)
        except NotFoundError:
            return None

    async def _check_parent(self, call: Call, path: str) -> None:
        parent = path.rpartition("/")[0]
        if parent == call.key.folder:
            return  # it is made with the first file
        there = await self._find(parent)
        if there is None or not there.is_folder:
            raise DavError(409, "the folder for it does not exist")

    async def _check(self, call: Call, path: str, *, with_all: bool = False) -> None:
        """A condition that fails comes first, then a lock whose token is missing."""
        await self._check_if(call)
        self._locks.check(path, call.tokens, call.key.name, with_all=with_all)

    async def _check_if(self, call: Call) -> None:
        lists = call.conditions
        if lists and not any([await self._holds(call, each) for each in lists]):
            raise DavError(412, "the If header does not hold: a lock has ended, or the file has changed")

    async def _holds(self, call: Call, conditions: StateList) -> bool:
        path = await path_to_find(self._node.tree, call, path_in(conditions.url)) if conditions.url else call.path
        item = await self._find(path)
        tokens = {lock.token for lock in self._locks.covering(path)}
        etag = item.facts.etag if item else ""
        return all(
            (state.token in tokens if state.token else state.etag == etag) == state.is_wanted
            for state in conditions.states
        )


def _unchanged(call: Call, there: Item | None) -> Condition:
    """For a request with conditions: that `there`, for which they hold, is still there at the moment of the change. Raises DavError."""
    etag, mtime_seconds = (there.facts.etag, there.facts.mtime_ms / 1000) if there else (None, None)
    if status_of(call.headers, etag, mtime_seconds, is_read=False) == 412:
        raise DavError(412, "the file has changed. Nothing was changed by this request")
    if not any(name in call.headers for name in _CONDITIONS):
        return ANY
    return Condition(is_absent=True) if etag is None else Condition(etags=frozenset({etag}))


class _Checked:
    """The pieces of a file whose client has said its checksum. MD5 is worked out by the tree."""

    def __init__(self, source: AsyncIterator[bytes], said: str) -> None:
        self._source = source
        found = _CHECKSUM.search(said)
        self._kind, self._expected = (found[1].upper(), found[2].lower()) if found else ("", "")
        self._sha1 = hashlib.sha1(usedforsecurity=False)

    async def pieces(self) -> AsyncIterator[bytes]:
        async for piece in self._source:
            if self._kind == "SHA1":
                self._sha1.update(piece)
            yield piece

    def is_right(self, md5: str) -> bool:
        return self._expected == {"SHA1": self._sha1.hexdigest(), "MD5": md5, "": ""}[self._kind]


async def _nothing() -> AsyncIterator[bytes]:
    return
    yield b""
