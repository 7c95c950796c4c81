"""The join code has leaked: the owner's machines take a new secret, and whoever has only the old one is shut out."""

from __future__ import annotations

import os
import socket
import ssl
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

import pytest
from waits import free_port

from ralnode.api import Address, RalnodeError
from ralnode.cli.client import NodeClient
from ralnode.identity.identity import open_identity
from ralnode.identity.join_code import JoinCode

if TYPE_CHECKING:
    from command_line.cli_process import CliNode
else:
    CliNode = Any

pytestmark = pytest.mark.slow

NewNode = Callable[..., CliNode]


def online(node: CliNode) -> list[str]:
    """Whom it sees; nobody while it is closed."""
    try:
        return sorted(each["name"] for each in node.ask("nodes")["nodes"] if each["liveness"] == "alive")
    except RalnodeError:
        return []


def code_of(node: CliNode) -> str:
    return str(node.ask("invite")["code"])


def members(new_node: NewNode, *names: str) -> list[CliNode]:
    """A cluster of its own. All but the first were told the code at their start, as in a unit file."""
    first = new_node("--name", names[0], "--capacity", "200MB", "--port", str(free_port()))
    others = [
        new_node("--name", name, "--capacity", "200MB", "--port", str(free_port()), "--join", code_of(first))
        for name in names[1:]
    ]
    await_together([first, *others], names)
    return [first, *others]


def await_together(nodes: Sequence[CliNode], names: Sequence[str]) -> None:
    for node in nodes:
        node.wait_for(lambda node=node: online(node) == sorted(names))  # type: ignore[misc]


def add(node: CliNode, name: str) -> bytes:
    data = os.urandom(3_000_000)
    (node.folder / name).write_bytes(data)
    node.cli.ok("add", name)
    return data


def read(node: CliNode, name: str) -> bytes:
    node.wait_for(lambda: name in [entry["name"] for entry in node.ask("entries")["entries"]])
    node.cli.ok("get", name, "-o", f"{name}.got")
    return (node.folder / f"{name}.got").read_bytes()


def dial(address: Address, tls: ssl.SSLContext) -> None:
    with socket.create_connection(address, 10) as connected, tls.wrap_socket(connected):
        pass


@pytest.mark.executable
def test_whoever_has_only_the_old_code_is_shut_out_and_the_data_stays(new_node: NewNode) -> None:
    one, two, away, stranger = members(new_node, "one", "two", "away", "stranger")
    before = add(two, "before")
    one.wait_for(lambda: one.ask("status")["health"] == "healthy")
    old_code = code_of(one)
    away.cli.ok("stop")
    assert away.end() == 0
    one.wait_for(lambda: "away" not in online(one))
    refused = one.cli("rotate")
    assert refused.code == 64 and "--except" in refused.err and code_of(one) == old_code

    answer = one.cli.ok("rotate", "--json", "--except", "stranger").json
    assert (answer["nodes"], answer["offline"], answer["left_out"]) == (["one", "two"], ["away"], ["stranger"])
    await_together([one, two], ["one", "two"])
    assert JoinCode.decode(code_of(two)).secret == JoinCode.decode(answer["code"]).secret
    assert JoinCode.decode(old_code).secret != JoinCode.decode(answer["code"]).secret
    assert code_of(stranger) not in (code_of(one), answer["code"])

    after = add(one, "after")
    assert read(two, "after") == after
    assert read(one, "before") == read(two, "before") == before
    stranger.wait_for(lambda: online(stranger) == ["stranger"])
    assert "after" not in [entry["name"] for entry in stranger.ask("entries")["entries"]]
    old = open_identity(stranger.folder / "data", JoinCode.decode(old_code).secret)
    with pytest.raises(ssl.SSLCertVerificationError):
        dial(JoinCode.decode(answer["code"]).addresses[0], old.client_tls())

    away.cli.env["RALNODE_DATA_DIR"] = str(away.folder / "data")
    away.cli.ok("join", "--no-run", "--again", answer["code"])
    away.start()  # with the old code among its options, as a unit file would have it
    await_together([one, two, away], ["one", "two", "away"])
    assert read(away, "after") == after


def kill(*nodes: CliNode) -> None:
    for node in nodes:
        assert node.process is not None
        node.process.kill()
        node.process.wait()


@pytest.mark.release(reason="it is a long run, and CI has a similar test of the feature")
def test_a_kill_at_any_step_leaves_one_cluster(new_node: NewNode) -> None:
    one, two, three = everybody = members(new_node, "one", "two", "three")
    data = add(two, "film")
    old, new = JoinCode.decode(code_of(one)).secret, os.urandom(32)

    for node in (two, three):  # every named node has written it down; the one that was asked has not
        NodeClient([node.socket]).command("keep_secret", {"secret": new.hex()})
    kill(*everybody)
    for node in everybody:
        node.start()
    await_together(everybody, ["one", "two", "three"])
    assert {JoinCode.decode(code_of(node)).secret for node in everybody} == {old}

    kill(one, three)  # the one that was asked uses it and has told nobody: this is how its disk looks then
    one.cli.env["RALNODE_DATA_DIR"] = str(one.folder / "data")
    one.cli.ok("join", "--no-run", "--again", JoinCode(new).encode())
    one.start()
    one.wait_for(lambda: online(one) == ["one", "two"])
    three.start()
    await_together(everybody, ["one", "two", "three"])
    assert {JoinCode.decode(code_of(node)).secret for node in everybody} == {new}
    assert read(three, "film") == data
