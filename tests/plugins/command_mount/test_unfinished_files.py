"""A file that an SMB client has not closed never undoes another change. namespace/test_unfinished_versions.py has the
changes that arrive after its commit.
"""

import subprocess
import sys
from contextlib import contextmanager
from types import SimpleNamespace

import pytest
from mounting.mounts import Mount, needs_fuse
from waits import wait_for

from ralnode_command_mount import messages
from ralnode_command_mount.client import write_guard
from ralnode_command_mount.client.inodes import Inode, Save
from ralnode_command_mount.messages import Attributes, MountEntry

pytestmark = [pytest.mark.slow, needs_fuse]

_SESSION = """
import os, sys
file = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT)
for line in sys.stdin:
    exec(line)
    print(flush=True)
"""
STORE, CLOSE = "os.fsync(file)", "os.close(file)"


@pytest.fixture(scope="module")
def share(home):
    with Mount(home.here.node, "--for-smb-users", "--umask=000", name="share") as mount:
        yield mount


@contextmanager
def session(path, text):
    """Write a file in a process that is killed at the end, as Samba's is. Yield a function that runs statements there."""
    command = [sys.executable, "-c", _SESSION, path]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as process:

        def run(*statements):
            process.stdin.write(f"{'; '.join(statements)}\n".encode())
            assert process.stdout.readline()

        try:
            run(write(text))
            yield run
        finally:
            process.kill()


def write(text):
    return f"os.write(file, {text!r})"


def wait_for_files(home, name, *expected):
    """Compare the names, without the details of a conflict copy, and the contents that the other machine shows."""

    def files():
        return sorted((path.name.partition(" ")[0] + "*" * (" " in path.name), path.read_bytes()) for path in paths())

    def paths():
        return (home.there / name).iterdir()

    wait_for(lambda: files() == list(expected), explain=lambda: str(files()), tolerated=(OSError,))


def delete(home, name):
    home.here.node.ask("rm", path=f"{name}/film")


@pytest.mark.parametrize("is_new", [False, True])
@pytest.mark.parametrize("is_stored_twice", [False, True])
def test_a_killed_session_revives_no_deleted_file(home, share, name, is_new, is_stored_twice):
    if not is_new:
        home.here.node.add(name, {"film": b"old"})
    with session(share / name / "film", b"frag") as run:
        if is_new:
            home.here.node.add(name, {"film": b"whole"})
        delete(home, name)
        run(STORE if is_stored_twice else "pass", write(b"ment"))
    wait_for_files(home, name, ("film*", b"fragment"))


def test_a_killed_session_yields_to_a_repetition_that_has_the_old_content(home, share, name):
    home.here.node.add(name, {"film": b"whole"})
    wait_for_files(home, name, ("film", b"whole"))
    with session(share / name / "film", b"frag"):
        (home.there / name / "film").write_bytes(b"whole")
        written_ns = (home.there / name / "film").stat().st_mtime_ns
        wait_for(lambda: (home.here / name / "film").stat().st_mtime_ns == written_ns)
    wait_for_files(home, name, ("film", b"whole"), ("film*", b"frage"))


def test_a_killed_session_leaves_its_bytes_under_a_name_that_nobody_has_changed(home, share, name):
    home.here.node.add(name, {"film": b"deleted before"})
    delete(home, name)
    with session(share / name / "film", b"frag") as run:
        run(STORE, write(b"ment"))
    wait_for_files(home, name, ("film", b"fragment"))


@pytest.mark.parametrize("last_bytes", [b"", b"!"])
def test_a_closed_file_outlasts_a_deletion_as_before(home, share, name, last_bytes):
    home.here.node.add(name, {"film": b"old"})
    with session(share / name / "film", b"edit") as run:
        delete(home, name)
        run(STORE)
        wait_for_files(home, name, ("film*", b"edit"))
        run(write(last_bytes), CLOSE)
    wait_for_files(home, name, ("film", b"edit" + last_bytes))


def test_closing_revives_no_file_that_was_deleted_after_its_last_change(home, share, name):
    with session(share / name / "film", b"edit") as run:
        run(STORE)
        delete(home, name)
        run(CLOSE)
    home.here.node.add(name, {"other": b"later"})
    wait_for_files(home, name, ("other", b"later"))


@pytest.mark.parametrize("is_closed", [False, True])
def test_a_running_copy_takes_the_name_from_a_fragment_but_not_from_a_closed_file(home, share, name, is_closed):
    with session(home.here / name / "film", b"whole") as repetition:
        with session(share / name / "film", b"first") as run:
            run(STORE, CLOSE if is_closed else "pass")
        repetition(CLOSE)
    named, copy = (b"first", b"whole") if is_closed else (b"whole", b"first")
    wait_for_files(home, name, ("film", named), ("film*", copy))


def test_a_killed_session_takes_no_name_from_a_running_copy(home, share, name):
    with Mount(home.here.node, *share.flags, name="successor") as successor:
        with session(share / name / "film", b"fragment"), session(successor / name / "film", b"begun") as run:
            run(STORE)
        wait_for_files(home, name, ("film", b"begun"), ("film*", b"fragment"))


@pytest.mark.parametrize(("save", "lasting_seconds"), [(Save.CLOSED, 0), (Save.ABANDONED, 600)])
async def test_the_mark_of_an_ended_session_lasts_ten_minutes(monkeypatch, save, lasting_seconds):
    marked, clock = set(), SimpleNamespace(seconds=5000.0)

    async def ask(request):
        (marked.add if isinstance(request, messages.MarkWriting) else marked.remove)(request.path)

    monkeypatch.setattr(write_guard, "time", SimpleNamespace(monotonic=lambda: clock.seconds))
    guard = write_guard.WriteGuard(SimpleNamespace(ask=ask, is_connected=True), is_for_smb=True)
    top = Inode(1, 1, None, MountEntry("", Attributes(0o40755, 0)), 0)
    inode = Inode(2, 2, top, MountEntry("log", Attributes(0o100644, 0), b"a root"), 0)
    await guard.before_change(inode)
    inode.editable().save = save
    for seconds in (0, 599, 600):
        clock.seconds = 5000.0 + seconds
        await guard.tidy()
        assert bool(marked) == (seconds < lasting_seconds)
