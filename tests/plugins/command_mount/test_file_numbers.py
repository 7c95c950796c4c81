"""The mounts for SMB write their common table of file numbers one at a time."""

import fcntl
import tempfile
from contextlib import ExitStack
from pathlib import Path

from ralnode_command_mount.client import file_numbers
from ralnode_command_mount.client.file_numbers import FileNumbers


def test_no_number_is_assigned_while_another_mount_holds_the_table(monkeypatch):
    monkeypatch.setattr(file_numbers, "_LOCK_SECONDS_MAX", 0.01)
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:  # the path of a socket must be short
        numbers = FileNumbers(Path(folder, "table.db"))
        with numbers._socket:
            with Path(folder, "table.lock").open("w") as lock:
                fcntl.flock(lock, fcntl.LOCK_EX)
                numbers.assign({"a": 7})
            assert numbers.number_of("a") != 7
            numbers.assign({"a": 7})
            assert numbers.number_of("a") == 7
        numbers._table.close()


def test_only_the_socket_of_a_mount_that_has_ended_is_removed():
    with tempfile.TemporaryDirectory(dir="/tmp") as folder, ExitStack() as stack:
        mounts = [FileNumbers(Path(folder, "table.db")) for _ in range(3)]
        for mount in mounts:
            stack.callback(mount._socket.close)
            stack.callback(mount._table.close)
        writer, running, ended = mounts
        ended._socket.close()
        writer.assign({"a": 7})
        assert set(Path(folder, "table").iterdir()) == {writer._address, running._address}
        assert running._socket.recv(10) == b"a"
