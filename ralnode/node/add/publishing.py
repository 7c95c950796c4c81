"""From blocks that are stored to names that everybody sees: copies first, then the rows, then the engine."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from typing import TypeVar

import numpy as np

from ralnode.api import Keys, RefusedError, Root, Storage, UnavailableError
from ralnode.core.blocktable import ABSENT
from ralnode.core.keysets import distinct
from ralnode.dag import cid as cids
from ralnode.dag.build import Built
from ralnode.dag.node import FsNode
from ralnode.dag.walk import Dag
from ralnode.names.adding import NewFile, Outcome, add
from ralnode.names.rows import Content, Kind, encode_facts
from ralnode.names.writing import WriteBatch
from ralnode.node.add.model import DIRECTORY, FILE, SYMLINK, Added, AddOptions, Item, Made, Stamp
from ralnode.node.blocks.listing import all_keys, aside, count_of, keep_all, list_files
from ralnode.node.blocks.publishing import Publishing
from ralnode.node.namespace.db import NamespaceDb

T = TypeVar("T")


def added_by_root(root: Root, dag: Dag, options: AddOptions, top: FsNode | None = None) -> Added:
    """Of a file or folder that came by its CID: a folder stays one row with that root. `top`: the node there, which may have a date."""
    kind = DIRECTORY if dag.is_directory else FILE
    built = Built(root, dag.leaves.total_bytes + dag.interior_bytes, dag.content_bytes)
    place = replace(options, name=options.name or cids.to_text(root)).place
    stamp = Stamp(dag.content_bytes, top.mtime_ms * 1_000_000 if top else 0)
    return Added([Made(Item((), kind, stamp, is_executable=bool(top and top.is_executable)), built, dag)], place)


def new_files(files: Sequence[Made]) -> list[NewFile]:
    """Folders only where nothing is in them: the others are there by what they hold."""
    filled = {made.item.path[:depth] for made in files for depth in range(len(made.item.path))}
    return [
        _new_file(made)
        for made in files
        if made.built or made.same or made.item.kind != DIRECTORY or made.item.path not in filled
    ]


def content_of(built: Built, dag: Dag) -> Content:
    return Content(
        Kind.DAG if dag.is_directory else Kind.FILE, built.cid, dag.content_bytes, built.tsize, len(dag.leaves),
        dag.leaves.total_bytes, len(dag.interior), dag.interior_bytes,
    )  # fmt: skip


def _new_file(made: Made) -> NewFile:
    path, facts = b"/".join(made.item.path).decode(), encode_facts(made.item.facts)
    if made.same is not None:
        return NewFile(path, made.same, facts, is_known=True)
    if made.built is None or made.dag is None:
        is_link = made.item.kind == SYMLINK
        return NewFile(path, Content(Kind.LINK if is_link else Kind.FOLDER), facts if is_link else b"")
    dag, built = made.dag, made.built
    if not cids.is_hash(built.cid):
        raise RefusedError(
            f"{path or 'this file'} has no block of its own: its bytes stand in its CID (`ipfs add --inline`). Nothing was changed. "
            "Fetch it, and add it as a file"
        )
    return NewFile(path, content_of(built, dag), facts)


class Publisher:
    """`are_elsewhere`: whether other machines have blocks that have left this one meanwhile."""

    def __init__(
        self,
        storage: Storage,
        publishing: Publishing,
        keeper: NamespaceDb,
        are_elsewhere: Callable[[Keys], Awaitable[bool]],
    ) -> None:
        self._storage = storage
        self._publishing = publishing
        self._keeper = keeper
        self._are_elsewhere = are_elsewhere

    async def publish(self, added: Added) -> Outcome:
        """On return all is durable, and others can find it. Raises RefusedError when something else has its name, UnavailableError when
        blocks of it have gone meanwhile."""
        dags = [(made.built.cid, made.dag) for made in added.files if made.built and made.dag]
        files = await asyncio.to_thread(new_files, added.files)
        return await self.name(added.place.path, dags, lambda writing: add(writing, files, added.place))

    async def name(self, path: str, dags: Sequence[tuple[Root, Dag]], work: Callable[[WriteBatch], T]) -> T:
        """Makes copies of what is stored of these, and then the change of names by which somebody sees it. Raises what `work` raises, and
        UnavailableError as `publish`."""
        count = count_of([dag for _, dag in dags])
        keys = await aside(count, lambda: all_keys([dag for _, dag in dags]))
        short = await aside(count, lambda: distinct(keys.short_keys()))
        with self._publishing.relying_on(short):
            await self._publishing.wait_for_removals(short)
            await keep_all(self._storage, keys)
            blocks = await list_files(self._storage, dags)
            absent = [listed.leaves.keys[listed.held == ABSENT] for listed in blocks if listed.leaves is not None]
            lacking = distinct(np.concatenate(absent)) if absent else np.empty(0, np.uint64)
            if len(lacking) and not await self._are_elsewhere(lacking):
                raise UnavailableError(
                    f"blocks of {path} have gone while it was added. Nothing was published. Add it again"
                )
            return await self._keeper.change(work, blocks)
