"""`ralnode offsite restore` with real nodes, the real restic and FUSE."""

import json
import os
import shutil
import signal
import stat
import subprocess
from pathlib import Path

import pytest
from harness.helper_processes import wait_while_running
from interop.offsite_repository import Repository, is_unfinished, needs_tools
from mounting.mounts import Mount, describe_tree, differences
from pools.spawned_pool import Pool, write_tree
from releases.installed import V0_2, V0_3, release
from waits import wait_for

from ralnode_offsite.folder_settings import SCRIPT_NAME

pytestmark = needs_tools
ODD = {
    "big.jpg": os.urandom(3_000_000),
    "empty": b"",
    ".hidden/a b #1 50%25 ?*:\\.txt": b"odd",
    "K\u00f6ln": b"composed",
    "Ko\u0308ln": b"decomposed",
    "K\udcf6ln/new\nline": b"Latin-1",
    "K%F6ln~b60b13ca.jpg": b"looks escaped",
    "\uff0f \u2400 \u201b.txt": b"what rclone writes for odd characters",
    "n" * 255: b"long",
    ".ralnode settings.sh": b"a user's file below the top",
}


@pytest.fixture
def repository(tmp_path):
    return Repository(tmp_path)


@pytest.fixture
def pool():
    with Pool() as pool:
        yield pool


@pytest.fixture
def new(pool):
    return pool.machine("new", joins=False).start()


def file_count(machine):
    return sum(entry["file_count"] for entry in machine.entries())


def is_running(pid):
    try:
        return bool(Path(f"/proc/{pid}/cmdline").read_bytes())
    except OSError:
        return False


def write_every_kind(top):
    write_tree(top, ODD)
    (top / "nothing in it").mkdir(0o700)
    (top / "link").symlink_to("..//nowhere/")
    os.mkfifo(top / "pipe")
    for name in ("big.jpg", ".hidden"):
        os.setxattr(top / name, "user.colour", b"\xff\0red")
    if os.geteuid() == 0:
        os.mknod(top / 'K\udcf6ln/"null"\u00a0\\', stat.S_IFCHR | 0o600, os.makedev(1, 3))
        for name in ("big.jpg", "link", ".hidden"):
            os.lchown(top / name, 1234, 5678)
    for name, mode in (("big.jpg", 0o400), ("empty", 0o6755), ("K\udcf6ln", 0o3777)):
        (top / name).chmod(mode)
    for name, time_ns in (("big.jpg", 1_500_000_000_123_456_789), ("empty", 0), ("pipe", -(10**17))):
        os.utime(top / name, ns=(time_ns, time_ns))


@pytest.mark.slow
def test_every_kind_of_file_comes_back_with_its_attributes_and_plain_restic_reads_it_too(repository, pool, new):
    old = pool.machine("old").start()
    with Mount(old) as mount:
        write_every_kind(mount / "home")
        mount.stop()
    repository.copy(old)
    repository.restore(new, "--yes")
    assert new.names() == ["home"]
    repository.restic("restore", "latest", "--target", plain := repository.folder / "plain")
    assert {name: (plain / "home" / name).read_bytes() for name in ODD} == ODD
    # Mounts for another user show which owners are stored.
    flags = ("--uid", "77", "--gid", "77") if os.geteuid() == 0 else ()
    with Mount(old, *flags) as before, Mount(new, *flags) as after:
        assert not differences(describe_tree(before.path), describe_tree(after.path))


@pytest.mark.slow
@pytest.mark.parametrize(
    "victim", ["command", *(pytest.param(each, marks=pytest.mark.release) for each in ("Ctrl-C", "node", "restic"))]
)
def test_an_interrupted_restore_leaves_only_whole_files_and_resumes_its_own_snapshot(repository, new, victim):
    files = {f"{number:03}": os.urandom(100 if number % 50 else 3_000_000) for number in range(400)}
    repository.save({f"docs/{name}": content for name, content in files.items()})
    with subprocess.Popen(**repository.invocation(new), stderr=subprocess.PIPE, start_new_session=True) as command:

        def has_stored_some():
            """Let the command run only while this process does, so that it cannot finish unseen."""
            command.send_signal(signal.SIGCONT)
            assert command.poll() is None, command.stderr.read()
            found = file_count(new)
            command.send_signal(signal.SIGSTOP)
            return found

        wait_while_running(command, lambda: is_unfinished(new), "the restore to begin")
        wait_for(has_stored_some, pause_seconds=0.001)
        mount_pid = int(dict(repository.calls)["mount"])
        {
            "command": command.kill,
            "Ctrl-C": lambda: os.killpg(command.pid, signal.SIGINT),
            "node": new.kill,
            "restic": lambda: os.kill(mount_pid, signal.SIGKILL),
        }[victim]()
        command.send_signal(signal.SIGCONT)
        said = command.communicate()[1]
    assert command.returncode and "Traceback" not in said and (victim == "command" or "to resume" in said)
    wait_for(lambda: not is_running(mount_pid))
    assert not any((repository.folder / "tmp").iterdir())
    if victim == "node":
        new.start()
    partial = new.read("docs")
    assert partial.items() < files.items() and is_unfinished(new)
    repository.save({"docs/later": b"in a newer snapshot"})
    counts = repository.restore(new)
    assert len(partial) <= counts["present_count"] == len(files) - counts["restored_count"]
    assert new.read("docs") == files
    assert [name for name, _ in repository.calls] == ["snapshots", "mount", "ls"]


@pytest.mark.release
def test_one_folder_of_an_earlier_snapshot_goes_into_a_living_pool_only_as_asked(repository, new):
    earlier = repository.save({"home/ann/plan": b"old", "home/ann/gone": b"gone", "home/bob/a": b"a", "top": b"top"})
    repository.save({"home/ann/plan": b"newer"})
    repository.save({"home/ann/plan": b"never counted"}, tag="incomplete")
    new.add("home", {"ann/plan": b"mine", "ann/extra": b"extra"})
    flags = ("--folder", "/home/ann/", "--snapshot", earlier)
    assert repository.attempt(new, *flags, "--yes").returncode == 77
    assert repository.attempt(new, *flags, "--overwrite").returncode == 64 and not is_unfinished(new)
    assert "Kept the pool's own version of home/ann/plan" in repository.attempt(new, *flags, "--merge").stderr
    expected = {"ann/plan": b"mine", "ann/extra": b"extra", "ann/gone": b"gone"}
    assert new.read("home") == expected
    assert repository.restore(new, *flags, "--overwrite", "--yes")["restored_count"] == 1
    assert new.read("home") == expected | {"ann/plan": b"old"} and new.names() == ["home"]
    repository.restore(new, "--overwrite", "--yes")
    assert new.read("home/ann/plan") == b"newer" and new.names() == ["home", "top"]


@pytest.mark.release
def test_bad_input_is_explained_and_begins_no_restore(repository, new):
    assert "no complete snapshot" in repository.attempt(new).stderr
    write_tree(repository.folder, {"source/a": b"a", "outside/secret": b"local", "wrong": b"wrong"})
    (repository.folder / "source/link").symlink_to(repository.folder / "outside")
    repository.save({})
    for flags, code, words in (
        (("--snapshot", "zz"), 66, "no snapshot 'zz'"),
        (("--folder", "nothing"), 66, "no folder 'nothing'"),
        (("--folder", "link/secret"), 66, "no folder"),
        (("--folder", "../x"), 64, "cannot be a folder"),
        (("--folder", ""), 64, "cannot be empty"),
        (("--merge", "--overwrite"), 64, "only one of"),
        (("--give-up", "--merge"), 64, "takes only a repository"),
        (("--password-file", repository.folder / "wrong"), 74, "the password does not open"),
    ):
        done = repository.attempt(new, *flags)
        assert done.returncode == code and words in done.stderr and "message_type" not in done.stderr, done
    assert new.attempt("offsite", "restore", "--give-up", "--yes").returncode == 66
    assert not is_unfinished(new) and new.names() == []


@pytest.mark.release
def test_a_full_pool_stops_the_restore_until_it_has_more_room(repository, new):
    files = {str(number): os.urandom(8_000_000) for number in range(16)}
    repository.save({f"films/{name}": content for name, content in files.items()})
    new.run("capacity", "80MB")
    done = repository.attempt(new)
    assert done.returncode == 74 and "MB of files are left" in done.stderr and is_unfinished(new)
    new.run("capacity", "160MB")
    assert repository.restore(new)["present_count"]
    assert new.read("films") == files


@pytest.mark.release
def test_a_damaged_file_is_named_and_the_others_are_restored(repository, new):
    repository.save({"docs/a": os.urandom(3_000_000)})
    pack = max((repository.path / "data").glob("*/*"), key=lambda path: path.stat().st_size)
    repository.save({"docs/b": b"sound"})
    sound = pack.read_bytes()
    pack.chmod(0o600)
    pack.write_bytes(sound[:-100_000] + bytes(100) + sound[-99_900:])
    done = repository.attempt(new)
    assert done.returncode == 74 and "Could not restore docs/a" in done.stderr and is_unfinished(new)
    assert new.read("docs") == {"b": b"sound"}
    pack.write_bytes(sound)
    assert repository.restore(new)["restored_count"] == 1


@pytest.mark.release
@pytest.mark.parametrize("commit", [V0_2, V0_3])
def test_a_snapshot_of_an_earlier_release_is_restored(repository, pool, new, commit):
    if commit == V0_2 and not shutil.which("rclone"):
        pytest.skip("0.2.0 needs rclone")
    old = pool.machine("old", gateway="webdav").start(release(commit))
    source = write_tree(repository.folder / "home", ODD)
    (source / "nothing in it").mkdir()
    os.utime(source / "big.jpg", (1_500_000_000, 1_500_000_000))
    old.run("add", source, "--hidden", "--copies", "1")
    old.run("set", "home", "--quota", "50MB")
    pool.settle(1)
    repository.copy(old)
    old.kill()
    repository.restore(new)
    assert new.names() == ["home"] and new.read("home") == ODD
    with Mount(new) as mount:
        assert (mount / "home/nothing in it").is_dir() and (mount / "home/big.jpg").stat().st_mtime == 1_500_000_000
    policy = new.client.command("set", {"path": "home", "settings": {}})["policy"]
    assert (policy["copies"], policy["quota_bytes"]) == ((1, 50_000_000) if commit == V0_3 else (2, 0))


@pytest.mark.release
def test_users_come_only_with_consent_with_the_whole_pool_and_from_the_newest_snapshot(repository, pool, new):
    def users():
        return [each["name"] for each in new.json("user", "list")["users"]]

    old = pool.machine("old").start()
    old.add("home", {"ann/a": b"a", "lodger/b": b"b"})
    for name in ("ann", "lodger"):
        old.run("user", "add", name, "--write", f"home/{name}", "--password-stdin", stdin=b"a long old password\n")
    earlier = repository.copy(old)
    old.run("user", "remove", "lodger")
    repository.copy(old)
    unconfirmed = repository.attempt(new)
    assert unconfirmed.returncode == 64 and "the user ann" in unconfirmed.stderr
    assert new.names() == [] and not is_unfinished(new)
    repository.restore(new, "--folder", "home/ann", "--yes")
    repository.restore(new, "--merge", "--no-users", "--yes")
    assert users() == []
    assert "The newest complete one, snapshot " in repository.attempt(new, "--merge", "--snapshot", earlier).stderr
    repository.restore(new, "--merge", "--snapshot", earlier, "--yes")
    assert users() == ["ann"]


@pytest.mark.release
def test_files_with_one_copy_fill_a_pool_whose_restoring_machine_is_smaller_than_they_are(repository, pool):
    files = {"long": os.urandom(90_000_000), **{str(number): os.urandom(6_000_000) for number in range(10)}}
    old = pool.machine("old", joins=False).start()
    old.add("films", files, "--copies", "1")
    repository.copy(old)
    old.kill()
    small, large = pool.machine("small").start(), pool.machine("large").start()
    small.run("capacity", "80MB")
    large.run("capacity", "150MB")
    wait_for(lambda: sum(node["capacity_bytes"] for node in small.status()["nodes"]) == 230_000_000)
    repository.restore(small, "--yes")
    pool.settle(1)
    assert large.read("films") == files


@pytest.mark.release
def test_a_refused_user_leaves_the_restore_unfinished_until_the_users_are_declined(repository, new):
    repository.save_household(new, password_hash="[]")
    assert repository.attempt(new, "--yes").returncode == 74 and is_unfinished(new)
    repository.restore(new, "--no-users")


@pytest.mark.release
@pytest.mark.parametrize("flag", ["--yes", "--no-users"])
def test_resuming_lets_nobody_in_who_was_declined_or_has_been_removed(repository, new, flag):
    repository.save_household(new)
    new.add("docs", {"a/in the way": b"x"})
    first = repository.attempt(new, "--merge", flag)
    assert is_unfinished(new)
    if flag == "--yes":
        new.client.command("user_remove", {"name": "ann"})
        new.client.command("token", {"action": "remove", "name": "stolen"})
    new.client.command("rm", {"path": "docs/a"})
    access = json.loads(repository.attempt(new, "--yes").stdout)["access"]
    assert not is_unfinished(new) and not new.client.command("user_list")["users"]
    if flag == "--yes":  # an interrupted attempt shows no secret
        assert access["keys"] == {"tv": json.loads(first.stdout)["access"]["keys"]["tv"]}


@pytest.mark.release
def test_a_merge_lowers_no_protection_of_living_files_even_when_it_is_resumed(repository, new):
    script = b"ralnode set --copies=1 --keep=0 --priority=3 -- docs\n"
    repository.save({"docs/a": b"a"}, records={SCRIPT_NAME: script})
    new.add("docs", {"a/in the way": b"x"})
    for flags in (["--merge"], []):
        assert "ralnode set --copies=1 --keep=0 -- docs" in repository.attempt(new, *flags).stdout
        policy = new.client.command("set", {"path": "docs"})["policy"]
        assert (policy["copies"], policy["priority"]) == (2, 3) and policy["keep_seconds"]
