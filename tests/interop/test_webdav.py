"""The pool over WebDAV and as a folder: litmus, rclone and the kernel over two real nodes."""

from __future__ import annotations

import os
import random
import re
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest
from harness.helper_processes import wait_while_running
from interop.pool import SingleNode
from interop.tools import run, tool
from waits import LIMIT_SECONDS, wait_for

pytestmark = pytest.mark.release(reason="it fills a pool for an outside program; CI runs other such programs")

FILES = 2_000
MIB = 1 << 20
FILM_BYTES = 300 * MIB
DATE = 1_500_000_000
CAPACITY_BYTES = 1_500_000_000


@pytest.fixture(scope="module")
def node() -> Iterator[SingleNode]:
    folder = Path("/tmp") / f"ral-drive-{os.getpid()}"
    with SingleNode(folder / "a", CAPACITY_BYTES) as first, SingleNode(folder / "b", CAPACITY_BYTES, first):
        yield first
    shutil.rmtree(folder)


def key(node: SingleNode, name: str) -> dict[str, Any]:
    """What `ralnode key add` tells people to type."""
    lines = node.run("key", "add", name, "--scope", "write").splitlines()
    told = dict(re.split(r"\s{2,}", line.strip()) for line in lines if re.search(r"\S\s{2,}\S", line))
    assert "need one address" in " ".join(lines)
    address = urlsplit(told["Address"])
    # The drive opens with the first key.
    wait_for(lambda: is_open(address.hostname, address.port), what="the drive", tolerated=())
    return told


def is_open(host: str | None, port: int | None) -> bool:
    with socket.socket() as trial:
        return trial.connect_ex((host or "", port or 0)) == 0


@pytest.fixture
def rclone(node: SingleNode, tmp_path: Path) -> Iterator[list[str | Path]]:
    program, config = tool("rclone", "apt-get install rclone"), tmp_path / "rclone.conf"
    told = key(node, "rclone")
    run([
        program, "--config", config, "config", "create", "--obscure", "pool", "webdav", "vendor=owncloud", "pacer_min_sleep=1ms",
        f"url={told['Address']}", f"user={told['User name']}", f"pass={told['Password']}",
    ])  # fmt: skip
    yield [program, "--config", config, "--retries", "1"]
    node.run("key", "remove", "rclone")


def test_litmus(node: SingleNode, tmp_path: Path) -> None:
    program, told = tool("litmus", "apt-get install litmus"), key(node, "litmus")
    output = run([program, told["Address"], told["User name"], told["Password"]], cwd=tmp_path).stdout.decode()
    assert output.count(" 0 failed") == 5
    assert "WARNING" not in output


def test_rclone_both_ways_with_dates(node: SingleNode, rclone: list[str | Path], tmp_path: Path) -> None:
    there, back = tmp_path / "there", tmp_path / "back"
    for number in range(FILES):
        file = there / f"Folder {number % 20}" / f"#{number} ü%25+.txt"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(random.Random(number).randbytes(number))
        os.utime(file, (DATE + number, DATE + number))
    run([*rclone, "sync", there, "pool:Grüße/rclone"], seconds=300)
    run([*rclone, "check", there, "pool:Grüße/rclone"])
    run([*rclone, "sync", "pool:Grüße/rclone", back], seconds=300)
    assert facts(back) == facts(there)
    for source, target in ((there, "pool:Grüße/rclone"), ("pool:Grüße/rclone", back)):
        assert b"There was nothing to transfer" in run([*rclone, "sync", "-v", source, target]).stderr


def facts(folder: Path) -> dict[str, tuple[int, bytes]]:
    return {
        str(path.relative_to(folder)): (int(path.stat().st_mtime), path.read_bytes())
        for path in folder.rglob("*")
        if path.is_file()
    }


@contextmanager
def mounted(node: SingleNode, folder: Path, cache: Path) -> Iterator[subprocess.Popen[bytes]]:
    """By `ralnode mount`, as a service would do it."""
    command = [sys.executable, "-m", "ralnode", "--socket", str(node.socket), "mount", str(folder)]
    process = subprocess.Popen(command, env={**os.environ, "XDG_CACHE_HOME": str(cache)})
    try:
        wait_while_running(process, lambda: os.path.ismount(folder), "the mount")
        yield process
    finally:
        process.send_signal(signal.SIGTERM)
        assert process.wait(LIMIT_SECONDS) == 0
        assert not os.path.ismount(folder)


def test_a_folder_for_any_program(node: SingleNode, tmp_path: Path) -> None:
    tool("fusermount3", "apt-get install fuse3")
    folder, rng = tmp_path / "pool", random.Random(1)
    film = b"".join(rng.randbytes(MIB) for _ in range(FILM_BYTES // MIB))
    (tmp_path / "small").mkdir()
    for number in range(1000):
        (tmp_path / "small" / str(number)).write_bytes(b"%d" % number)
        os.utime(tmp_path / "small" / str(number), (DATE, DATE))
    (tmp_path / "film").write_bytes(film)
    node.run("add", "--wait", tmp_path / "film", tmp_path / "small")
    with mounted(node, folder, tmp_path / "cache"):
        with (folder / "film").open("rb", buffering=0) as reading:
            assert reading.read(65_536) == film[:65_536]
            for number in range(20):
                seek(reading, random.Random(number).randrange(FILM_BYTES - 65_536), film)
        assert len(list((folder / "small").iterdir())) == 1000
        assert {int(path.stat().st_mtime) for path in (folder / "small").iterdir()} == {DATE}
        assert (folder / "small/999").stat().st_size == 3
        (folder / "small").rename(folder / "renamed")
        assert (folder / "renamed/999").read_bytes() == b"999"
        assert (folder / "film").read_bytes() == film
        shutil.copy2(tmp_path / "small/7", folder / "copied")
        (folder / "folder").mkdir()
        (folder / "folder/last").write_bytes(b"written just before the end")
    assert node.run("cat", "folder/last") == "written just before the end"
    assert node.run("cat", "copied") == "7"
    assert "mount-" not in node.run("key", "list")


def seek(file: Any, at: int, expected: bytes) -> None:
    file.seek(at)
    assert file.read(4096) == expected[at : at + 4096]
