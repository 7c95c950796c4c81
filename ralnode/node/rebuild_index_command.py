"""Implements `ralnode rebuild-index`, which opens a stopped node's store through internal/offline_store.py and rebuilds its
index.
"""

from __future__ import annotations

import asyncio
import os

import typer
from rich.text import Text

from ralnode.api import NotFoundError
from ralnode.cli.context import load_config, load_plugins
from ralnode.cli.option_checks import refuse_given
from ralnode.cli.output import show
from ralnode.cli.progress import Meter
from ralnode.cli.text import count


def command(ctx: typer.Context) -> None:
    """For a lost or damaged index. Reads all blocks, and changes none.

    \b
    Example:
      ralnode stop && ralnode rebuild-index && ralnode run
    """
    from ralnode.internal.offline_store import rebuild_index

    refuse_given(ctx, "--node", because="an index is rebuilt on its own machine")
    config = load_config(ctx)
    folder = config.node.data_dir
    if folder is None or not folder.is_dir():
        raise NotFoundError(f"there is no node in {folder}; point [node] data_dir (or --config) to the right place")
    plugins = load_plugins()
    with Meter(ctx, "rebuilding the index", None) as meter:
        found = asyncio.run(rebuild_index(config, plugins, os.environ, meter.at))
    show(ctx, found, lambda done: Text(f"the index was rebuilt: {count(done.block_count, 'block')}"))
