"""`undelete` after `rm -r` gives a folder as it was when its removal began."""

import os
import shutil
import sqlite3
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from mounting.mounts import Mount, needs_fuse
from pools.spawned_pool import Pool
from smb.hosts import needs_samba
from smb.lab import USER, smb_lab

pytestmark = [pytest.mark.slow, needs_fuse]
CRASH = """import os, sqlite3, sys
db = sqlite3.connect(sys.argv[1])
db.execute("pragma cache_size = 1")
db.execute("update t set x = randomblob(100000)")
os._exit(0)
"""


@pytest.fixture(scope="module")
def mount():
    with Pool() as pool, Mount(pool.machine("solo").start()) as mount:
        yield mount


@pytest.fixture(scope="module")
def lab():
    with smb_lab() as made:
        yield made


@pytest.fixture
def folder(mount):
    (path := mount / os.urandom(4).hex()).mkdir()
    return path


def names(folder):
    return sorted(path.name for path in folder.iterdir())


def rm(folder):
    subprocess.run(["rm", "-r", folder], check=True)


def commit_rows(folder, before_commit=lambda: None):
    with closing(sqlite3.connect(folder / "a.db")) as db:
        db.execute("create table t(x)")
        for number in (1, 2, 3):
            db.execute("insert into t values (?)", [number])
            before_commit()
            db.commit()


def read_rows(folder):
    with closing(sqlite3.connect(folder / "a.db")) as db:
        return [number for (number,) in db.execute("select x from t")]


@pytest.mark.parametrize("remove", [rm, shutil.rmtree], ids=["another process", "the same process"])
@pytest.mark.parametrize("settings", [{"copies": 1}, {"keep_seconds": 90 * 86_400}], ids=["thinned", "kept"])
def test_a_finished_journal_stays_in_the_trash_and_is_named(mount, folder, remove, settings):
    mount.node.ask("set", path=folder.name, settings=settings)
    commit_rows(folder, before_commit=lambda: names(folder))
    remove(folder)
    answer = mount.node.ask("undelete", path=folder.name)
    assert read_rows(folder) == [1, 2, 3]
    assert f"{folder.name}/a.db-journal" in answer["notes"][0]
    mount.node.ask("undelete", path=f"{folder.name}/a.db-journal")
    assert (folder / "a.db-journal").stat().st_size


def test_a_hot_journal_comes_back_with_its_database(mount, folder):
    commit_rows(folder)
    subprocess.run([sys.executable, "-c", CRASH, folder / "a.db"], check=True)
    subprocess.run(["rm", folder / "a.db-journal"], check=True)  # the worst order, and a process for each file
    rm(folder)
    assert not mount.node.ask("undelete", path=folder.name)["notes"]
    assert names(folder) == ["a.db", "a.db-journal"]
    assert read_rows(folder) == [1, 2, 3]


def test_a_program_that_finds_its_own_files_in_a_listing_removes_them_with_the_rest(mount, folder):
    mount.node.add(folder.name, {"old": b"old"})
    (folder / "new").write_bytes(b"new")
    with ThreadPoolExecutor() as threads:
        listed = threads.submit(names, folder).result()
    for name in listed:
        (folder / name).unlink()
    folder.rmdir()
    mount.node.ask("undelete", path=folder.name)
    assert names(folder) == ["new", "old"]


@needs_samba
@pytest.mark.parametrize("is_hot", [False, True], ids=["finished", "hot"])
def test_one_smb_client_writes_a_journal_and_removes_its_folder(lab, is_hot):
    (folder := lab.mount / os.urandom(4).hex()).mkdir()
    shutil.chown(folder, USER)
    with lab.connect() as client:
        client.put(f"{folder.name}/db", b"old")
        client.put(f"{folder.name}/journal", b"old")
        client.put(f"{folder.name}/db", b"new")
        if not is_hot:
            client.delete(f"{folder.name}/journal")
        for name in reversed(client.names(folder.name)):
            client.delete(f"{folder.name}/{name}")
    folder.rmdir()
    lab.mount.node.ask("undelete", path=folder.name)
    assert names(folder) == (["db", "journal"] if is_hot else ["db"])
