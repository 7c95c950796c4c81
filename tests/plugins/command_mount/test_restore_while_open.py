"""A restore changes nothing while a program writes in its folder, since that program would spoil the restored files."""

import sqlite3
from contextlib import closing

import pytest
from mounting.clients import opened, wait_for_content
from mounting.mounts import Mount, needs_fuse
from pools.spawned_pool import Pool
from waits import wait_for

from ralnode.api import RefusedError
from ralnode.api.access import Grant
from ralnode.api.past import FilesInUseError

pytestmark = [pytest.mark.slow, needs_fuse]


def wait_for_report(mount, path):
    wait_for(lambda: path in mount.node.ask("files_in_use", path=path)["paths"])


def test_a_running_database_is_restored_only_once_it_has_stopped(home, name):
    database, snapshot = home.here / f"{name}/pages.db", f"{name}@before"
    with closing(sqlite3.connect(database)) as program:
        program.executescript("PRAGMA journal_mode = WAL; CREATE TABLE pages (title); INSERT INTO pages VALUES ('old')")
    home.here.node.run("snapshot", "add", name, "before")
    wait_for(lambda: home.there.node.attempt("ls", snapshot).returncode == 0)

    with closing(sqlite3.connect(database)) as program:
        program.executescript("UPDATE pages SET title = 'new'")
        wait_for_report(home.here, f"{name}/pages.db")
        for mount, reference in ((home.there, snapshot), (home.here, f"{name}/pages.db@now")):
            done = mount.node.attempt("undelete", reference)
            assert done.returncode == RefusedError.exit_code
            assert f"a program on attic has {name}/pages.db" in done.stderr.decode()
        assert (home.here / f"{name}/pages.db-wal").exists()

    home.there.node.run("undelete", snapshot)
    wait_for_content(database, home.there.node.read(f"{name}/pages.db@before"))
    with closing(sqlite3.connect(database)) as program:
        assert program.execute("SELECT title FROM pages").fetchall() == [("old",)]


def test_a_writer_stops_the_restore_of_its_renamed_folder_also_after_a_restart_of_the_node():
    with Pool() as pool:
        node = pool.machine("attic").start()
        node.add("apps", {"wiki/log": b"old"})
        with Mount(node, "--folder=apps") as mount, opened(mount / "wiki/log"):
            wait_for_report(mount, "apps/wiki/log")
            node.ask("mv", old="apps/wiki", new="apps/renamed")
            with pytest.raises(RefusedError, match="has apps/renamed/log open"):
                node.ask("undelete", path="apps/renamed@now")
            node.stop()
            node.start()
            wait_for_report(mount, "apps/renamed/log")


def test_a_user_does_not_learn_which_machine_has_the_file_open():
    error = Grant(write=("own",)).redact(FilesInUseError("a program on attic has own/letter open for writing"))
    assert "open for writing" in str(error) and "attic" not in str(error)


def test_a_reader_a_deleted_file_and_a_writer_beside_the_folder_do_not_stop_a_restore(home, name):
    folder, node = home.here / f"{name}/app", home.here.node
    folder.mkdir()
    (folder / "film").write_bytes(b"old")
    node.run("snapshot", "add", f"{name}/app", "before")
    with opened(folder / "film", "rb"), opened(folder / "scratch", "wb"):
        (folder / "scratch").unlink()
        with opened(home.here / f"{name}/app.log", "wb"):
            wait_for_report(home.here, f"{name}/app.log")
            node.run("undelete", f"{name}/app@before")
            node.run("undelete", "--partial", f"{name}@now")
