"""Fills a stopped node with what `ralnode add` would leave, but sooner: blocks go in by key, not by file."""

from __future__ import annotations

import asyncio
import gc
import secrets
import time
from pathlib import Path

import numpy as np

from ralnode.api import Block, Keys, Storage
from ralnode.blocks import list_file
from ralnode.core.config.effective import load as load_config
from ralnode.core.plugins.finder import Where
from ralnode.core.plugins.host import load
from ralnode.dag.build import FileBuilder, make_leaf
from ralnode.dag.cid import short_keys
from ralnode.dag.profile import Profile
from ralnode.engine.blockmap.block_lists import BlockLists, Leaves
from ralnode.engine.blockmap.block_rows import CACHED
from ralnode.engine.blockmap.key_sets import key_ranges
from ralnode.internal.offline_store import open_offline_store
from ralnode.namespace.model.rows import Content, Kind
from ralnode.namespace.store import NamespaceStore

BLOCKS_AT_ONCE = 8192


def fill(config: Path, folder: Path, chunk_bytes: int) -> None:
    """Give the node all files in the subfolders of `folder`. Their blocks take 300 bytes of memory each meanwhile."""
    gc.disable()
    asyncio.run(_fill(config, folder, Profile(chunk_bytes=chunk_bytes)))
    gc.enable()


async def _fill(path: Path, folder: Path, profile: Profile) -> None:
    environ = {"HOME": str(path.parent)}
    config, by_prefix = load_config(environ, path=path), [list[Block]() for _ in range(256)]
    async with open_offline_store(config, load(Where(environ)), environ) as (identity, storage):
        names = NamespaceStore.in_folder(config.node.data_dir, identity.id, config.node.name, secrets.token_bytes(4))
        end = 0
        for each in sorted(folder.iterdir()):
            files = {
                str(file.relative_to(folder.parent)): _build(file, profile, by_prefix)
                for file in sorted(each.iterdir())
            }
            rows = [(path, content, b"") for path, (content, _) in files.items()]
            names.change(lambda batch, rows=rows: [batch.put(*row) for row in rows], int(time.time() * 1000))
            frame = list_file.encode(BlockLists.of([(content.root, *keys) for content, keys in files.values()]))
            end = list_file.write_frame(config.node.data_dir / list_file.FILE, end, frame)
        names.close()
        while by_prefix:
            await _put(storage, by_prefix.pop(0))


def _build(file: Path, profile: Profile, by_prefix: list[list[Block]]) -> tuple[Content, tuple[Leaves, Keys]]:
    data, builder = file.read_bytes(), FileBuilder(profile)
    leaves = [
        make_leaf(profile, data[at : at + profile.chunk_bytes]) for at in range(0, len(data), profile.chunk_bytes)
    ]
    interior = builder.add_all([leaf for leaf, _ in leaves])
    built, last = builder.finish()
    interior += last
    for block in (*interior, *(block for _, block in leaves)):
        by_prefix[block.key[4]].append(block)
    interior_bytes = sum(len(block.data) for block in interior)
    content = Content(
        Kind.FILE, built.cid, len(data), built.tsize, len(leaves), len(data), len(interior), interior_bytes
    )
    sizes = np.array([len(block.data) for _, block in leaves], np.uint32)
    listed = Leaves.of(short_keys(block.key for _, block in leaves), sizes)
    return content, (listed, short_keys(block.key for block in interior))


async def _put(storage: Storage, blocks: list[Block]) -> None:
    blocks.sort(key=lambda block: block.key[4:])
    for start in range(0, len(blocks), BLOCKS_AT_ONCE):
        await storage.put(blocks[start : start + BLOCKS_AT_ONCE])


def drop_cache(config: Path) -> None:
    """Delete the cached blocks of a stopped node."""

    async def delete() -> None:
        environ = {"HOME": str(config.parent)}
        async with open_offline_store(load_config(environ, path=config), load(Where(environ)), environ) as (_, storage):
            for first, last in key_ranges(storage.usage().block_count, 8 * BLOCKS_AT_ONCE):
                keys, held = await storage.held_between(first, last)
                await storage.delete(await storage.find(keys[held == CACHED]))

    asyncio.run(delete())
