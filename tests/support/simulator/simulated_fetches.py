"""The part of a simulated node's shell that carries out the engine's effects on blocks, in virtual time.

It fetches leaves and interior nodes from peers, copies linked blocks, and lists, keeps, releases and deletes blocks on
the simulated disk. Each fetch reports its end to the engine exactly once.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass

import numpy as np

from ralnode.api import Block, BlockKey, Held, StorageError
from ralnode.dag import cid
from ralnode.engine import events as ev
from ralnode.engine.events import Effect
from simulator.world import Machine, Shell


@dataclass(slots=True)
class _Stream:
    """One running fetch of leaves."""

    effect: ev.FetchBlocks | ev.CopyLinked
    holder: Machine
    holder_run: int
    keys: list[BlockKey]
    """The keys that are still to be fetched."""
    reserved_bytes: int


class SimulatedFetches:
    """The running block operations of one node. A crash replaces the instance."""

    def __init__(self, node: Shell) -> None:
        self._node = node
        self._streams: dict[int, _Stream] = {}
        self._interiors: list[ev.FetchInterior] = []
        """The running fetches of interior nodes."""
        self._leaving: dict[int, list[BlockKey]] = {}
        """The blocks about to be released or deleted, by the number of their `ReleaseBlocks` or `DeleteBlocks`."""

    def carry(self, effect: Effect) -> None:
        match effect:
            case ev.FetchBlocks() | ev.CopyLinked():
                self._begin(effect)
            case ev.CancelFetch():
                self._cancel(effect.task)
            case ev.FetchInterior():
                self._interiors.append(effect)
                self._begin_interior(effect)
            case ev.CancelInterior():
                for asked in self._interiors:
                    if asked.peer.id == effect.peer:
                        self._node.later(0.0, self._interior_failed, asked, "cancelled")
            case ev.ListBlocks():
                self._node.later(self._node.world.timings.list_seconds, self._node.list_blocks, effect.sources)
            case ev.KeepBlocks():
                self._node.later(self._node.world.timings.save_seconds, self._keep, effect)
            case ev.FindEvicted():
                self._node.later(self._node.world.timings.list_seconds, self._find_evicted, effect)
            case ev.ReleaseBlocks():
                self._leaving[effect.number] = self._node.world.contents.keys_of(effect.keys)
                self._node.world.watch.release_decided(self._node, self._leaving[effect.number])
                self._node.later(self._node.world.timings.save_seconds, self._release, effect)
            case ev.DeleteBlocks():
                self._leaving[effect.number] = self._node.world.contents.keys_of(effect.keys)
                self._node.world.watch.deleting(self._node, self._leaving[effect.number])
                self._node.later(self._node.world.timings.save_seconds, self._delete, effect)
            case ev.ListCopies():
                self._node.later(self._node.world.timings.list_seconds, self._list_copies)
            case _:
                raise AssertionError(f"an effect that the simulator does not know: {effect}")

    # --- leaves -----------------------------------------------------------------------------------------------------

    def _begin(self, effect: ev.FetchBlocks | ev.CopyLinked) -> None:
        node, world = self._node, self._node.world
        holder, reason, seconds = (
            (node, "", 0.0) if isinstance(effect, ev.CopyLinked) else world.dial(node, effect.peer)
        )
        if holder is None:
            node.later(seconds, node.send_event, ev.FetchEnded(effect.task, reason))
            return
        keys = world.contents.keys_of(effect.keys)
        size_bytes = sum(map(world.contents.size_of, keys))
        try:
            node.disk.reserve(size_bytes)
        except StorageError as error:
            node.later(0.0, node.send_event, ev.FetchEnded(effect.task, str(error), full=True))
            return
        self._streams[effect.task] = _Stream(effect, holder, holder.run, keys, size_bytes)
        world.counters["fetches"] += 1
        node.later(seconds, self._step, effect.task)

    def _step(self, task: int) -> None:
        """Fetch and store one batch of blocks, then schedule the next batch or end the fetch."""
        stream, node, timings = self._streams.get(task), self._node, self._node.world.timings
        if stream is None:
            return
        if stream.holder.run != stream.holder_run or not node.world.can_talk(node, stream.holder):
            node.later(timings.timeout_seconds, self._end, task, "the connection was lost")
            return
        batch = stream.keys[: timings.batch_blocks]
        come, is_bad = self._receive(stream.holder, batch)
        try:
            size_bytes = self._store(stream, come)
        except StorageError as error:
            self._end(task, str(error), full=True)
            return
        del stream.keys[: len(batch)]
        if is_bad:
            self._end(task, "bytes that do not hash to their CID", peer_fault=True)
        elif not stream.keys:
            self._end(task, "")
        else:
            node.later(size_bytes / timings.bytes_per_second, self._step, task)

    def _receive(self, holder: Machine, keys: Sequence[BlockKey]) -> tuple[list[Block], bool]:
        """Return the holder's good blocks up to the first corrupt one, and whether there was a corrupt one."""
        come: list[Block] = []
        for key in keys:
            data = holder.serve(key)
            if data is not None and not cid.verify(key, data):
                return come, True
            if data is not None:
                come.append(Block(key, data))
        return come, False

    def _store(self, stream: _Stream, blocks: Sequence[Block]) -> int:
        node = self._node
        if not blocks:
            return 0
        stream.reserved_bytes -= node.disk.put(blocks, stream.reserved_bytes)
        size_bytes = sum(node.world.contents.size_of(block.key) for block in blocks)
        node.world.counters["blocks_copied" if stream.holder is node else "blocks_fetched"] += len(blocks)
        node.world.counters["bytes_fetched"] += 0 if stream.holder is node else size_bytes
        node.usage_changed()
        node.send_event(
            ev.BlocksStored(stream.effect.task, np.unique(cid.short_keys(b.key for b in blocks)), size_bytes)
        )
        return size_bytes

    def _end(self, task: int, reason: str, *, peer_fault: bool = False, full: bool = False) -> None:
        stream = self._streams.pop(task, None)
        if stream is None:
            return
        self._node.disk.unreserve(stream.reserved_bytes)
        self._node.usage_changed()
        self._node.send_event(ev.FetchEnded(task, reason, peer_fault=peer_fault, full=full))

    def _cancel(self, task: int) -> None:
        self._node.later(0.0, self._end, task, "cancelled")

    # --- interior nodes ---------------------------------------------------------------------------------------------

    def _begin_interior(self, effect: ev.FetchInterior) -> None:
        holder, reason, seconds = self._node.world.dial(self._node, effect.peer)
        if holder is None:
            self._node.later(seconds, self._interior_failed, effect, reason)
        else:
            self._node.later(2 * seconds, self._interior, effect, holder, holder.run)

    def _interior(self, effect: ev.FetchInterior, holder: Machine, run: int) -> None:
        node, roots = self._node, tuple(source.root for source in effect.sources)
        if effect not in self._interiors:
            return
        if holder.run != run or not node.world.can_talk(node, holder):
            node.later(node.world.timings.timeout_seconds, self._interior_failed, effect, "the connection was lost")
            return
        served = {
            source.root: found for source in effect.sources if (found := holder.serve_interior(source)) is not None
        }
        if not all(cid.verify(key, data) for found in served.values() for key, data in found):
            self._interior_failed(effect, "bytes that do not hash to their CID", peer_fault=True)
            return
        self._interiors.remove(effect)
        try:
            node.disk.put_interior([Block(key, data) for found in served.values() for key, data in found])
        except StorageError as error:
            node.send_event(ev.InteriorFailed(roots, None, str(error), peer_fault=False))
            return
        node.usage_changed()
        if served:
            node.send_event(ev.InteriorStored(tuple(served)))
        if missing := tuple(root for root in roots if root not in served):
            assert effect.peer.id is not None
            node.send_event(
                ev.InteriorFailed(missing, effect.peer.id, "the peer does not have all interior nodes", False)
            )

    def _interior_failed(self, effect: ev.FetchInterior, reason: str, *, peer_fault: bool = False) -> None:
        if effect not in self._interiors:
            return
        self._interiors.remove(effect)
        assert effect.peer.id is not None
        roots = tuple(source.root for source in effect.sources)
        self._node.send_event(ev.InteriorFailed(roots, effect.peer.id, reason, peer_fault))

    # --- copies and cache -------------------------------------------------------------------------------------------

    def _keep(self, effect: ev.KeepBlocks) -> None:
        gone = self._node.disk.keep(self._node.world.contents.keys_of(effect.keys))
        lost = np.unique(cid.short_keys(gone))
        self._node.usage_changed()
        self._node.send_event(ev.BlocksKept(np.setdiff1d(effect.keys, lost), lost))

    def _find_evicted(self, effect: ev.FindEvicted) -> None:
        node = self._node
        gone = [key for key in node.world.contents.keys_of(effect.keys) if node.disk.held(key) is Held.NO]
        node.send_event(ev.EvictedFound(np.unique(cid.short_keys(gone))))

    def _release(self, effect: ev.ReleaseBlocks) -> None:
        node = self._node
        keys = [key for key in self._leaving.pop(effect.number) if node.disk.held(key) is Held.COPY]
        node.world.watch.releasing(node, keys)
        node.disk.release(keys)
        node.world.counters["blocks_let_go"] += len(keys)
        node.usage_changed()
        node.send_event(ev.BlocksReleased(effect.number, np.unique(cid.short_keys(keys))))

    def rely_on(self, keys: Collection[BlockKey]) -> None:
        """Exempt blocks from pending releases and deletions, because a file that is being added has them."""
        for number, leaving in self._leaving.items():
            self._leaving[number] = [key for key in leaving if key not in keys]

    # --- blocks of no file ------------------------------------------------------------------------------------------

    def _delete(self, effect: ev.DeleteBlocks) -> None:
        node, keys = self._node, self._leaving.pop(effect.number)
        node.world.watch.deleted(node, keys)
        node.disk.delete(keys)
        node.usage_changed()
        node.send_event(ev.BlocksDeleted(effect.number, np.unique(cid.short_keys(keys))))

    def _list_copies(self) -> None:
        self._node.send_event(ev.CopiesListed(np.unique(cid.short_keys(self._node.disk.copies()))))
