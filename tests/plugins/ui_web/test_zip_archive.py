"""The page's ZIP archives, judged by Info-ZIP's unzip and by Python's zipfile."""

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
from page_client import FakeFile, FakeFolder

from ralnode.api import RefusedError, UnavailableError
from ralnode_ui_web.zip_archive import Member, write_zip

NOW_MS = 1_800_000_000_000
ZEROS = bytes(1 << 20)


class HugeFile(FakeFile):
    async def read(self, offset: int = 0, length: int | None = None) -> AsyncIterator[bytes]:
        for _ in range(self.size_bytes // len(ZEROS)):
            yield ZEROS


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
            out.seek(len(piece), os.SEEK_CUR) if piece == ZEROS else out.write(piece)

    with path.open("wb") as out:
        asyncio.run(write())


def unzip(*arguments: str | Path) -> bytes:
    if shutil.which("unzip") is None:
        pytest.skip("unzip is not installed")
    return subprocess.check_output(["unzip", *arguments], env={**os.environ, "LC_ALL": "C.UTF-8", "TZ": "JST-9"})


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
def test_more_than_65535_members_are_all_there(tmp_path: Path) -> None:
    save(tmp_path / "a.zip", dict.fromkeys(map(str, range(66_000)), file(b"x")))
    assert unzip("-p", tmp_path / "a.zip") == b"x" * 66_000


@pytest.mark.release
def test_sizes_and_offsets_may_exceed_4_gib(tmp_path: Path) -> None:
    save(tmp_path / "a.zip", {"film": file(b"", HugeFile, size_bytes=4097 << 20), "after": file(b"end")})
    assert b"No errors" in unzip("-tq", tmp_path / "a.zip")
    with zipfile.ZipFile(tmp_path / "a.zip") as archive:
        assert (archive.getinfo("top/film").file_size, archive.read("top/after")) == (4097 << 20, b"end")


@pytest.mark.parametrize("name", ["..", "", "a/b", "..\\..\\a", "a\0"])
def test_a_name_that_leads_elsewhere_is_refused(tmp_path: Path, name: str) -> None:
    with pytest.raises(RefusedError, match="cannot be unpacked safely"):
        save(tmp_path / "a.zip", {name: file()})


def test_an_unreadable_file_leaves_no_archive_that_looks_complete(tmp_path: Path) -> None:
    with pytest.raises(UnavailableError):
        save(tmp_path / "a.zip", {"good": file(b"x" * 100_000), "lost": file(b"xy", LostFile)})
    assert (tmp_path / "a.zip").stat().st_size and not zipfile.is_zipfile(tmp_path / "a.zip")
