"""rclone's `http` remote lists, copies and compares a tree of 500 files with awkward names."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest
from interop.content import TREE_FILES, Content
from interop.pool import Pool
from interop.recipes import filled, recipe
from interop.tools import run, tool

pytestmark = pytest.mark.release(reason="it fills a pool for an outside program; CI runs other such programs")


@pytest.fixture
def rclone(tmp_path: Path) -> list[str]:
    program = tool("rclone", "apt-get install rclone")
    return [str(program), "--config", str(tmp_path / "rclone.conf"), "--retries", "1"]


@pytest.mark.needs_plugin("watch")
def test_a_tree_is_listed_copied_and_equal(rclone: list[str], pool: Pool, content: Content, tmp_path: Path) -> None:
    remote = f":http,url='{pool.gateways[0]}/ipfs/{pool.roots['tree']}/':"
    listed = run([*rclone, "lsf", "-R", "--files-only", remote]).stdout.decode().splitlines()
    there = {
        str(path.relative_to(content.folder / "tree"))
        for path in (content.folder / "tree").rglob("*")
        if path.is_file()
    }
    assert len(there) == TREE_FILES
    assert set(listed) == there
    words = {
        "NAS__8080": pool.gateways[0].removeprefix("http://"),
        "CID": pool.roots["tree"],
        "FOLDER": tmp_path / "copy",
    }
    for line in recipe("rclone"):
        run([*rclone, *shlex.split(filled(line, **words))[1:]])
    copied = {
        str(path.relative_to(tmp_path / "copy")): path.read_bytes()
        for path in (tmp_path / "copy").rglob("*")
        if path.is_file()
    }
    assert copied == {name: (content.folder / "tree" / name).read_bytes() for name in there}
