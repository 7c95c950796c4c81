"""`ralnode snapshot`, and `FOLDER@NAME` in the commands that read and restore. A real node answers."""

import pytest
from pools.spawned_pool import write_tree

from ralnode.api import NotFoundError, RefusedError, UnavailableError, UsageError

pytestmark = pytest.mark.slow
FILES = {"db": b"old", "mail/me@home": b"mail"}
BEFORE = "a@pp@before"


@pytest.fixture
def nas(spawn_pool):
    (machine,) = spawn_pool("nas")
    machine.add("a@pp", FILES)
    return machine


def fails(machine, error, *arguments):
    done = machine.attempt(*arguments)
    assert done.returncode == error.exit_code, done.stderr
    return " ".join(done.stderr.decode().split())


def test_a_snapshot_is_listed_read_restored_and_removed(nas):
    nas.run("set", "a@pp", "--keep", "0", "--yes")
    assert f"added the snapshot {BEFORE} (2 files" in nas.run("snapshot", "add", "a@pp", "before").decode()
    nas.add("a@pp", {"db": b"newer", "db-wal": b"log"}, "--replace")
    assert nas.run("snapshot").decode().splitlines()[1].split()[:2] == ["a@pp", "before"]

    assert (nas.read(BEFORE), nas.run("cat", "a@pp/mail/me@home@before")) == (FILES, b"mail")
    listed = nas.json("ls", BEFORE)["entries"]
    assert [(line["path"], line["file_count"]) for line in listed] == [("db", None), ("mail", 1)]
    found = nas.json("ls", "-R", BEFORE)["entries"]
    assert [line["path"] for line in found] == ["a@pp/db", "a@pp/mail", "a@pp/mail/me@home"]
    assert nas.run("cat", listed[0]["cid"]) == b"old"
    assert "which has before" in fails(nas, NotFoundError, "ls", "a@pp@befor")
    assert "has nothing at" in fails(nas, NotFoundError, "undelete", "a@pp/db-wal@before")
    assert nas.read("a@pp@now")["db"] == b"newer"

    assert "2 present files for good" in fails(nas, UsageError, "undelete", BEFORE)
    assert nas.read("a@pp/db") == b"newer"
    lines = nas.run("undelete", BEFORE, "--yes").decode().splitlines()
    assert lines[1:] == ["1 later file deleted for good, because the keep is 0: a@pp/db-wal"]
    assert nas.read("a@pp") == FILES

    nas.run("mv", "a@pp/db", "aside")
    assert BEFORE in fails(nas, UsageError, "rm", "--now", "aside")
    nas.run("mv", "aside", "a@pp/db")
    assert f"erased from the snapshot {BEFORE}" in nas.run("rm", "--now", "--yes", "a@pp/db").decode()
    assert "not kept" in nas.run("ls", BEFORE).decode()
    assert "a@pp/db" in fails(nas, UnavailableError, "get", BEFORE, "-o", nas.folder / "part")
    assert "--partial" in fails(nas, RefusedError, "undelete", BEFORE)
    nas.run("snapshot", "remove", "a@pp", "before")
    assert nas.json("snapshot", "list")["snapshots"] == []


@pytest.mark.needs_plugin("import")
def test_a_file_in_an_imported_folder_is_read_and_erased_without_its_neighbours(nas):
    write_tree(nas.folder, {"site/secret": b"secret", "site/page": b"page"})
    nas.run("add", nas.folder / "site")
    nas.run("export", "site", "-o", nas.folder / "site.car")
    nas.run("rm", "--now", "--yes", "site")
    nas.run("import", nas.folder / "site.car", "--name", "web")
    nas.run("snapshot", "add", "web", "before")
    assert nas.read("web/secret@before") == b"secret"
    nas.run("rm", "--now", "--yes", "web/secret")
    fails(nas, NotFoundError, "cat", "web/secret@before")
    nas.run("rm", "web")
    nas.run("undelete", "web@before", "--partial")
    assert nas.read("web") == {"page": b"page"}
