"""The page's ZIP archives, judged by Info-ZIP's unzip, Python's zipfile and Java's ZipInputStream."""

from __future__ import annotations

import asyncio
import os
import shutil
import subprocess
import zipfile
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from interop.tools import tool
from page.client import FakeFile, FakeFolder

from ralnode.api import RefusedError, UnavailableError
from ralnode_ui_web.zip_archive import Member, write_zip

NOW_MS = 1_800_000_000_000
ZEROS = bytes(1 << 20)


class HugeFile(FakeFile):
    async def read(self, offset: int = 0, length: int | None = None) -> AsyncIterator[bytes]:
        for _ in range(self.size_bytes // len(ZEROS)):
            yield ZEROS
        yield ZEROS[: self.size_bytes % len(ZEROS)]


class LostFile(FakeFile):
    async def read(self, offset: int = 0, length: int | None = None) -> AsyncIterator[bytes]:
        yield self.data[:-1]
        raise UnavailableError("its machine is off")


def file(data: bytes = b"", reading: type[FakeFile] = FakeFile, **attributes: Any) -> FakeFile:
    made = reading("", data)
    vars(made).update(attributes)
    return made


def save(path: Path, children: dict[str, Any]) -> None:
    """Write the archive of a folder `top` as a sparse file."""

    async def tops() -> AsyncIterator[Member]:
        yield Member("top", FakeFolder("top", children))

    async def write() -> None:
        async for piece in write_zip(tops(), NOW_MS):
            assert len(piece) < 2 << 20
            for start in range(0, len(piece), 8192):
                part = piece[start : start + 8192]
                out.write(part) if part != ZEROS[: len(part)] else out.seek(len(part), os.SEEK_CUR)
        out.truncate()

    with path.open("wb") as out:
        asyncio.run(write())


def unzip(*arguments: str | Path) -> bytes:
    if shutil.which("unzip") is None:
        pytest.skip("unzip is not installed")
    return subprocess.check_output(["unzip", *arguments], env={**os.environ, "LC_ALL": "C.UTF-8", "TZ": "JST-9"})


def stream_to_java(path: Path) -> dict[str, int]:
    """Return the size of each member, as Java's streaming reader finds it. That reader also checks the content."""
    with path.open("rb") as archive:
        source = Path(__file__).parents[2] / "support/interop/Clients.java"
        lines = subprocess.check_output([tool("java"), source, "zip"], stdin=archive).decode().splitlines()
    return {name: int(size) for size, _, name in (line.partition(" ") for line in lines)}


class TrickledFile(FakeFile):
    async def read(self, offset: int = 0, length: int | None = None) -> AsyncIterator[bytes]:
        for start in range(0, len(self.data), 13_107):  # a fifth of a block
            yield self.data[start : start + 13_107]


@pytest.mark.slow
def test_java_unzip_and_python_read_files_of_every_size(tmp_path: Path) -> None:
    contents = {f"Köln {size}": os.urandom(size) for size in (0, 1, 65_534, 65_535, 65_536, 131_070, 300_000)}
    children = {name: file(data) for name, data in contents.items()}
    children |= {f"trickled {name}": file(data, TrickledFile) for name, data in contents.items()}
    save(tmp_path / "a.zip", children | {"empty": FakeFolder("", {}), "link": file(kind="symlink", target="old")})
    expected = {f"top/{name}": each.data for name, each in children.items()}
    expected |= {"top/": b"", "top/empty/": b"", "top/link": b"old"}
    assert stream_to_java(tmp_path / "a.zip") == {name: len(data) for name, data in expected.items()}
    assert b"No errors" in unzip("-tq", tmp_path / "a.zip")
    with zipfile.ZipFile(tmp_path / "a.zip") as archive:
        assert {name: archive.read(name) for name in archive.namelist()} == expected


@pytest.mark.slow
def test_unzip_restores_names_dates_modes_links_and_empty_folders(tmp_path: Path) -> None:
    data = os.urandom(200_000)
    children = {
        "Köln 写真.jpg": file(data, mtime_ms=1_500_000_001_000, mode=0o600), "empty": FakeFolder("", {}),
        "old": file(mtime_ms=-5), "future": file(mtime_ms=2**60), "link": file(kind="symlink", target="old"),
        "latin \udcf6": file(b"x"),
    }  # fmt: skip
    save(tmp_path / "a.zip", children)
    unzip("-q", tmp_path / "a.zip", "-d", tmp_path)
    top = tmp_path / "top"
    photo = top / "Köln 写真.jpg"
    assert (photo.read_bytes(), photo.stat().st_mtime, photo.stat().st_mode) == (data, 1_500_000_001, 0o100600)
    assert (top / "empty").is_dir() and (top / "link").readlink() == Path("old")
    assert len(list(top.iterdir())) == len(children)


@pytest.mark.slow
@pytest.mark.release(reason="CI keeps the archives of the usual size")
def test_more_than_65535_members_are_all_there(tmp_path: Path) -> None:
    save(tmp_path / "a.zip", dict.fromkeys(map(str, range(66_000)), file(b"x")))
    assert unzip("-p", tmp_path / "a.zip") == b"x" * 66_000
    assert len(stream_to_java(tmp_path / "a.zip")) == 66_001


@pytest.mark.release
@pytest.mark.parametrize("size_bytes", [4097 << 20, 0xFFFF_FFFF - 5 * 65_532], ids=["beyond", "with its block headers"])
def test_sizes_and_offsets_may_exceed_4_gib(tmp_path: Path, size_bytes: int) -> None:
    save(tmp_path / "a.zip", {"film": file(b"", HugeFile, size_bytes=size_bytes), "after": file(b"end")})
    assert stream_to_java(tmp_path / "a.zip") == {"top/": 0, "top/film": size_bytes, "top/after": 3}
    assert b"No errors" in unzip("-tq", tmp_path / "a.zip")
    with zipfile.ZipFile(tmp_path / "a.zip") as archive:
        assert (archive.getinfo("top/film").file_size, archive.read("top/after")) == (size_bytes, b"end")


@pytest.mark.parametrize("name", ["..", "", "a/b", "..\\..\\a", "a\0"])
def test_a_name_that_leads_elsewhere_is_refused(tmp_path: Path, name: str) -> None:
    with pytest.raises(RefusedError, match="cannot be unpacked safely"):
        save(tmp_path / "a.zip", {name: file()})


def test_an_unreadable_file_leaves_no_archive_that_looks_complete(tmp_path: Path) -> None:
    with pytest.raises(UnavailableError):
        save(tmp_path / "a.zip", {"good": file(b"x" * 100_000), "lost": file(b"xy", LostFile)})
    assert (tmp_path / "a.zip").stat().st_size and not zipfile.is_zipfile(tmp_path / "a.zip")
