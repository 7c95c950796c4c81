"""The page about the disk is enough to read one: its script gets files back from a node's data folder, without ralnode."""

import asyncio
import os
import re
import sqlite3
import subprocess
import sys
from contextlib import AsyncExitStack, closing
from pathlib import Path

from ralnode.node.add import AddOptions
from ralnode.node.api import new_node
from ralnode.node.settings.config import load as load_config
from ralnode.node.settings.plugin_find import Where
from ralnode.node.settings.plugins import load
from ralnode.testing.content import content

PAGE = Path(__file__).parents[1] / "ralnode" / "FORMAT.md"


async def add(folder: Path, unfinished: Path, data: Path, home: Path) -> None:
    """By a real node that runs for as long as this takes. `unfinished` is stored, but the node stops before it has a name."""

    async def extras(_stack: AsyncExitStack) -> None:
        added = await node.ingest.add_path(folder, AddOptions(folder.name))
        await node.publish(added)
        await node.ingest.add_path(unfinished, AddOptions(unfinished.name))
        node.request_stop()

    flags = {
        "node.data_dir": str(data), "node.listen_host": "127.0.0.1", "node.transport_port": "0", "node.gossip_port": "0",
        "node.page_port": "0", "node.capacity": "100 MB", "use.discovery": "static", "use.gateway": "",
    }  # fmt: skip
    environ = {"HOME": str(home)}
    node = new_node(load_config(environ, flags), load(Where(environ)), environ, extras)
    await asyncio.wait_for(node.run(), 60)


def code(language: str) -> str:
    (text,) = re.findall(rf"```{language}\n(.*?)```", PAGE.read_text(), re.DOTALL)
    return str(text)


def tree(folder: Path) -> dict[str, bytes | str | None]:
    found: dict[str, bytes | str | None] = {}
    for path in sorted(folder.rglob("*")):
        name = str(path.relative_to(folder))
        found[name] = str(path.readlink()) if path.is_symlink() else path.read_bytes() if path.is_file() else None
    return found


async def test_the_script_of_the_page_reads_a_pulled_disk(tmp_path: Path) -> None:
    photos = tmp_path / "photos"
    (photos / "2026 été").mkdir(parents=True)
    (photos / "film.mp4").write_bytes(content("film", 3_500_000))
    (photos / "empty").touch()
    (photos / "2026 été" / "a & b.txt").write_text("hello")
    (photos / "newest").symlink_to("film.mp4")
    for name in ("K\udcf6ln.jpg", "Icon\r", "50%25~00000000.txt"):
        (photos / name).write_text("odd")
    (photos / "to\tit").symlink_to("./K\udcf6ln.jpg")
    (photos / "nothing yet").mkdir()
    os.utime(photos / "film.mp4", (1_500_000_000, 1_500_000_000))
    (tmp_path / "unfinished").write_bytes(content("unfinished", 1_500_000))
    await add(photos, tmp_path / "unfinished", tmp_path / "data", tmp_path)

    script = tmp_path / "read.py"
    text = code("python")
    script.write_text(text)
    # -I: nothing of this environment is there, ralnode least of all.
    done = subprocess.run(
        [sys.executable, "-I", "-S", script, tmp_path / "out", tmp_path / "data"],
        capture_output=True, text=True, check=False, env={"PATH": os.environ["PATH"]}, timeout=60,
    )  # fmt: skip
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")
    assert tree(tmp_path / "out" / "photos") == tree(photos)
    assert (tmp_path / "out/photos/film.mp4").stat().st_mtime == 1_500_000_000
    with closing(sqlite3.connect(tmp_path / "data" / "index.db")) as index:
        kinds = {kind: size_bytes for kind, _, size_bytes in index.execute(code("sql"))}
    assert kinds.keys() == {"copy", "staged"}
    assert kinds["copy"] > 3_500_000 > kinds["staged"] > 1_500_000
