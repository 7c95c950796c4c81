"""Lists as files and over HTTP: what is nonsense, too much or endless ends with a reason."""

import json
from collections.abc import Callable
from contextlib import suppress
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from ralnode.api import LocalError, PeerError, UnavailableError, UsageError
from ralnode.node.api import Api
from ralnode_service_lists import listfile
from ralnode_service_lists.listfile import FileList, Listed, decode, encode
from ralnode_service_lists.reader import ListReader

CID = "bafkreihdwdcefgh4dqkjv67uzcmw7ojee6xedzdetojuzjevtenxquvyku"
OTHER = "bafkreifzjut3te2nhyekklss27nh3k72ysco7y32koao5eei66wof36n5e"


def reader_of(where: str) -> ListReader:
    return ListReader(where, SimpleNamespace(download=Api.download))


def line(name: Any = "a", cid: Any = CID, size: Any = 5, **more: Any) -> bytes:
    return json.dumps({"Name": name, "Cid": cid, "Size": size, **more}).encode()


@pytest.mark.parametrize("bad", [
    b"{", b"[]", b"7", b"\xff", b"[" * 10_000, line(""), line(".."), line("a/b"), line("a\0"), line("a\x1b[2J"), line("x" * 256), line("\ud800"),
    line(7), line(cid="x"), line(cid=None), line(size=-1), line(size=1.5), line(size=True), line(size=10**30), line(NAME="b"), line("good", OTHER),
])  # fmt: skip
def test_a_bad_line_is_named_and_spoils_no_other(bad: bytes) -> None:
    found = decode(b"\n".join([line("good"), b"", bad, line("last")]))
    assert [each.name for each in found.files] == ["good", "last"]
    (problem,) = found.problems
    assert problem.startswith("line 3: ") and len(problem) < 400


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("indent", [None, 2])
def test_arrays_indented_objects_and_other_keys_are_read(encoding: str, indent: int | None) -> None:
    tables = [{"name": "a", "CID": CID, "size": "5", "note": {}}, {"Name": "b", "Cid": CID, "Size": 5.0}]
    for text in (json.dumps(tables, indent=indent), "\r\n".join(json.dumps(each, indent=indent) for each in tables)):
        assert decode(text.encode(encoding)) == decode(line("a") + b"\n" + line("b"))


def test_an_array_that_is_cut_short_never_passes_as_whole() -> None:
    whole = b"[\n" + line("a") + b",\n" + line("b", tags=[]) + b"\n]"
    for size in range(1, len(whole)):
        with suppress(UsageError):
            assert decode(whole[:size]).problems


def test_a_list_is_written_as_it_is_read() -> None:
    files = (Listed("ä b", CID, 0), Listed("c", OTHER, 7))
    assert decode(encode(files).encode()).files == files
    assert decode(b"\n\n" + line() + b"\r\n" + line()) == decode(line()), "the same twice is once"


@pytest.mark.slow
def test_a_list_that_is_too_long_is_refused_whole(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(UsageError, match="more than 100,000 lines"):
        decode(b"x\n" * 1_000_000)
    with pytest.raises(UsageError, match="more than 100,000 lines"):
        decode(b"{}" * 100_001)
    monkeypatch.setattr(listfile, "LIST_BYTES_MAX", 10)
    with pytest.raises(UsageError, match="more than 10 bytes"):
        decode(line())


async def test_a_file_is_read_again_when_it_has_changed(tmp_path: Path) -> None:
    path = tmp_path / "list"
    path.write_bytes(line())
    reader = reader_of(str(path))
    assert isinstance(await reader.read(), FileList)
    assert await reader.read() is None and not await reader.has_changed()
    path.write_bytes(line("longer"))
    assert await reader.has_changed()
    assert (await reader.read()).files[0].name == "longer"  # type: ignore[union-attr]
    with pytest.raises(LocalError, match="cannot read"):
        await reader_of(str(tmp_path)).read()


Answer = Callable[[BaseHTTPRequestHandler], None]


async def test_a_url_is_asked_whether_it_has_changed(serve: Callable[[Answer], str]) -> None:
    asked = []

    def answer(handler: BaseHTTPRequestHandler) -> None:
        asked.append((handler.path, handler.headers["If-None-Match"], handler.headers["If-Modified-Since"]))
        handler.send_response(304 if handler.headers["If-None-Match"] else 200)
        handler.send_header("ETag", '"7"')
        handler.end_headers()
        if not handler.headers["If-None-Match"]:
            handler.wfile.write(line())

    reader = reader_of(serve(answer) + "/my/list.json?token=x")
    assert (await reader.read()).files[0].name == "a"  # type: ignore[union-attr]
    assert await reader.read() is None
    assert asked == [("/my/list.json?token=x", None, None), ("/my/list.json?token=x", '"7"', None)]


async def test_urls_that_never_end_or_have_no_list(serve: Callable[[Answer], str]) -> None:
    def redirect(handler: BaseHTTPRequestHandler) -> None:
        handler.send_response(302)
        handler.send_header("Location", handler.path + "x")
        handler.end_headers()

    def endless(handler: BaseHTTPRequestHandler) -> None:
        handler.send_response(200)
        handler.send_header("Content-Length", str(10**10))
        handler.end_headers()
        while True:
            handler.wfile.write(bytes(1 << 20))

    with pytest.raises(PeerError, match="redirects more than 5 times"):
        await reader_of(serve(redirect) + "/").read()
    with pytest.raises(PeerError, match="sends more than"):
        await reader_of(serve(endless)).read()
    with pytest.raises(UnavailableError, match="status 404"):
        await reader_of(serve(lambda handler: handler.send_error(404))).read()
    with pytest.raises(UnavailableError, match="does not answer"):
        await reader_of("http://127.0.0.1:1/").read()


async def test_a_url_without_a_date_is_new_only_with_another_content(serve: Callable[[Answer], str]) -> None:
    answers = iter([line(), line(), line("other")])

    def answer(handler: BaseHTTPRequestHandler) -> None:
        handler.send_response(200)
        handler.end_headers()
        handler.wfile.write(next(answers))

    reader = reader_of(serve(answer) + "/list.json")
    assert isinstance(await reader.read(), FileList)
    assert await reader.read() is None
    assert isinstance(await reader.read(), FileList)
