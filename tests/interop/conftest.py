"""A cluster of real nodes in which no single one holds the large file, for IPFS tools that are not ours to read from.

`sh packaging/interop` fetches the tools and runs these tests; so does `sh packaging/check --release`.
"""

from __future__ import annotations

import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from interop import content as interop_content
from interop.pool import Pool


@pytest.fixture(scope="session")
def content(tmp_path_factory: pytest.TempPathFactory) -> interop_content.Content:
    """The files, before any cluster has seen them."""
    return interop_content.make(tmp_path_factory.mktemp("made"))


@pytest.fixture(scope="session")
def pool(content: interop_content.Content) -> Iterator[Pool]:
    """Four nodes that hold all of `content` in two copies, none of them the whole film. Whoever brought it is gone."""
    with tempfile.TemporaryDirectory(prefix="ral-", dir="/tmp") as folder, Pool(Path(folder)) as cluster:
        cluster.take_over(content)
        yield cluster
