"""The advice for a service that has failed, or that systemd is starting again."""

import errno
import os
from subprocess import CompletedProcess, TimeoutExpired
from unittest.mock import Mock

import pytest

from ralnode.api import LocalError, UnavailableError
from ralnode.api.checks import Level
from ralnode.cli import client, system, systemd_service
from ralnode.identity import data_dir
from ralnode.internal.system import units
from ralnode_doctor import command, disk
from ralnode_install import disk_add_steps, disk_remove_steps, disks

pytestmark = pytest.mark.needs_plugin("doctor", "install")

RESTART = "sudo systemctl reset-failed ralnode && sudo systemctl restart ralnode"
LOGS = {"first": "ralnode: the disk is missing", "second": "Couldn't read inherited credential"}
DISK_STEPS = {
    "add": disk_add_steps._ask_main,
    "remove": lambda main: disk_remove_steps._check_removable(Mock(), main, is_lost=False),
}


def stopped_main_disk():
    return Mock(nodes=lambda: (), status=lambda: None, client=client.NodeClient([client.SYSTEM_SOCKET]))


@pytest.fixture
def properties(monkeypatch, tmp_path):
    """Return the properties of a failed service.

    The values in `properties["later"]` apply once ExecMainStatus has been read, as if a retry had begun.
    """
    properties = {"ActiveState": "failed", "Result": "exit-code", "InvocationID": "first", "NRestarts": "0"}
    properties |= {"ExecMainCode": str(os.CLD_EXITED), "ExecMainStatus": "74", "later": {}}

    def run(line, **_options):
        if line[0] == "journalctl":
            return CompletedProcess(line, 0, LOGS[line[-1].partition("=")[2]], "")
        name = line[3].removeprefix("--property=")
        value = properties.get(name, "")
        if name == "ExecMainStatus":
            properties.update(properties["later"])
        return CompletedProcess(line, 0, value, "")

    monkeypatch.setattr(system, "run", run)
    monkeypatch.setattr(client, "SYSTEM_SOCKET", tmp_path / "system")
    monkeypatch.setattr(systemd_service, "_UNIT_FILES", [tmp_path])
    monkeypatch.setattr(systemd_service, "_SYSTEMD_RUNS", tmp_path)
    return properties


def test_the_reason_is_that_of_the_failed_run_although_the_next_has_begun(properties):
    properties["later"] = {"InvocationID": "second"}
    assert "The service has failed: the disk is missing." in systemd_service.advice_if_stopped()


@pytest.mark.parametrize(("restart_count", "has_failed"), [("0", False), ("3", True)])
def test_the_advice_mentions_a_failure_only_if_the_start_is_a_retry(properties, restart_count, has_failed):
    properties |= {"ActiveState": "activating", "Result": "success", "NRestarts": restart_count}
    assert ("after a failure" in systemd_service.advice_if_stopped()) == has_failed


@pytest.mark.parametrize(("restart_count", "command"), [("0", "enable --now ralnode"), ("4", RESTART)])
def test_a_stopped_service_is_reset_if_its_last_start_took_retries(properties, restart_count, command):
    properties |= {"ActiveState": "inactive", "Result": "success", "NRestarts": restart_count}
    assert systemd_service.advice_if_stopped().endswith(command)


@pytest.mark.parametrize("step", DISK_STEPS.values(), ids=DISK_STEPS)
def test_a_disk_command_advises_a_restart_of_a_failed_service(properties, step):
    with pytest.raises(UnavailableError, match=RESTART):
        step(stopped_main_disk())


@pytest.mark.parametrize("step", DISK_STEPS.values(), ids=DISK_STEPS)
def test_a_timeout_of_the_diagnosis_does_not_replace_the_advice(properties, monkeypatch, step):
    monkeypatch.setattr(system, "run", Mock(side_effect=TimeoutExpired("systemctl", 100)))
    with pytest.raises(UnavailableError, match="systemctl status ralnode"):
        step(stopped_main_disk())


def test_the_list_of_disks_says_how_to_start_a_failed_one(properties, monkeypatch, tmp_path):
    monkeypatch.setattr(disks.node_units, "missing_mount", lambda _folder: None)
    line = disks.describe(Mock(unit="ralnode@red", folder=tmp_path, status=lambda: None), None)
    assert line.warning.endswith(RESTART.replace("ralnode", "ralnode@red"))


def test_disk_remove_advises_a_restart_of_a_disk_that_is_not_running(tmp_path):
    disk_to_remove = Mock(unit="ralnode@red", folder=tmp_path, status=lambda: None)
    with pytest.raises(UnavailableError, match=RESTART.replace("ralnode", "ralnode@red")):
        disk_remove_steps._check_removable(disk_to_remove, Mock(), is_lost=False)


def test_the_doctor_advises_a_restart_of_a_failed_service(properties):
    target = Mock(config=Mock(warnings=()), client=client.NodeClient([client.SYSTEM_SOCKET]), status=None)
    assert command._check_configuration(target)[-1].remedy.endswith(RESTART)


def test_the_doctor_says_that_it_has_not_checked_the_folder_of_a_missing_node(monkeypatch, tmp_path):
    monkeypatch.setattr(disk, "check_data_dir", Mock(side_effect=LocalError("there is no node in it")))
    node = Mock(data_dir=tmp_path / "ralnode", sources_dir=None, disk_floor_bytes=0, capacity_bytes=None)
    findings = list(disk.check(Mock(config=Mock(node=node), status=None)))
    assert [each.level for each in findings] == [Level.BAD]
    assert "permissions, file system, free space and key files were not checked" in findings[0].remedy


def test_a_read_only_disk_is_not_blamed_on_permissions(monkeypatch, tmp_path):
    error = OSError(errno.EROFS, "Read-only file system")
    monkeypatch.setattr(disk.tempfile, "NamedTemporaryFile", Mock(side_effect=error))
    assert disk.writable(tmp_path).remedy.endswith("mount it read-write")
    assert "mount it read-write" in data_dir._remedy(error)


@pytest.mark.parametrize("code", ["217", "226"])
def test_a_sandbox_that_cannot_be_set_up_is_named_with_a_remedy(properties, code):
    properties["ExecMainStatus"] = code
    advice = systemd_service.advice_if_stopped()
    assert "could not set up its sandbox" in advice
    assert "ralnode manual install#in-a-container" in advice


def test_a_service_that_waits_for_its_address_says_so(properties):
    properties |= {"ActiveState": "active", "Result": "success", "StatusText": "waiting for the address 10.0.0.9"}
    assert systemd_service.advice_if_stopped().startswith("The service is waiting for the address 10.0.0.9.")


def test_a_query_that_systemd_does_not_answer_is_an_error_and_no_empty_answer(monkeypatch):
    def hang(line, *, timeout):
        raise TimeoutExpired(line, timeout)

    monkeypatch.setattr(system, "run", hang)
    with pytest.raises(LocalError, match="has not answered `systemctl show` within 30 s"):
        units.show("ralnode", "ActiveState")
