"""The folder into which the one-file executable unpacks itself is safe from the cleaner of /tmp while the program runs."""

import os
import shutil
import socket
import subprocess
import tempfile
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
from harness.helper_processes import wait_while_running
from pools.spawned_node import LOOPBACK

needs_cleaner = pytest.mark.skipif(not shutil.which("systemd-tmpfiles"), reason="needs Debian's package systemd")


@pytest.fixture
def place():
    """A folder with a short path, for sockets. The executable unpacks itself into its subfolder `tmp`."""
    with tempfile.TemporaryDirectory(prefix="ral-", dir="/tmp") as folder:
        Path(folder, "tmp").mkdir()
        yield Path(folder)


@contextmanager
def running(command, place, **options):
    environ = {"HOME": str(place), "PATH": "/usr/bin:/bin", "TMPDIR": str(place / "tmp")}
    with subprocess.Popen(command, env=environ, cwd=place, **options) as process:
        try:
            yield process
        finally:
            process.terminate()


def assert_survives_cleaning(place):
    (unpacked,) = (place / "tmp").glob("_MEI*")
    files = set(unpacked.rglob("*"))
    abandoned = place / "tmp/_MEIabandoned/file"
    abandoned.parent.mkdir()
    abandoned.touch()
    (place / "clean.conf").write_text(f"e {place}/tmp - - - 0\n")  # an age of 0 takes files of any age
    subprocess.run(["systemd-tmpfiles", "--clean", place / "clean.conf"], check=True)
    assert not abandoned.exists(), "the cleaner has done nothing"
    assert unpacked / "share/build" in files
    assert len(files - set(unpacked.rglob("*"))) == 0


@needs_cleaner
def test_the_cleaner_leaves_the_files_of_a_running_node(one_file, place):
    control = place / "node.sock"
    command = [one_file, "--socket", control, "run", "--data", "data", "--capacity", "50MB", *LOOPBACK]
    with running(command, place) as node:
        wait_while_running(node, control.exists, "the node")
        assert_survives_cleaning(place)
    assert not list((place / "tmp").glob("_MEI*/share")), "the executable still removes its files when it ends"


@needs_cleaner
@pytest.mark.needs_plugin("watch")
@pytest.mark.skipif(os.geteuid() != 0, reason="the reader needs root")
def test_the_reader_keeps_its_files_and_its_confined_child_holds_no_directory(one_file, place):
    from services.reader_process import ReaderProcess  # noqa: PLC0415 - the plugin may be absent

    from ralnode_watch.reader.client import ReaderConnection  # noqa: PLC0415

    reader, folder = ReaderProcess(place / "reader.sock", place / "ralnode.grants"), place / "folder"
    folder.mkdir()
    os.chown(folder, reader.grant(folder).uid, -1)
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(reader.address.socket))
        listener.listen()
        with (
            running([one_file, "--watch-reader", place], place, stdin=listener) as boot_loader,
            closing(ReaderConnection(reader.address, folder)) as connection,
        ):
            connection.reconnect()
            child = only_child(only_child(boot_loader.pid))
            assert [each.readlink() for each in Path(f"/proc/{child}/fd").iterdir() if each.is_dir()] == []
            assert_survives_cleaning(place)


def only_child(pid):
    return int(Path(f"/proc/{pid}/task/{pid}/children").read_text())
