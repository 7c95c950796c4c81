"""The doctor has the real reader confine itself, and says what to do if it cannot."""

import os
import socket
import tempfile
from contextlib import closing
from pathlib import Path

import pytest
from services.reader_process import ANNA, NODE, ReaderProcess

from ralnode.api.checks import Level
from ralnode.internal.system import reader_protocol as protocol
from ralnode_doctor.reader import try_reader
from ralnode_watch.reader.client import ReaderConnection, ReaderError

pytestmark = [
    pytest.mark.slow,
    pytest.mark.needs_plugin("watch"),
    pytest.mark.skipif(os.geteuid() != 0, reason="needs root"),
]


@pytest.fixture
def reader():
    with tempfile.TemporaryDirectory() as place:
        Path(place).chmod(0o755)
        made = ReaderProcess(Path(place, "socket"), Path(place, "ralnode.grants"), NODE)
        yield made
        made.stop()


def as_user(uid, function, *arguments):
    os.seteuid(uid)
    try:
        return function(*arguments)
    finally:
        os.seteuid(0)


def test_root_and_the_nodes_user_can_try_a_reader_that_has_no_grants(reader):
    reader.start().address.socket.chmod(0o600)
    assert [as_user(uid, try_reader, reader.address.socket).level for uid in (0, NODE)] == [Level.OK, Level.OK]
    untried = as_user(ANNA, try_reader, reader.address.socket)
    assert (untried.level, untried.remedy) == (Level.WARNING, "run: sudo ralnode doctor")


def test_a_trial_opens_the_folder_without_roots_rights(reader):
    reader.start().address.grants.parent.chmod(0o711)
    finding = try_reader(reader.address.socket)
    assert finding.level is Level.BAD
    assert "Permission denied" in finding.found


def test_a_trial_gives_no_file_away(reader):
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(str(reader.start().address.socket))
        protocol.send(connection, {"version": protocol.VERSION, "is_trial": True})
        assert protocol.receive(connection, 1000) == ({"is_confined": True}, None)
        assert connection.recv(1) == b""


@pytest.mark.parametrize(
    ("capability", "step"), [("setuid", "become"), ("setgid", "become"), ("sys_chroot", "change its root directory")]
)
def test_a_reader_that_cannot_confine_itself_tells_the_doctor_the_node_and_its_log(
    reader, tmp_path, capfd, capability, step
):
    os.chown(tmp_path, reader.grant(tmp_path).uid, -1)
    reader.start(["setpriv", f"--bounding-set=-{capability}"])
    cause = f"the reader cannot confine itself, because it cannot {step}"
    finding = try_reader(reader.address.socket)
    assert finding.level is Level.BAD
    assert cause in finding.found
    assert "sudo systemctl revert ralnode-reader" in finding.remedy
    with closing(ReaderConnection(reader.address, tmp_path)) as connection, pytest.raises(ReaderError, match=cause):
        as_user(NODE, connection.reconnect)
    assert capfd.readouterr().err.count(cause) == 2


def test_a_reader_that_is_down_or_hangs_is_an_error(reader):
    findings = [try_reader(reader.address.socket)]
    with socket.socket(socket.AF_UNIX) as silent:
        silent.bind(str(reader.address.socket))
        silent.listen()
        findings.append(try_reader(reader.address.socket, answer_seconds=0.05))
    assert {(each.level, each.remedy) for each in findings} == {(Level.BAD, protocol.RESTART_REMEDY)}
