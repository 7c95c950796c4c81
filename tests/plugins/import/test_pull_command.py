"""`ralnode add --from`: one node reads from the gateway of another that is not of its cluster, as it would from a Kubo's."""

import random
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from waits import free_port

from ralnode.dag import cid

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def origin(new_node: Callable[..., Any], tmp_path_factory: pytest.TempPathFactory) -> tuple[Any, str]:
    """A node, and the address of its gateway."""
    port = free_port()
    config = tmp_path_factory.mktemp("origin") / "origin.toml"
    config.write_text(f'[use]\ngateway = ["ipfs"]\n[gateway.ipfs]\nport = {port}\n')
    return new_node("--config", str(config), "--name", "cellar", "--capacity", "100MB"), f"http://127.0.0.1:{port}"


@pytest.mark.executable
@pytest.mark.release(reason="CI covers this peripheral feature with shorter tests")
def test_a_file_and_a_folder_come_from_another_cluster_at_once(
    node: Any, origin: tuple[Any, str], tmp_path: Path
) -> None:
    there, url = origin
    (there.folder / "film").write_bytes(film := random.Random(5).randbytes(5_000_000))
    (there.folder / "photos").mkdir()
    for number in range(20):
        (there.folder / "photos" / f"{number}.raw").write_bytes(random.Random(number).randbytes(10_000 * number))
    there.cli.ok("add", "film", "photos")
    roots = [there.cli.ok("ls", "--cid", name).out.strip() for name in ("film", "photos")]

    result = node.cli.ok("add", "--from", url, *roots)
    assert all(root in result.out for root in roots)
    assert {roots[0], roots[1]} <= {entry["root"] for entry in node.cli.ok("ls", "--json").json["entries"]}
    node.cli.ok("get", roots[0], "-o", tmp_path / "film")
    assert (tmp_path / "film").read_bytes() == film
    for root in roots:
        for each in (node, there):
            each.cli.ok("export", root, "-o", tmp_path / f"{each.folder.name}.car", "--force")
        cars = [(tmp_path / f"{each.folder.name}.car").read_bytes() for each in (node, there)]
        assert cars[0] == cars[1]

    again = node.cli.ok("add", "--from", f"{url}/ipfs/", roots[0], "--name", "a film", "--json").json
    assert (again["path"], again["size_bytes"]) == ("a film", len(film))


@pytest.mark.release_cases(spare=3)
@pytest.mark.parametrize(("arguments", "code", "words"), [
    (["--from", "ftp://x", "bafkqaaa"], 64, "is not the address of a gateway"),
    (["--from", "http://x/?a", "bafkqaaa"], 64, "is not the address of a gateway"),
    (["--from", "http://127.0.0.1:1", "--from", "http://127.0.0.1:2", "bafkqaaa"], 64, "is not the address of an IPFS node"),
    (["--from", "/ip4/127.0.0.1/tcp/4001", "bafkqaaa"], 64, "is not the address of an IPFS node"),
    (["--from", "ipfs", "holiday.mp4"], 64, "'holiday.mp4' is not a CID. Nothing"),
    (["--from", "ipsf", "ipfs://bafkqaaa"], 64, "Name `ipfs`"),
    (["--from", "http://127.0.0.1:1", cid.to_text(cid.make(cid.DAG_CBOR, b""))], 64, "only files and folders"),
    (["--from", "http://127.0.0.1:1", cid.to_text(cid.make(cid.RAW, b"x"))], 69, "does not answer: Connection refused. By default the gateway of a Kubo"),
    (["--from", "http://127.0.0.1:1", "bafkqaaa", "--link", "--chunk-size", "4096"], 64, "leave --chunk-size, --link out"),
    (["--insecure", "."], 64, "--from only"),
])  # fmt: skip
def test_what_cannot_be_is_reported_in_a_line(node: Any, arguments: list[str], code: int, words: str) -> None:
    result = node.cli("add", *arguments)
    assert (result.code, words in " ".join(result.err.split())) == (code, True), result


def test_a_cid_that_nobody_has_is_shown_as_it_was_typed(node: Any) -> None:
    typed = cid.to_text(cid.make_v0(b"never heard of"))
    for reference in (typed, f"/ipfs/{typed}", f"ipfs://{typed}/x"):
        assert f"has block {typed}. If you gave a CID" in " ".join(node.cli("cat", reference).err.split())


def test_what_the_gateway_lacks_is_reported_and_the_others_come_all_the_same(
    node: Any, origin: tuple[Any, str]
) -> None:
    there, url = origin
    (there.folder / "note").write_text("note")
    here = there.cli.ok("add", "note", "--json").json["root"]
    gone = cid.to_text(cid.make(cid.RAW, b"never heard of"))
    result = node.cli("add", "--from", url, gone, here)
    assert (result.code, here in result.out, "has no such block" in result.err) == (66, True, True), result


@pytest.mark.release(reason="CI covers this peripheral feature with shorter tests")
def test_everything_goes_into_one_file_and_comes_back(
    origin: tuple[Any, str], new_node: Callable[..., Any], tmp_path: Path
) -> None:
    there, _ = origin
    for name in ("one", "two"):
        (there.folder / name).write_bytes(random.Random(name).randbytes(2_000_000))
        there.cli.ok("add", name)
    there.cli.ok("export", "--all", "-o", tmp_path / "all.car")
    assert there.cli("export").code == there.cli("export", "one", "--all").code == 64
    here = new_node("--name", "fresh", "--capacity", "50MB")
    assert "added all" in here.cli.ok("import", tmp_path / "all.car").out
    here.cli.ok("get", "all/two", "-o", tmp_path / "two")
    assert (tmp_path / "two").read_bytes() == (there.folder / "two").read_bytes()
