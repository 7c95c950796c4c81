"""Real programs give the same result on a mount as on a local disk: there, on a second machine, and after a crash."""

import os
import shutil
import sqlite3
import stat
import subprocess
import sys
from contextlib import closing
from random import Random

import pytest
from mounting.mounts import describe_tree, differences, needs_fuse, wait_for_tree
from mounting.random_file_operations import MIB, apply_in_step, edit_in_step
from pools.spawned_pool import write_tree
from waits import LIMIT_SECONDS, wait_for

pytestmark = [pytest.mark.slow, needs_fuse]
GIT = {
    f"GIT_{who}_{what}": text
    for who in ("AUTHOR", "COMMITTER")
    for what, text in (("NAME", "t"), ("EMAIL", "t@example.org"), ("DATE", "2026-01-01T00:00:00Z"))
}
SQLITE_SHELL = """
import sqlite3, sys
database = sqlite3.connect(sys.argv[1], isolation_level=None)
for statement in sys.stdin:
    database.execute(statement).fetchall()
    print("done")
database.close()
"""


def run(script, folder, **variables):
    environment = {"PATH": os.environ["PATH"], "HOME": str(folder), "GIT_CONFIG_NOSYSTEM": "1", **GIT, **variables}
    done = subprocess.run(
        ["sh", "-ec", script], cwd=folder, env=environment, capture_output=True, text=True, timeout=2 * LIMIT_SECONDS
    )
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout


def require(program):
    if not shutil.which(program):
        pytest.skip(f"{program} is not installed: apt-get install {program}")


def check_everywhere(home, name, expected, *, with_times=True):
    """Compare a folder through its mount and on the other machine, and again after the mount was killed."""
    assert not differences(describe_tree(home.here / name, with_times=with_times), expected)
    home.here.kill()
    home.here.start()
    assert not differences(describe_tree(home.here / name, with_times=with_times), expected)
    wait_for_tree(home.there / name, expected, with_times=with_times)


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    top, random = tmp_path_factory.mktemp("source"), Random(1)
    files = {f"folder {at % 3}/deep/{at}.txt": random.randbytes(at * 97) for at in range(12)}
    write_tree(
        top, files | {"large": random.randbytes(3 * MIB + 1), os.fsdecode(b"K\xf6ln\n"): b"odd", "run": b"#!/bin/sh\n"}
    )
    for path, mode in (("run", 0o2755), ("large", 0o400), ("folder 1", 0o1770)):
        (top / path).chmod(mode)
    (top / "link").symlink_to("folder 0/deep")
    (top / "empty").mkdir()
    os.mkfifo(top / "fifo", 0o600)
    os.setxattr(top / "run", "user.note", b"\0\xffbinary")
    if os.geteuid() == 0:
        os.chown(top / "folder 2", 1234, 5678)
        os.mknod(top / "device", stat.S_IFCHR | 0o600, os.makedev(1, 3))
    for path in top.rglob("*"):  # rsync leaves a time alone that is right to the second
        os.utime(path, ns=(0, random.randrange(10**18)), follow_symlinks=False)
    os.utime(top / "empty", ns=(0, 0))
    return top


@pytest.mark.release_cases(spare=1)
@pytest.mark.parametrize(
    "script",
    [
        'cp -a "$SOURCE"/. .',
        'rsync -aX "$SOURCE"/ .',
        'tar -C "$SOURCE" --xattrs --format=posix -c . | tar --xattrs -xp --warning=no-timestamp',
    ],
    ids=["cp", "rsync", "tar"],
)
def test_a_tree_is_copied_with_all_its_attributes(home, name, source, script):
    require(script.split()[0])
    run(script, home.here / name, SOURCE=str(source))
    check_everywhere(home, name, describe_tree(source))


def test_git_keeps_every_commit_through_gc(home, name, tmp_path):
    script = """
        git init -q -b main --template= .
        for n in 1 2 3 4; do seq $((n * 1000)) > file; echo $n > $n; git add .; git commit -qm $n; done
        git gc -q; git checkout -q HEAD~2; git checkout -q main
    """
    report = "git fsck --full --no-progress; git --no-optional-locks status --porcelain; git log --format=%H"
    run(script, tmp_path)
    run(script, home.here / name)
    written = describe_tree(home.here / name, with_times=False)
    check_everywhere(home, name, written, with_times=False)
    assert run(report, home.here / name) == run(report, home.there / name) == run(report, tmp_path)


@pytest.mark.release_cases(spare=1)
@pytest.mark.parametrize("journal", ["delete", "wal"])
def test_sqlite_has_every_transaction_after_the_node_was_killed(home, name, journal):
    rows = [(at, Random(at).randbytes(200_000)) for at in range(12)]
    # It has a process of its own. A child of this one, such as the new node, would inherit its files and close them.
    command = [sys.executable, "-uc", SQLITE_SHELL, home.here / name / "db"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1) as shell:
        setup = [f"PRAGMA journal_mode={journal}", "PRAGMA synchronous=full", "CREATE TABLE t(a, b)"]
        for number, statement in enumerate([*setup, *(f"INSERT INTO t VALUES({a}, x'{b.hex()}')" for a, b in rows)]):
            print(statement, file=shell.stdin)
            assert shell.stdout.readline() == "done\n"
            if number == 10:
                home.here.node.kill()
                home.here.node.start()
    assert shell.returncode == 0
    check_everywhere(home, name, describe_tree(home.here / name))
    with closing(sqlite3.connect(home.there / name / "db")) as database:
        assert database.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        assert database.execute("SELECT * FROM t").fetchall() == rows


def test_an_editor_that_saves_by_renaming_leaves_the_last_text_and_keeps_the_others(home, name):
    folder = home.here / name
    for number in range(4):
        with (folder / ".text.tmp").open("w") as file:
            file.write(f"draft {number}")
            file.flush()
            os.fsync(file.fileno())
        (folder / ".text.tmp").rename(folder / "text")
    home.here.node.kill()
    home.here.node.start()
    assert ([each.name for each in folder.iterdir()], (folder / "text").read_text()) == (["text"], "draft 3")
    check_everywhere(home, name, describe_tree(folder))
    assert len(home.here.node.json("log", name)["versions"]) == 4


@pytest.mark.release_cases(spare=1)
@pytest.mark.parametrize("seed", range(8))
def test_random_operations_have_the_results_of_a_local_disk(home, name, tmp_path, seed):
    apply_in_step(seed, 400, tmp_path, home.here / name)
    check_everywhere(home, name, describe_tree(tmp_path, with_times=False), with_times=False)


@pytest.mark.parametrize("is_recut", [False, True])
def test_random_edits_of_a_large_file_have_the_results_of_a_local_disk(home, name, tmp_path, is_recut):
    local, mounted = tmp_path / "file", home.here / name / "file"
    mounted.write_bytes(os.urandom(18 * MIB))

    def edit_and_count_leaves():
        with mounted.open("r+b") as file:
            file.write(os.urandom(9))
        return home.here.node.json("plan", "--why", f"{name}/file", "0")["leaf_count"]

    wait_for(lambda: not is_recut or edit_and_count_leaves() == 18 * 16)
    local.write_bytes(mounted.read_bytes())
    edit_in_step(int(is_recut), 250, local, mounted)
    wait_for(lambda: (home.there / name / "file").read_bytes() == local.read_bytes(), tolerated=(OSError,))
