"""`ralnode doctor` on a LAN of its own: a wrong secret, a machine that does not answer."""

from __future__ import annotations

import json
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from lan.network import Lan
from lan.nodes import SpawnedLanNode
from pools.spawned_node import SOURCE

from ralnode.identity.join_code import JoinCode

RIGHT, WRONG = JoinCode(bytes(32), ()).encode(), JoinCode(bytes(31) + b"x", ()).encode()


class Machines:
    """A LAN of two; the second runs a node."""

    def __init__(self, lan: Lan, folder: Path) -> None:
        self.lan = lan
        self.folder = folder
        for number in (1, 2):
            (folder / str(number)).mkdir()

    def environment(self, number: int) -> dict[str, str]:
        home = self.folder / str(number)
        return {
            "HOME": str(home),
            "RALNODE_SOCKET": f"/tmp/ral-doctor-{os.getpid()}-{number}",
            "RALNODE_NAME": f"node{number}",
        }

    def start(self, number: int, code: str, *options: str) -> None:
        home = self.folder / str(number)
        arguments = ["run", "--data", str(home / "data"), "--capacity", "100MB", "--join", code, *options]
        node = SpawnedLanNode(self.lan, number, SOURCE, home, *arguments)
        node.env = self.environment(number)
        node.launch().wait_for(lambda: "is running" in node.read_log(), what="the node to be ready")

    def doctor(self, number: int, **environment: str) -> dict[str, Any]:
        out = self.folder / f"doctor{len(list(self.folder.iterdir()))}"
        more = {"RALNODE_DATA_DIR": str(self.folder / str(number) / "data")}
        argv = [*SOURCE, "doctor", "--json"]
        pid = self.lan.spawn(number, argv, self.environment(number) | more | environment, out)
        code = self.lan.wait(pid, 50)
        report = json.loads(out.read_text().splitlines()[-1])
        assert code == (1 if any(each["level"] == "bad" for each in report["findings"]) else 0)
        return report


@pytest.fixture
def machines(make_lan: Callable[..., Lan], tmp_path: Path) -> Machines:
    return Machines(make_lan(2, seed=3), tmp_path)


def found(report: dict[str, Any], about: str) -> dict[str, str]:
    """The level of each finding about this."""
    return {each["found"]: each["level"] for each in report["findings"] if each["about"] == about}


@pytest.mark.release(reason="a failure would spoil a page's look or a command's words, but no file")
@pytest.mark.needs_plugin("doctor")
def test_a_wrong_secret_is_distinguished_from_a_machine_that_does_not_answer(machines: Machines) -> None:
    machines.start(2, RIGHT)
    there = f"{Lan.address(2)}:10090"
    right = machines.doctor(1, RALNODE_JOIN_CODE=RIGHT, RALNODE_KNOWN_PEERS=there)
    assert not right["is_running"]
    assert found(right, "peers")[f"{there} is in this pool"] == "ok"
    assert "1 other node of this pool on this network" in found(right, "mDNS"), right
    machines.lan.cut(1, 2)
    silent = found(machines.doctor(1, RALNODE_JOIN_CODE=RIGHT, RALNODE_KNOWN_PEERS=there), "peers")
    assert "bad" not in silent.values()
    assert any(level == "warning" and there in text for text, level in silent.items()), silent

    machines.lan.heal()
    machines.start(1, WRONG, "--peer", there)
    wrong = machines.doctor(1, RALNODE_KNOWN_PEERS=there)
    assert wrong["is_running"]
    not_joined = [level for text, level in found(wrong, "peers").items() if "node1 has not joined its pool" in text]
    assert not_joined == ["warning"], wrong
    assert found(wrong, "peers")[f"{there} belongs to another pool: it has another secret"] == "bad"
    assert any("1 node of another pool" in text for text in found(wrong, "mDNS")), wrong
