"""Fills a stopped node with what `ralnode add` would leave, in a quarter of the time: blocks go in by key, not by file."""

from __future__ import annotations

import asyncio
import gc
import secrets
import time
from pathlib import Path

from ralnode.api import Block, Storage
from ralnode.dag.build import FileBuilder, make_leaf
from ralnode.dag.profile import Profile
from ralnode.names.rows import Content, Kind
from ralnode.names.store import Names
from ralnode.node.identity.offline_store import store_alone
from ralnode.node.settings.config import load as load_config
from ralnode.node.settings.plugin_find import Where
from ralnode.node.settings.plugins import load

BLOCKS_AT_ONCE = 8192


def fill(config: Path, folder: Path, chunk_bytes: int) -> None:
    """Give the node all files in the subfolders of `folder`. Their blocks take 300 bytes of memory each meanwhile."""
    gc.disable()
    asyncio.run(_fill(config, folder, Profile(chunk_bytes=chunk_bytes)))
    gc.enable()


async def _fill(path: Path, folder: Path, profile: Profile) -> None:
    environ = {"HOME": str(path.parent)}
    config, by_prefix = load_config(environ, path=path), [list[Block]() for _ in range(256)]
    async with store_alone(config, load(Where(environ)), environ) as (identity, storage):
        names = Names.in_folder(config.node.data_dir, identity.id, config.node.name, secrets.token_bytes(4))
        for each in sorted(folder.iterdir()):
            rows = [
                (str(file.relative_to(folder.parent)), _content(file, profile, by_prefix))
                for file in sorted(each.iterdir())
            ]
            names.change(lambda batch, rows=rows: [batch.put(*row, b"") for row in rows], int(time.time() * 1000))
        names.close()
        while by_prefix:
            await _put(storage, by_prefix.pop(0))


def _content(file: Path, profile: Profile, by_prefix: list[list[Block]]) -> Content:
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
    return Content(Kind.FILE, built.cid, len(data), built.tsize, len(leaves), len(data), len(interior), interior_bytes)


async def _put(storage: Storage, blocks: list[Block]) -> None:
    blocks.sort(key=lambda block: block.key[4:])
    for start in range(0, len(blocks), BLOCKS_AT_ONCE):
        await storage.put(blocks[start : start + BLOCKS_AT_ONCE])
