"""Gives gateways and pages of the first release the `context.node` that they were written for. plugins.py wraps the
node in `NodeAdapter` if a plugin's source (see usage.py) mentions a method that has changed.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any, Protocol

from ralnode.api.model import NodeInfo, Root, Source
from ralnode.api.roles.surface import NodeApi, Reading
from ralnode.compat.api.usage import PluginCode


class NodeControl(NodeApi, Protocol):
    """The interface that a node had in the first release, where it differs from `NodeApi`."""

    def sources(self) -> Sequence[Source]:
        """List the contents that have a name now."""
        ...

    def was_removed(self, root: Root) -> bool:
        """Tell whether this content is only in the trash."""
        ...

    def holders(self, root: Root) -> Sequence[NodeInfo] | None:  # type: ignore[override]
        """List the nodes that can serve this content, which all live ones can; None if there is no such content."""
        ...

    async def pull(self, url: str, cid: bytes, name: str) -> Mapping[str, Any]:  # type: ignore[override]
        """Add the file or folder `cid` from the trustless gateway at `url`."""
        ...


class NodeAdapter:
    """A wrapper of the node that implements both `NodeApi` and `NodeControl`. Where the two conflict, it behaves as the
    plugin's code expects.
    """

    def __init__(self, node: NodeApi, code: PluginCode) -> None:
        self._node = node
        self._expects_triples = code.expects_triples()
        if code.expects_plain_holders():
            self.holders = self._holders

    def __getattr__(self, name: str) -> Any:
        return getattr(self._node, name)

    def was_removed(self, root: Root) -> bool:
        found = self._node.find(root)
        return found is not None and not found.entries

    def _holders(self, root: Root) -> Sequence[NodeInfo] | None:
        found = self._node.find(root)
        return self._node.nodes() if found and found.entries else None

    async def pull(self, places: Sequence[str] = (), *args: Any, **kwargs: Any) -> Mapping[str, Any]:
        places = kwargs.pop("url", places)
        if "name" in kwargs:
            kwargs["path"] = kwargs.pop("name")
        return await self._node.pull([places] if isinstance(places, str) else places, *args, **kwargs)

    async def open(self, reference: str) -> Reading | ReadingAdapter:
        reading = await self._node.open(reference)
        return ReadingAdapter(reading) if self._expects_triples else reading


class ReadingAdapter:
    """A wrapper of a `Reading` that yields a folder's entries as (name, CID, size) tuples."""

    def __init__(self, reading: Reading) -> None:
        self._reading = reading

    def __getattr__(self, name: str) -> Any:
        return getattr(self._reading, name)

    async def entries(self) -> AsyncIterator[tuple[str, bytes, int]]:
        async for listed in self._reading.entries():
            yield listed.name, listed.cid, listed.size_bytes
