"""Keeps unreadable content from replacing a file.

Copying, moving and restoring write only rows, so they would succeed even with a damaged source. Before such a change
replaces other content, the tree has `ReplacementGuard` read the source. Reading verifies every block, so it also finds
damage that was not known before.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import aclosing, suppress
from functools import partial
from itertools import batched
from typing import Final, TypeAlias

from ralnode.api import Root, UnavailableError
from ralnode.api.limits import GIB, MIB
from ralnode.blocks.reader import Reader
from ralnode.blocks.replica_counts import ReplicaCounter
from ralnode.blocks.small_blocks import SMALL_BYTES_MAX
from ralnode.dag import cid
from ralnode.namespace.model.policy import Policies
from ralnode.namespace.model.rows import DAY_MS, Content, Kind, Row
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.service.database import NamespaceDb

_MOVE_READ_BYTES_MAX: Final = 16 * MIB
"""A larger move reads only the files that `_suspects_to_read` returns, since many programs end every upload with a move."""
_RESTORE_READ_BYTES_MAX: Final = GIB
"""A larger restore reads only the versions that `_suspects_to_read` returns, since its command would otherwise wait for hours."""
_SMALL_FILES_AT_ONCE: Final = 64
"""The most files of one small block that are read together, which is at most 8 MiB."""

Sources: TypeAlias = Callable[[ReadTransaction], Iterable[tuple[str, Row]]]
"""A function that lists the paths that a change would write, each with the row whose content it would get."""


class ReplacementGuard:
    """Checks the sources of a copy, move or restore before the change is made. It changes nothing itself."""

    def __init__(self, namespace_db: NamespaceDb, reader: Reader, copies: ReplicaCounter) -> None:
        self._namespace_db = namespace_db
        self._reader = reader
        self._copies = copies

    async def check_copy(self, sources: Sources) -> None:
        """Raise UnavailableError if a source that would replace a file cannot be read."""
        refuse_unreadable(await self._unreadable(await self._replacements(sources)))

    async def check_move(self, old: str, new: str) -> None:
        """Raise UnavailableError if a moved file that would replace another one cannot be read."""
        suspects = await self._replacements(partial(relocated, old=old, new=new))
        if sum(content.size_bytes for content in suspects.values()) > _MOVE_READ_BYTES_MAX:
            suspects = await self._suspects_to_read(suspects)
        refuse_unreadable(await self._unreadable(suspects))

    async def unreadable_among(self, earlier_rows: Sequence[Row]) -> list[str]:
        """Return the paths of the earlier versions that differ from today's and cannot be read."""
        suspects = await self._replacements(lambda _txn: ((row.path, row) for row in earlier_rows))
        if len(suspects) > 1 and sum(content.size_bytes for content in suspects.values()) > _RESTORE_READ_BYTES_MAX:
            suspects = await self._suspects_to_read(suspects)
        return await self._unreadable(suspects)

    async def unreadable_returning(self, earlier_rows: Sequence[Row]) -> list[str]:
        """Return the paths of the earlier versions that would replace nothing, and cannot be read."""

        def find(txn: ReadTransaction) -> dict[str, Content]:
            files = [row for row in earlier_rows if row.content.kind is Kind.FILE and row.content.root]
            return {row.path: row.content for row in files if not txn.table.exists(row.path)}

        contents = await self._namespace_db.read(find)
        whole = await self._copies.whole(content.root for content in contents.values())
        return await self._unreadable({path: each for path, each in contents.items() if each.root not in whole})

    async def _suspects_to_read(self, contents: Mapping[str, Content]) -> dict[str, Content]:
        """Return the contents that seem to lack blocks, and those that would replace a file whose old version is kept
        for less than a day.
        """

        def find_unkept(txn: ReadTransaction) -> set[str]:
            policies = Policies(txn.table)
            return {path for path in contents if policies.at(path).keep_seconds * 1000 < DAY_MS}

        unkept = await self._namespace_db.read(find_unkept)
        whole = await self._copies.whole(content.root for path, content in contents.items() if path not in unkept)
        return {path: content for path, content in contents.items() if path in unkept or content.root not in whole}

    async def _replacements(self, sources: Sources) -> dict[str, Content]:
        """Return, by path, the contents of files that would replace different content."""

        def find(txn: ReadTransaction) -> dict[str, Content]:
            files = [(path, row.content) for path, row in sources(txn) if row.content.kind is Kind.FILE]
            return {path: new for path, new in files if new.root and _has_other_content(txn, path, new.root)}

        return await self._namespace_db.read(find)

    async def _unreadable(self, contents: Mapping[str, Content]) -> list[str]:
        readable: set[Root] = set()
        small = {content.root for content in contents.values() if _is_small_block(content)}
        for roots in batched(small, _SMALL_FILES_AT_ONCE, strict=False) if len(small) > 1 else ():
            with suppress(UnavailableError):  # each of these files is then tried alone
                await self._reader.check_blocks(roots)
                readable.update(roots)
        doubtful = {path: content for path, content in contents.items() if content.root not in readable}
        return sorted([path for path, content in doubtful.items() if not await self._is_readable(content)])

    async def _is_readable(self, content: Content) -> bool:
        try:  # `Reader.content` is not used, because it may answer from memory
            file = await self._reader.dag(content.root, "", cid.to_text(content.root))
            async with aclosing(file.read(0, content.size_bytes)) as pieces:
                async for _ in pieces:
                    pass
        except UnavailableError:
            return False
        return True


def relocated(txn: ReadTransaction, old: str, new: str) -> Iterable[tuple[str, Row]]:
    """List the rows at and below `old`, with the paths that they would have at `new`. The list is empty if nothing
    exists at `new`, since nothing would be replaced.
    """
    return [(new + path[len(old) :], row) for path, row in txn.below(old)] if txn.table.exists(new) else []


def refuse_unreadable(paths: list[str]) -> None:
    """Raise UnavailableError if there are paths whose new content cannot be read."""
    if paths:
        more = f" and {len(paths) - 1:,} more" if len(paths) > 1 else ""
        raise UnavailableError(
            f"{paths[0]}{more} would be replaced by content that cannot be read: it is damaged, or on machines that are "
            "offline. Nothing was changed. See: ralnode status"
        )


def _is_small_block(content: Content) -> bool:
    is_one_block = cid.is_hash(content.root) and cid.codec_of(content.root) == cid.RAW
    return is_one_block and content.size_bytes <= SMALL_BYTES_MAX


def _has_other_content(txn: ReadTransaction, path: str, root: Root) -> bool:
    row = txn.table.shown_at(path)
    return txn.table.has_below(path) if row is None else row.content.root != root
