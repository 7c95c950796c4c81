"""The guard stops what could reach a real pool. These tests only hand it events, and open no connection."""

import os
import re
from pathlib import Path
from unittest.mock import Mock

import pytest
from harness import host_guard, isolation
from harness.host_guard import HostGuard


def is_skipped(event, *arguments, shares_network=True, is_service_installed=False):
    skip = Mock()
    HostGuard(shares_network, is_service_installed, []).check(skip, event, arguments)
    return skip.called


@pytest.mark.parametrize("event", ["socket.bind", "socket.connect", "socket.sendto"])
@pytest.mark.parametrize(
    "address", [("", 5353), ("127.0.0.1", 9080), ("224.0.0.251", 12345), ("ff02::fb", 12345, 0, 2)]
)
def test_multicast_and_default_ports_need_a_private_network(event, address):
    assert is_skipped(event, Mock(), address)
    assert not is_skipped(event, Mock(), address, shares_network=False)
    assert not is_skipped(event, Mock(), ("127.0.0.1", 12345))


def test_the_guard_knows_every_default_port_in_the_reference_of_the_settings():
    reference = (Path(__file__).parents[2] / "ralnode/docs/settings.md").read_text()
    ports = {int(port) for port in re.findall(r"^\| `\w*port` \| `?([1-9]\d*)", reference, re.M)}
    assert len(ports) >= 10
    assert ports <= host_guard.DEFAULT_PORTS


def test_the_real_program_does_not_start_where_it_could_reach_a_pool():
    program = ["python", "-P", "-m", "ralnode"]
    assert is_skipped("subprocess.Popen", "python", [*program, "run"])
    assert not is_skipped("subprocess.Popen", "python", [*program, "status"])
    assert is_skipped("subprocess.Popen", "python", [*program, "status"], is_service_installed=True)
    assert not is_skipped("subprocess.Popen", "git", ["git", "status"], is_service_installed=True)


@pytest.mark.parametrize(
    ("event", "arguments"),
    [("open", [Path("/etc/ralnode/ralnode.toml")]), ("socket.connect", [None, "/run/ralnode/ralnode.sock"])],
)
def test_the_settings_and_the_socket_of_an_installed_node_seem_absent(event, arguments):
    guard = HostGuard(False, True, host_guard.SERVICE_PATHS)
    with pytest.raises(FileNotFoundError):
        guard.check(Mock(), event, arguments)


@pytest.mark.parametrize(
    "command",
    [
        ["python", "-c", "from ralnode.cli.main import main; main(['add', 'x'])"],
        ["python", "-m", "ralnode"],
        ["sh", "-c", "ralnode ls"],
        ["timeout", "5", ".venv/bin/ralnode", "ls"],
    ],
)
def test_the_program_is_recognized_behind_an_interpreter_or_a_wrapper(command):
    assert is_skipped("subprocess.Popen", command[0], command, is_service_installed=True)


@pytest.mark.parametrize("name", ["RALNODE_CAPACITY", "RALNODE_CAPACITY_BYTES", "RALNODE_REPAIR_GRACE"])
def test_a_setting_of_the_user_is_forgotten_in_each_spelling(name, monkeypatch):
    monkeypatch.setenv(name, "0")
    isolation._forget_user_settings()
    assert name not in os.environ
