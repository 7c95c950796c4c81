"""`ralnode import --from-kubo`, over a small RPC of a Kubo on a real socket; tests/interop has the real one."""

import json
import random
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

import pytest
from samples.memory_dags import MemoryDag, file_of, folder_of

from ralnode.dag import cid as cids
from ralnode.dag import pb

pytestmark = [pytest.mark.slow, pytest.mark.needs_plugin("import")]


class FakeKubo:
    """Answers as Kubo 0.43 does, for what it has."""

    def __init__(self, files: dict[str, MemoryDag], pins: dict[str, MemoryDag | bytes]) -> None:
        """`files`: at the top of its MFS. `pins` by name; bytes are a CID that is no UnixFS."""
        self.top = folder_of(files)
        self.pins = {
            cids.to_text(random_file if isinstance(random_file, bytes) else random_file.root): name
            for name, random_file in pins.items()
        }
        self.blocks = dict(self.top.blocks)
        for random_file in pins.values():
            self.blocks |= random_file.blocks if isinstance(random_file, MemoryDag) else {}
        self.asked: list[str] = []
        """CIDs of blocks."""
        self.cuts: dict[str, int] = {}
        """Command -> bytes of its next answer, head included, after which the connection ends."""

    def answer(self, command: str, asked: dict[str, str]) -> Any:
        """Bytes of a block, or a table. Raises KeyError for a block that is not here."""
        arg = asked.get("arg", "").removeprefix("/ipfs/")
        if command == "block/get":
            self.asked.append(arg)
            return self.blocks[cids.to_key(cids.parse(arg))]
        if command == "files/stat":
            root = cids.to_text(self.top.root) if arg == "/" else arg
            return {"Hash": root, "CumulativeSize": len(self.blocks[cids.to_key(cids.parse(root))])}
        if command == "ls":
            links = pb.decode(self.blocks[cids.to_key(cids.parse(arg))]).links
            looks = asked.get("resolve-type") != "false"
            rows = [
                {
                    "Name": link.name.decode(),
                    "Hash": cids.to_text(link.cid),
                    "Type": int(looks and self._is_folder(link.cid)),
                }
                for link in links
            ]
            return {"Objects": [{"Links": rows}]}
        if command == "pin/ls":
            kept = self.pins if asked["type"] == "recursive" else {}
            return {"Keys": {cid: {"Type": "recursive", "Name": name} for cid, name in kept.items()}} if kept else {}
        return {"key/list": {"Keys": [{"Name": "self"}, {"Name": "blog"}]}}[command]

    def _is_folder(self, cid: bytes) -> bool:
        block = self.blocks[cids.to_key(cid)]
        return cids.codec_of(cid) == cids.DAG_PB and any(link.name for link in pb.decode(block).links)


@pytest.fixture
def serve() -> Iterator[Any]:
    servers = []

    def start(kubo: FakeKubo, authorization: str | None = None) -> str:
        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def log_message(self, *_: object) -> None:
                pass

            def do_POST(self) -> None:
                parts = urlsplit(self.path)
                asked = {key: values[0] for key, values in parse_qs(parts.query).items()}
                try:
                    found, status = kubo.answer(parts.path.removeprefix("/api/v0/"), asked), 200
                except KeyError as error:
                    found, status = {"Message": f"block was not found locally (offline): {error}", "Type": "error"}, 500
                if self.headers["Authorization"] != authorization:
                    found, status = b"Kubo RPC Access Denied", 403
                data = found if isinstance(found, bytes) else json.dumps(found).encode()
                cut = kubo.cuts.pop(parts.path.removeprefix("/api/v0/"), None)
                if cut is not None:
                    self.wfile.write((b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(data) + data)[:cut])
                    self.close_connection = True
                    return
                self.send_response(status)
                self.send_header("Content-Length", str(len(data)))
                self.end_headers()
                self.wfile.write(data)

        server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        servers.append(server)
        return f"http://127.0.0.1:{server.server_address[1]}"

    yield start
    for server in servers:
        server.shutdown()
        server.server_close()


def random_file(seed: int, size: int) -> MemoryDag:
    return file_of(random.Random(seed).randbytes(size))


@pytest.mark.executable
def test_files_and_pins_come_over_and_what_cannot_is_reported(node: Any, serve: Any, tmp_path: Path) -> None:
    film, letter, torn, song = (
        random_file(1, 50_000),
        random_file(2, 3000),
        random_file(3, 60_000),
        random_file(4, 9000),
    )
    trip = folder_of({"film": film, "torn": torn})
    other = cids.make(cids.DAG_CBOR, b"\xa0")
    kubo = FakeKubo(
        {"trip": trip, "letter": letter},
        {
            "": film,
            "a song": song,
            "../../passwd": random_file(5, 10),
            "a document": other,
            "letter": random_file(6, 20),
        },
    )
    lost = [key for key in torn.blocks if cids.codec_of(key) == cids.RAW][7]
    lost_block = kubo.blocks.pop(lost)
    url = serve(kubo)

    first = node.cli("import", "--from-kubo", url, "--json")
    assert first.code == 1
    told = {item["name"]: (item["state"], item["reason"]) for item in first.json["items"]}
    passwd, twin = (
        next(cid for cid, name in kubo.pins.items() if name == which) for which in ("../../passwd", "letter")
    )
    assert {name for name, (state, _) in told.items() if state == "added"} == {
        "from-kubo/trip/film", "from-kubo/letter", "from-kubo/a song", f"from-kubo/{passwd}", f"from-kubo/letter {twin}",
    }, "the film is in a folder, so its pin without a name is not taken again"  # fmt: skip
    assert "not found locally" in told["from-kubo/trip/torn"][1]
    assert "only files and folders" in told["from-kubo/a document"][1]
    assert len(told) == 7
    assert first.json["keys"] == ["blog"]
    node.cli.ok("get", "from-kubo/trip/film", "-o", tmp_path / "film")
    assert (tmp_path / "film").read_bytes() == film.content

    kubo.blocks[lost] = lost_block
    kubo.asked.clear()
    again = node.cli("import", "--from-kubo", url)
    assert "from-kubo/a document: " in again.out and "1 IPNS key (blog)" in again.out and "trip" not in again.out
    assert set(kubo.asked) <= {cids.to_text(key) for key in (lost, trip.root, *torn.blocks)}, "nothing that is here"
    node.cli.ok("get", "from-kubo/trip/torn", "-o", tmp_path / "torn")
    assert (tmp_path / "torn").read_bytes() == torn.content


class OddKubo(FakeKubo):
    """`odd`: what it answers instead, by command."""

    def __init__(self, odd: dict[str, Any]) -> None:
        super().__init__({"note": file_of(b"dear Ann")}, {"song": random_file(4, 900)})
        self.odd = odd

    def answer(self, command: str, asked: dict[str, str]) -> Any:
        found = self.odd.get(command)
        if command == "ls" and callable(found):
            return found(super().answer(command, asked))
        return super().answer(command, asked) if found is None or asked.get("arg") == "/" else found


def with_more(*links: Any) -> Any:
    return lambda found: {"Objects": [{"Links": [*found["Objects"][0]["Links"], *links]}]}


@pytest.mark.release_cases(spare=3)
@pytest.mark.parametrize(("odd", "added_count", "reason"), [
    ({"ls": with_more({"Name": "a", "Hash": "nonsense", "Type": 2})}, 2, "nonsense"),
    ({"ls": with_more(None)}, 2, "no name or no CID"),
    ({"ls": with_more({"Name": "x" * 5000, "Hash": "bafkqaaa", "Type": 2})}, 2, "name"),
    ({"ls": {"Objects": None}}, 1, "does not say what is in"),
    ({"files/stat": {"CumulativeSize": -5}}, 2, ""),
    ({"files/stat": ["a"]}, 2, ""),
    ({"pin/ls": {"Keys": ["a", "b"]}}, 1, "does not say what is pinned"),
    ({"pin/ls": ["a"]}, 1, "something else"),
    ({"key/list": {"Keys": None}}, 2, ""),
], ids=["cid", "null", "name", "no links", "size", "list", "pins", "pin list", "keys"])  # fmt: skip
def test_an_odd_answer_costs_what_it_is_about(
    node: Any, serve: Any, odd: dict[str, Any], added_count: int, reason: str
) -> None:
    found = node.cli("import", "--from-kubo", serve(OddKubo(odd)), "--json")
    items = found.json["items"]
    failed = [item for item in items if item["state"] == "failed"]
    assert len(items) - len(failed) == added_count, found
    assert bool(failed) == bool(reason)
    assert all(reason in item["reason"] and len(item["name"]) < 500 for item in failed), failed
    assert "bug" not in found.out


@pytest.mark.parametrize(("arguments", "code", "words"), [
    (["--from-kubo", "http://127.0.0.1:1"], 69, "ipfs daemon --offline"),
    (["--from-kubo", "."], 64, "is neither the URL"),
    (["--from-kubo", "http://127.0.0.1:1", "x.car"], 64, "leave FILE.car"),
    ([], 64, "which file?"),
])  # fmt: skip
def test_what_cannot_be_is_reported_in_a_line(node: Any, arguments: list[str], code: int, words: str) -> None:
    result = node.cli("import", *arguments)
    assert (result.code, words in " ".join(result.err.split())) == (code, True), result


def test_a_connection_that_drops_once_costs_nothing(node: Any, serve: Any) -> None:
    kubo = FakeKubo({"a card": file_of(b"dear Bob")}, {})
    kubo.cuts = {"ls": 0, "pin/ls": -1, "block/get": -1}
    assert "added 1 file or folder" in node.cli.ok("import", "--from-kubo", serve(kubo), "--to", "dropped").out
    assert (node.cli.ok("cat", "dropped/a card").out, kubo.cuts) == ("dear Bob", {})


def test_a_repository_names_the_address_of_its_kubo(node: Any, serve: Any, tmp_path: Path) -> None:
    (tmp_path / "config").write_text("{}")
    stopped = node.cli("import", "--from-kubo", tmp_path)
    assert (stopped.code, "ipfs daemon --offline" in stopped.err) == (69, True)
    port = serve(FakeKubo({"a note": file_of(b"dear Ann")}, {})).rsplit(":", 1)[1]
    (tmp_path / "api").write_text(f"/ip4/127.0.0.1/tcp/{port}")
    assert "added 1 file or folder" in node.cli.ok("import", "--from-kubo", tmp_path, "--to", "old/ipfs").out
    assert node.cli.ok("cat", "old/ipfs/a note").out == "dear Ann"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("given", "header"), [("ann:sesame,/@#", "Basic YW5uOnNlc2FtZSwvQCM="), ("sesame%3A1", "Bearer sesame:1")]
)
@pytest.mark.release_cases(spare=1, reason="the cases share one path")
def test_credentials_are_sent_and_never_shown(node: Any, serve: Any, given: str, header: str) -> None:
    host = serve(FakeKubo({header[:5]: file_of(header.encode() * 100)}, {}), header).removeprefix("http://")
    for url, code, text in [
        (f"http://{host}", 77, "API.Authorizations"),
        (f"http://{given}x@{host}", 77, "API.Authorizations"),
        (f"{given}@{host}", 64, "neither the URL"),
        (f"http://sesame%0A@{host}", 64, "not printable"),
        (f"http://{given}@{host}", 0, "added 1 "),
    ]:
        result = node.cli("import", "--from-kubo", "-", "--debug", stdin=url)
        assert result.code == code and text in result.out + result.err, result
        assert "sesame" not in result.out + result.err + node.log.read_text()
