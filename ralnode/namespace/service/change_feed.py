"""`ChangeFeed` passes the namespace's committed changes to the engine as events. `NamespaceDb` owns it.

Large changes are split into parts, so that they neither block the event loop nor take much memory.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import islice
from typing import Any, Final

from ralnode.api import RalnodeError, Root
from ralnode.engine.events import ContentsChanged, Event, Listed, NamesChanged
from ralnode.namespace.model.content_refs import Position
from ralnode.namespace.store import NamespaceStore

PART_CONTENTS_MAX: Final = 1000
"""The most contents in one event. The engine takes 20 ms for that many on a slow core."""
_PART_LEAVES_MAX: Final = 50_000


@dataclass(eq=False)
class ChangeFeed:
    """The source of the engine's namespace events. The caller must hold off other changes during each call. `_in_writer`
    runs a function in the table's writer thread.
    """

    _names: NamespaceStore
    _in_writer: Callable[[Callable[[], Any]], Awaitable[Any]]
    _emit_event: Callable[[Event], None]
    _on_failure: Callable[[], None]
    has_failed: bool = False
    """Whether some contents could not be read. The engine must then treat no block as unused until all contents are
    sent again.
    """

    def __post_init__(self) -> None:
        self._names.inline_contents_max = PART_CONTENTS_MAX

    async def emit(self, changed: NamesChanged) -> None:
        """Send a committed change to the engine. Its version vector goes last, because peers take that as proof that
        this node knows the whole change.
        """
        is_streamed = bool(changed.streamed or changed.streamed_erased)
        if not (is_streamed or self.has_failed) and len(changed.blocks) <= 1:
            self._emit_event(changed)
            return
        await self.emit_contents(changed.streamed, changed.streamed_erased)
        blocks = changed.blocks
        if len(parts := list(_in_parts(blocks))) > 1:
            self._emit_event(ContentsChanged(changed.sources))
            for part in parts:
                self._emit_event(ContentsChanged(blocks=part))
                await self._in_writer(lambda: None)  # lets others use the event loop
            blocks = ()
        is_incomplete = changed.is_incomplete or self.has_failed
        self._emit_event(replace(changed, blocks=blocks, streamed=(), streamed_erased=(), is_incomplete=is_incomplete))

    async def emit_contents(self, roots: Iterable[Root], erased: Iterable[Root] = ()) -> None:
        """Send the current state of these contents. Those in `erased` that no row has are reported as erased."""
        try:
            for each, are_erased in ((iter(erased), True), (iter(roots), False)):
                while part := set(islice(each, PART_CONTENTS_MAX)):
                    describe = partial(self._names.describe_contents, part, are_erased=are_erased)
                    self._emit_event(await self._in_writer(describe))
        except RalnodeError:
            self._fail()

    async def emit_next_contents(self, position: Position) -> Position | None:
        """Send the contents of the rows after a cursor. Return the next cursor, or None at the end or if they cannot be
        read.
        """
        try:
            sources, following = await self._in_writer(partial(self._names.sources_after, position, PART_CONTENTS_MAX))
        except RalnodeError:
            self._fail()
            return None
        self._emit_event(ContentsChanged(tuple(sources)))
        return following  # type: ignore[no-any-return]

    async def describe_postponed(self) -> NamesChanged | None:
        """Return `NamespaceStore.describe_postponed`, or None if the contents cannot be read."""
        try:
            return await self._in_writer(self._names.describe_postponed)  # type: ignore[no-any-return]
        except RalnodeError:
            self._fail()
            return None

    def _fail(self) -> None:
        self.has_failed = True
        self._emit_event(ContentsChanged(has_failed=True))
        self._on_failure()


def _in_parts(blocks: Sequence[Listed]) -> Iterator[tuple[Listed, ...]]:
    start = leaf_count = 0
    for at, each in enumerate(blocks):
        if at - start >= PART_CONTENTS_MAX or leaf_count >= _PART_LEAVES_MAX:
            yield tuple(blocks[start:at])
            start, leaf_count = at, 0
        leaf_count += len(each.held)
    yield tuple(blocks[start:])
