"""Real nodes under libfaketime: the history outlasts a wrong clock, and `ralnode clock` confirms a right one."""

import time
from importlib import import_module

import pytest
from harness.fake_time import clock_in, needs_faketime
from pools.status_words import words_of

from ralnode.api import ClusterStatus
from ralnode.cli.client import NodeClient

pytestmark = [
    pytest.mark.slow,
    needs_faketime,
]
DAY_SECONDS = 86_400


class Clock:
    """The wall clock of the programs that get `environment`."""

    def __init__(self, file):
        self._file = file
        self.set(0)
        self.environment = {
            **clock_in(file),
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        }

    def set(self, ahead_seconds):
        new = self._file.with_suffix(".new")
        new.write_text(f"{ahead_seconds:+.0f}\n")
        new.rename(self._file)


@pytest.fixture
def clock(tmp_path):
    return Clock(tmp_path / "clock")


def add(node, folder, name, text):
    (folder / name).write_text(text)
    return node.cli("add", folder / name, "--replace")


def versions(node, path):
    answer = NodeClient([node.socket]).command("log", {"path": path})
    return [(each["born_unix_ms"], each["ended_unix_ms"]) for each in answer["versions"]]


@pytest.mark.slow
@pytest.mark.needs_plugin("doctor")
def test_a_machine_that_starts_in_1970_meets_its_peer_and_leaves_the_history_alone(new_node, clock, tmp_path):
    right = new_node("--name", "right", "--capacity", "100MB")
    wrong = new_node(
        "--name", "wrong", "--capacity", "100MB", "--join", right.ask("invite")["code"], env=clock.environment
    )
    assert add(right, tmp_path, "film", "film").code == 0
    right.cli.ok("rm", "film")
    wrong.wait_for(lambda: wrong.ask("status")["trash_bytes"])
    history = versions(right, "film")
    wrong.end()
    clock.set(60 - time.time())
    wrong.start()
    right.wait_for(lambda: "On wrong, 1 clock is wrong" in right.ask("status")["sentence"])
    refused = add(wrong, tmp_path, "book", "book")
    assert (refused.code, "This machine's clock" in refused.err) == (77, True)
    assert wrong.cli("key", "add", "early", "--scope", "view").code == 77
    assert wrong.cli("clock", "--confirm", "--yes").code == 77
    client = NodeClient([wrong.socket])
    doctor, finding = import_module("ralnode_doctor.clock"), import_module("ralnode_doctor.finding")
    findings = doctor.check(finding.Target(None, client, client.ask(ClusterStatus, "status", {})))
    assert any(each.level is finding.Level.BAD and "This machine's clock" in each.found for each in findings)
    clock.set(0)
    wrong.wait_for(lambda: wrong.ask("clock")["state"] != "wrong")
    assert versions(right, "film") == versions(wrong, "film") == history
    wrong.cli.ok("undelete", "film")


@pytest.mark.release(reason="it repeats with real nodes or commands what shorter tests check in CI")
def test_the_owner_of_a_lone_machine_confirms_its_clock(new_node, clock, tmp_path):
    node = new_node("--name", "lone", "--capacity", "100MB", env=clock.environment)
    assert add(node, tmp_path, "film", "film").code == 0
    node.cli.ok("rm", "film")
    clock.set(4000 * DAY_SECONDS)
    assert add(node, tmp_path, "book", "book").code == 0
    assert "ralnode clock --confirm" in words_of(node.ask("status"))

    clock.set(40 * DAY_SECONDS)
    answer = node.cli.ok("clock", "--json").json
    assert (answer["state"], answer["future_count"], answer["expiring_count"]) == ("wrong", 1, 1)
    asked = node.cli("clock", "--confirm")
    assert (asked.code, "let 1 version leave the trash" in asked.err) == (64, True)
    assert node.ask("status")["trash_bytes"]
    assert "The time is confirmed" in node.cli.ok("clock", "--confirm", "--yes").out
    assert not node.ask("status")["trash_bytes"]
    assert versions(node, "book")[0][0] <= node.ask("clock")["unix_ms"]
