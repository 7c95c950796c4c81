"""Fixtures for the tests of watching: a lab with a watched folder, and the command line as a process."""

import pytest
from command_line.cli_process import cli, new_node, node, program  # noqa: F401
from pools.watch_lab import watch_lab


@pytest.fixture
async def lab(tmp_path):
    async with watch_lab(tmp_path) as made:
        yield made
