"""The commands lead to a snapshot where the trash cannot help, and say how a snapshot is named. A real node answers."""

import pytest

from ralnode.api import NotFoundError, RefusedError, UsageError

pytestmark = pytest.mark.slow


@pytest.fixture
def nas(spawn_pool):
    (machine,) = spawn_pool("nas")
    machine.add("app", {"db": b"old"})
    machine.run("snapshot", "add", "app", "before")
    return machine


def fails(machine, error, *arguments):
    done = machine.attempt(*arguments)
    assert done.returncode == error.exit_code, done.stderr
    return " ".join(done.stderr.decode().split())


def test_a_file_without_trash_is_not_called_lost_while_a_snapshot_has_it(nas):
    nas.run("set", "app", "--keep", "0", "--yes")
    nas.add("app", {"later": b"later"})
    hint = "An earlier state of it is in the snapshot app@before"
    removed = " ".join(nas.run("rm", "app/db").decode().split())
    assert hint in removed and "cannot be brought back" not in removed
    assert "cannot be brought back" in " ".join(nas.run("rm", "app/later").decode().split())

    nas.run("rm", "--trash", "--yes")
    assert hint in fails(nas, RefusedError, "undelete", "app/db")
    assert "snapshot" not in fails(nas, RefusedError, "undelete", "app/later")


def test_a_misplaced_reference_to_a_snapshot_is_explained(nas):
    for command in ("du", "log"):
        assert "app@before is a snapshot" in fails(nas, UsageError, command, "app@before")
    nas.run("du", "app@now")
    assert "ralnode snapshot remove app before" in fails(nas, UsageError, "snapshot", "remove", "app@before")
    assert len(nas.json("snapshot", "list")["snapshots"]) == 1

    nas.run("mv", "app", "renamed")
    nas.add("other", {"file": b"text"})
    assert "other has no snapshots; list all:" in nas.run("snapshot", "list", "other").decode()
    assert "but there is renamed@before" in fails(nas, NotFoundError, "undelete", "other@before")
    assert "renamed@" not in fails(nas, NotFoundError, "undelete", "other@later")


def test_a_space_in_place_of_the_at_sign_restores_nothing(nas):
    nas.add("app", {"later": b"later"})
    nas.run("rm", "app/later")
    for moment in ("before", "now"):
        assert f"ralnode undelete app@{moment}" in fails(nas, UsageError, "undelete", "app", moment)
    assert "ralnode undelete FOLDER@NAME" in fails(nas, UsageError, "snapshot", "restore", "app", "before")
    assert nas.read("app") == {"db": b"old"}

    nas.add("before", {"file": b"text"})
    nas.run("rm", "before", "--yes")
    nas.run("undelete", "app", "before")
    assert nas.read("app").keys() == {"db", "later"} and nas.read("before") == {"file": b"text"}


def test_a_snapshot_is_not_taken_for_a_mistyped_name_or_time(nas):
    for command in (["show"], ["ls", "--cid"], ["export"]):
        assert "app@before is a snapshot" in fails(nas, UsageError, *command, "app@before")


def test_rm_of_a_snapshot_does_not_suggest_its_folder(nas):
    for options in ([], ["--now", "--yes"]):
        refusal = fails(nas, UsageError, "rm", "app@before", *options)
        assert "ralnode snapshot remove" in refusal and "did you mean" not in refusal
    fails(nas, NotFoundError, "rm", "app@other")
    nas.add("app@before", b"a file of that very name")
    nas.run("rm", "app@before")
    assert nas.read("app@before") == {"db": b"old"}


def test_the_whole_pool_is_refused_a_snapshot_with_the_reason(nas):
    assert "the whole pool cannot have a snapshot" in fails(nas, UsageError, "snapshot", "add", "/", "all")
