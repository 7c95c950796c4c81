"""curl, as a person uses it: `ipfs://` addresses, ranges, a resumed download."""

from __future__ import annotations

from pathlib import Path

import pytest
from interop.content import Content
from interop.pool import Pool
from interop.recipes import filled, recipe
from interop.tools import run, tool

pytestmark = pytest.mark.release(reason="it fills a pool for an outside program; CI runs other such programs")


@pytest.fixture
def curl() -> Path:
    return tool("curl", "apt-get install curl")


@pytest.mark.needs_plugin("watch")
def test_an_ipfs_address_is_read_through_our_gateway(curl: Path, pool: Pool, content: Content, tmp_path: Path) -> None:
    version = run([curl, "--version"]).stdout
    if b"ipfs" not in version:
        pytest.skip(f"this curl is too old for ipfs:// (needs 8.4): {version.split()[1].decode()}")
    (line,) = recipe("curl-ipfs")
    run(["sh", "-c", filled(line, NAS__8080=host(pool), CID=pool.roots["tone.wav"], FILE=tmp_path / "tone")])
    assert (tmp_path / "tone").read_bytes() == (content.folder / "tone.wav").read_bytes()


@pytest.mark.needs_plugin("watch")
def test_the_lines_of_the_page(curl: Path, pool: Pool, content: Content, tmp_path: Path) -> None:
    tone = (content.folder / "tone.wav").read_bytes()
    whole, first, resumed = recipe("curl")
    words = {"NAS__8080": host(pool), "CID": pool.roots["tone.wav"], "FILE": tmp_path / "a", "FIRST": tmp_path / "b"}
    run(["sh", "-c", filled(whole, **words)])
    run(["sh", "-c", filled(first, **words)])
    assert ((tmp_path / "a").read_bytes(), (tmp_path / "b").read_bytes()) == (tone, tone[:1000])
    (tmp_path / "a").write_bytes(tone[:50_000])
    run(["sh", "-c", filled(resumed, **words)])
    assert (tmp_path / "a").read_bytes() == tone


def host(pool: Pool) -> str:
    return pool.gateways[0].removeprefix("http://")


@pytest.mark.needs_plugin("watch")
def test_ranges(curl: Path, pool: Pool, content: Content) -> None:
    url, film = f"{pool.gateways[2]}/ipfs/{pool.roots['film.bin']}", content.film.read_bytes()
    assert run([curl, "-sSf", "-r", "70000000-70999999", url]).stdout == film[70_000_000:71_000_000]
    assert run([curl, "-sSf", "-r", "-1000", url]).stdout == film[-1000:]
    several = run([curl, "-sSf", "-r", "0-9,99999990-100000009", url]).stdout
    assert film[:10] in several and film[99_999_990:100_000_010] in several


@pytest.mark.needs_plugin("watch")
def test_a_download_is_resumed(curl: Path, pool: Pool, content: Content, tmp_path: Path) -> None:
    film, part = content.film.read_bytes(), tmp_path / "film.bin"
    part.write_bytes(film[:33_333_333])
    run([curl, "-sSf", "-C", "-", "-o", part, f"{pool.gateways[1]}/ipfs/{pool.roots['film.bin']}"])
    assert part.read_bytes() == film
