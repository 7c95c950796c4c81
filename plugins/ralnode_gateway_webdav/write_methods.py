"""The handlers of the WebDAV methods that change files or locks: PUT, PROPPATCH, MKCOL, DELETE, COPY, MOVE, LOCK and
UNLOCK.

`app.py` calls them after authentication. Each checks the request's preconditions and the lock table before it changes
the node's tree.
"""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from typing import Final

from starlette.responses import Response

from ralnode.api import Condition, Facts, Item, NodeApi, UsageError
from ralnode_gateway_webdav import documents
from ralnode_gateway_webdav.call import Call
from ralnode_gateway_webdav.checksums import Checksums
from ralnode_gateway_webdav.credentials import is_still_valid
from ralnode_gateway_webdav.destination import destination_of
from ralnode_gateway_webdav.documents import DavError
from ralnode_gateway_webdav.locks import Locks
from ralnode_gateway_webdav.preconditions import check_if, check_preconditions, find
from ralnode_gateway_webdav.properties import read_time, updated
from ralnode_gateway_webdav.read_methods import XML
from ralnode_gateway_webdav.spelling import path_to_write

_LENGTH: Final = re.compile(r"[0-9]{1,19}")


class WriteMethods:
    """The handlers of the methods that change something."""

    def __init__(self, node: NodeApi, locks: Locks) -> None:
        self._node = node
        self._locks = locks

    async def put(self, call: Call) -> Response:
        """Store a file. An existing file is replaced only after all of the new content has arrived and been
        verified.
        """
        if "content-range" in call.headers:
            raise DavError(400, "a part of a file cannot be written; send all of it")
        await self._check_put(call)
        expected = call.headers.get("x-expected-entity-length", "")  # Finder sends no Content-Length
        size_bytes = call.body.size_bytes or (int(expected) if _LENGTH.fullmatch(expected) else 0)
        checksums = Checksums(call.headers)
        pieces = checksums.hash_stream(call.body.pieces())
        staged = await self._node.tree.stage(pieces, path=call.path, size_bytes=size_bytes or None)
        mtime_ms = read_time(call.headers.get("x-oc-mtime", ""))
        try:
            if staged.size_bytes < size_bytes:
                raise DavError(400, f"only {staged.size_bytes} of {size_bytes} bytes have come. Nothing was changed")
            checksums.check_hashed(staged.md5)
            if not is_still_valid(self._node, call.client):
                raise DavError(403, f"the sign-in of {call.client.name} is no longer valid. Nothing was changed")
            existing, only_if = await self._check_put(call)  # again: the content may have taken hours to come
            facts = Facts(mtime_ms, content_type=call.headers.get("content-type", ""))
            item = await self._node.tree.put(call.path, [staged], facts, only_if)
        except Exception:  # a cancelled write may still be committed, so it keeps its content
            await self._node.tree.forget(staged)
            raise
        headers = {"etag": f'"{item.facts.etag}"'} | ({"x-oc-mtime": "accepted"} if mtime_ms else {})
        return Response(status_code=204 if existing else 201, headers=headers)

    async def _check_put(self, call: Call) -> tuple[Item | None, Condition]:
        """Return the file that a PUT would replace, if any, and the condition for the commit. Raises DavError if the
        PUT is not allowed now.
        """
        existing = await find(self._node.tree, call.path)
        if existing is not None and existing.is_folder:
            raise DavError(405, "there is a folder with this name")
        await self._check_parent(call, call.path)
        await self._check(call, call.path, with_all=existing is None)
        return existing, check_preconditions(call, existing)

    async def proppatch(self, call: Call) -> Response:
        body = await call.document()
        item = await self._node.tree.stat(call.path)
        only_if = check_preconditions(call, item)
        await self._check(call, call.path)
        updates = list(documents.read_proppatch(body))
        _, statuses = updated(item, updates)

        def new_facts(current: Item) -> Facts | None:
            facts, _ = updated(current, updates)
            return None if facts == current.facts else facts

        if all(status == 200 for status in statuses.values()):
            try:
                await self._node.tree.update_facts(call.path, new_facts, only_if)
            except UsageError:
                statuses = dict.fromkeys(statuses, 507)
        else:
            statuses = {name: 424 if status == 200 else status for name, status in statuses.items()}
        found: dict[int, list[str]] = {}
        for name, status in statuses.items():
            found.setdefault(status, []).append(documents.element(name))
        text = documents.response(call.href_of(call.path, is_folder=item.is_folder), found)
        return Response(documents.MULTISTATUS + text + documents.MULTISTATUS_END, 207, media_type=XML)

    async def mkcol(self, call: Call) -> Response:
        if call.body.size_bytes or await call.body.whole(0) is None:  # a proxy may send an empty body in chunks
            raise DavError(415, "a folder is made without a body")
        if await find(self._node.tree, call.path):
            raise DavError(405, "there is something with this name already")
        await self._check_parent(call, call.path)
        check_preconditions(call, None)
        await self._check(call, call.path, with_all=True)
        await self._node.tree.make_folder(call.path)
        return Response(status_code=201)

    async def delete(self, call: Call) -> Response:
        if not call.path:
            raise DavError(403, "the whole pool cannot be deleted at once")
        existing = await self._node.tree.stat(call.path)
        _check_depth(call, existing, "infinity")
        await self._check(call, call.path, with_all=True)
        await self._node.tree.delete(call.path, check_preconditions(call, existing))
        self._locks.drop(call.path)
        return Response(status_code=204)

    async def copy_or_move(self, call: Call) -> Response:
        """Copy or move the request's target to its Destination. An item that is already there goes to the trash, if the
        Overwrite header allows that.
        """
        async for _ in call.body.pieces():  # the body is ignored, but a request that is cut off must change nothing
            pass
        new = await path_to_write(self._node.tree, self._locks, call, destination_of(call))
        old, is_move = call.path, call.method == "MOVE"
        may_take = call.grant.may_write(old) if is_move else call.grant.may_read(old)
        if not (old and may_take and new and call.grant.may_write(new)):
            raise DavError(403, f"{call.client.name} may not do that there")
        if f"{new}/".startswith(f"{old}/") or f"{old}/".startswith(f"{new}/"):
            raise DavError(403, "a folder cannot go into itself, nor replace one that it is in")
        source = await self._node.tree.stat(old)
        _check_depth(call, source, *(["infinity"] if is_move else ["0", "infinity"]))
        check_preconditions(call, source)
        await self._check_parent(call, new)
        existing = await find(self._node.tree, new)
        if not call.overwrites and existing is not None:
            raise DavError(412, "there is something with the new name already")
        await self._check(call, new, with_all=True)
        if is_move:
            await self._check(call, old, with_all=True)
        only_if = Condition(is_absent=existing is None)
        if is_move:
            await self._node.tree.move(old, new, only_if, replaces=True)
            self._locks.drop(old)
        else:
            await self._node.tree.copy(source, new, only_if=only_if, is_deep=call.depth != "0", replaces=True)
        return Response(status_code=204 if existing else 201)

    # --- locks ------------------------------------------------------------------------------------------------------

    async def lock(self, call: Call) -> Response:
        """Grant a lock, or refresh one if the request has no body. Locking an unused name creates an empty file."""
        body, existing = await call.document(), await find(self._node.tree, call.path)
        check_preconditions(call, existing)
        await check_if(self._node.tree, self._locks, call)
        if not body:
            lock = self._locks.refresh(call.path, call.tokens, call.lock_holder, call.lock_seconds)
        else:
            _check_depth(call, existing, "0", "infinity")
            wanted, is_deep = documents.read_lockinfo(body), call.depth != "0"
            if existing is None:
                await self._check_parent(call, call.path)
                self._locks.check(call.path, call.tokens, call.lock_holder, with_all=True)
            lock = self._locks.add(
                call.path,
                call.lock_holder,
                call.lock_seconds,
                wanted.owner,
                is_deep=is_deep,
                is_exclusive=wanted.is_exclusive,
            )
            if existing is None:
                try:
                    staged = await self._node.tree.stage(_empty_body())
                    await self._node.tree.put(call.path, [staged], only_if=Condition(is_absent=True))
                except BaseException:
                    self._locks.drop(call.path)
                    raise
        described = lock.described(call.href_of(lock.path, is_folder=existing is not None and existing.is_folder))
        text = f'{documents.HEAD}<D:prop xmlns:D="DAV:"><D:lockdiscovery>{described}</D:lockdiscovery></D:prop>\n'
        headers = {"lock-token": f"<{lock.token}>"} if body else {}
        return Response(text, 200 if existing else 201, headers, media_type=XML)

    async def unlock(self, call: Call) -> Response:
        check_preconditions(call, await find(self._node.tree, call.path))
        await check_if(self._node.tree, self._locks, call)
        self._locks.remove(call.path, call.headers.get("lock-token", "").strip().strip("<>"), call.lock_holder)
        return Response(status_code=204)

    # --- what they share --------------------------------------------------------------------------------------------

    async def _check_parent(self, call: Call, path: str) -> None:
        parent = path.rpartition("/")[0]
        if parent in call.grant.write:
            return  # a granted folder is created with its first file
        existing = await find(self._node.tree, parent)
        if existing is None or not existing.is_folder:
            raise DavError(409, "the folder for it does not exist")

    async def _check(self, call: Call, path: str, *, with_all: bool = False) -> None:
        """Check the `If` header and then the locks, so that a failed condition is reported before a missing lock
        token.
        """
        await check_if(self._node.tree, self._locks, call)
        self._locks.check(path, call.tokens, call.lock_holder, with_all=with_all)


def _check_depth(call: Call, item: Item | None, *allowed: str) -> None:
    """Raise DavError if the item is a folder and the Depth header is not in `allowed`. This keeps a shallow request
    from affecting a whole folder.
    """
    if item is not None and item.is_folder and call.depth not in allowed:
        raise DavError(400, f"{call.method} of a folder needs the depth {' or '.join(allowed)}. Nothing was changed")


async def _empty_body() -> AsyncIterator[bytes]:
    return
    yield b""
