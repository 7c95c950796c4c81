"""Creates, lists, revokes and opens shared links, which let a visitor read one file or folder without an account.

A link is a hidden row that holds a digest of the link's secret. The path that a visitor sends is taken literally, never
as a time, a CID or another spelling, so that it cannot lead out of the shared folder.
"""

from __future__ import annotations

import base64
import hmac
import re
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from ralnode.access.passwords import check_new_password, encode_password
from ralnode.api import Identity, Instant, Listed, NotFoundError, Reading, UsageError
from ralnode.api.access import LockedLinkError
from ralnode.blocks.reader import CurrentTree
from ralnode.engine.cluster.features import LINK_PASSWORDS
from ralnode.files.tree.access import NamespaceAccess, check_not_hidden
from ralnode.namespace.model import shared_links as rows
from ralnode.namespace.model.rows import check_path, split
from ralnode.namespace.model.shared_links import ID_CHARS, LinkTarget, SharedLink
from ralnode.namespace.model.users import owner_allows, users_in
from ralnode.namespace.query.queries import DirEntry, ReadTransaction
from ralnode.namespace.service.database import NamespaceDb
from ralnode.util.filenames import escape_name

LINK_SECONDS_MAX: Final = 3650 * 86_400
_SECRET_BYTES: Final = 20
_SECRET: Final = re.compile(r"[a-z2-7]{32}")
"""The form of a secret. It has only letters and digits, which no chat program cuts off the end of a URL."""
_NOTHING: Final = "this link opens nothing"


class SharedLinks:
    """The pool's shared links. Their secrets are hashed with the cluster's secret, so `ralnode rotate` ends all
    links.
    """

    def __init__(
        self,
        identity: Identity,
        namespace: NamespaceAccess,
        now: Callable[[], Instant],
        require_feature: Callable[[str, str], Awaitable[None]],
    ) -> None:
        self._identity = identity
        self._namespace = namespace
        self._require_feature = require_feature
        self._now = now

    async def add(
        self, path: str, seconds: float, owner_id: str = "", password: str | None = None
    ) -> tuple[SharedLink, str]:
        """Create a link that lasts for `seconds`, and return it with its secret, which is not stored.

        Raise UsageError for an invalid duration, path or password, NotFoundError if the path does not exist, and RefusedError if
        the link cannot be written.
        """
        if not 1 <= seconds <= LINK_SECONDS_MAX:
            raise UsageError("a link lasts from a second to ten years. Nothing was changed")
        path = await self._namespace.reader.resolve(path.strip("/"))
        try:
            check_path(path)
        except ValueError as error:
            raise UsageError(f"say which file or folder to share: {error}. Nothing was changed") from None
        check_not_hidden(path)
        if (await self._namespace.reader.open(path)).kind == "symlink":
            raise UsageError(f"{path} is a symbolic link; share what it points to. Nothing was changed")
        secret, now_ms = base64.b32encode(secrets.token_bytes(_SECRET_BYTES)).decode().lower(), self._now().unix_ms
        expires_ms = now_ms + round(seconds * 1000)
        link = SharedLink(self._digest(secret), self._pool(), path, now_ms, expires_ms, owner_id=owner_id)
        if password is not None:
            check_new_password(password)
            await self._require_feature(LINK_PASSWORDS, "a link with a password")
            link = replace(link, password_digest=self._digest(self._ticket(secret, password)))
        return await self._namespace.change(partial(rows.add_link, requested=link)), secret

    async def all(self) -> list[tuple[SharedLink, bool]]:
        """List the links that have not ended, each with whether its file or folder is still there."""
        pool, now_ms = self._pool(), self._now().unix_ms

        def read(txn: ReadTransaction) -> list[tuple[SharedLink, bool]]:
            live = (each for each in rows.links_in(txn) if rows.is_live(each, pool, now_ms))
            users = users_in(txn.table)
            allowed = (each for each in live if owner_allows(users, each.owner_id, each.grant))
            return [(each, rows.find_through(txn, each) is not None) for each in allowed]

        return await self._namespace.read(read)

    async def remove(self, id_or_url: str, owner_id: str = "") -> SharedLink:
        """Revoke a link by its id or URL. Raise NotFoundError if there is no such link, and RefusedError if this node
        may not change the namespace now. With `owner_id`, only that user's links are found.
        """
        secret = _SECRET.search(id_or_url.partition("/s/")[2] or id_or_url)
        link_id = self._digest(secret[0])[:ID_CHARS] if secret else id_or_url
        if not re.fullmatch(f"[0-9a-f]{{{ID_CHARS}}}", link_id):
            raise NotFoundError("there is no such link; give its URL, or its ID from: ralnode link list")
        return await self._namespace.remove(partial(rows.remove_link, link_id=link_id, owner_id=owner_id))

    async def unlock(self, secret: str, password: str) -> str:
        """Return the ticket that opens a link with a password. Raise the errors of `open`."""
        ticket = self._ticket(secret, password)
        await self.open(secret, "", ticket)
        return ticket

    async def open(self, secret: str, rest: str, ticket: str = "") -> Reading:
        """Open the path `rest` below the link with this secret. Raise the same NotFoundError for a wrong secret, an
        expired link and a missing file. Raise LockedLinkError if the link has a password and the ticket is wrong.
        """
        self._namespace.check_clock()  # a wrong clock cannot tell what has expired
        if not _SECRET.fullmatch(secret) or (rest and not _is_path(rest)):
            raise NotFoundError(_NOTHING)
        link, found = await self._namespace.read(
            partial(self._find, digest=self._digest(secret), rest=rest, ticket=ticket)
        )
        reader, row = self._namespace.reader, found.entry.row
        if row is not None and found.rest:
            opened: Reading = await reader.dag(row.content.root, found.rest, found.rest, searches_caches=True)
            opened.name = split(found.rest)[1]
        else:
            opened = await reader.opened(_SharedRows(self._namespace.db, link), found.entry)
        if opened.kind == "symlink":
            raise NotFoundError(_NOTHING)
        return _confined(opened)

    def _find(self, txn: ReadTransaction, digest: str, rest: str, ticket: str) -> tuple[SharedLink, LinkTarget]:
        link = rows.link_with_id(txn, digest[:ID_CHARS])
        if (
            link is None
            or not hmac.compare_digest(link.digest.encode(), digest.encode())
            or not rows.is_live(link, self._pool(), self._now().unix_ms)
            or (link.owner_id and not owner_allows(users_in(txn.table), link.owner_id, link.grant))
        ):
            raise NotFoundError(_NOTHING)
        if link.password_digest and not hmac.compare_digest(
            link.password_digest.encode(), self._digest(ticket).encode()
        ):
            raise LockedLinkError("this link needs its password")
        if (found := rows.find_through(txn, link, rest)) is None:
            raise NotFoundError(_NOTHING)
        return link, found

    def _digest(self, secret: str) -> str:
        return self._identity.derive("shared link", secret.encode()).hex()

    def _ticket(self, secret: str, password: str) -> str:
        """Hash a link's password with its secret. The secret is stored nowhere, so the hash need not be slow."""
        return self._identity.derive("password of a shared link", encode_password(f"{secret} {password}")).hex()

    def _pool(self) -> str:
        return self._identity.derive("pool of shared links", length=8).hex()


class _SharedRows(CurrentTree):
    """The current tree, without the entries that a link does not share."""

    def __init__(self, namespace_db: NamespaceDb, link: SharedLink) -> None:
        super().__init__(namespace_db)
        self._link = link

    async def list(self, folder: str) -> AsyncIterator[Sequence[DirEntry]]:
        async for page in super().list(folder):
            yield [entry for entry in page if await self._is_shared(entry)]

    async def _is_shared(self, entry: DirEntry) -> bool:
        if entry.row is not None and not entry.is_folder:
            return rows.is_shared_row(self._link, entry.row)
        return await self._namespace_db.read(partial(rows.is_shared, link=self._link, entry=entry))


class _SharedFolder:
    """The `Reading` of a folder behind a link. In a folder that was added by its CID, it hides symbolic links and names
    that are not a single valid path component.
    """

    def __init__(self, folder: Reading) -> None:
        self.name, self.cid, self.kind, self.target = folder.name, folder.cid, folder.kind, folder.target
        self.size_bytes, self.mtime_ms, self.is_executable = folder.size_bytes, folder.mtime_ms, folder.is_executable
        self._folder = folder

    def read(self, offset: int = 0, length: int | None = None) -> AsyncIterator[bytes]:
        return self._folder.read(offset, length)

    async def entries(self) -> AsyncIterator[Listed]:
        async for listed in self._folder.entries():
            if listed.is_folder is not None:
                yield listed
                continue
            name, child = escape_name(listed.name.encode("utf-8", "surrogateescape")), await self._folder.child(listed)
            if child.kind != "symlink" and "/" not in name and _is_path(name):
                yield listed._replace(name=name, size_bytes=child.size_bytes, is_folder=child.kind == "directory")

    async def child(self, listed: Listed) -> Reading:
        return _confined(await self._folder.child(listed))


def _confined(opened: Reading) -> Reading:
    return _SharedFolder(opened) if opened.kind == "directory" else opened


def _is_path(path: str) -> bool:
    try:
        check_path(path)
    except ValueError:
        return False
    return True
