"""Failures of the data folder's own files are named, end when the file works again, and are not taken for damage."""

import asyncio
import errno
import os
import sqlite3
import subprocess
import sys
import threading
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
from pools.home_nodes import Home, add, whole
from pools.status_words import words_of
from waits import LIMIT_SECONDS, until

from ralnode.api import LocalError
from ralnode.api.problems import DISK_GONE, FILE_FAILING
from ralnode.core import limits
from ralnode.identity.data_dir import DataDir
from ralnode.identity.disk import monitor
from ralnode.identity.disk.open_folder import DiskGoneError
from ralnode.identity.disk.stalls import Activity, StallTimer
from ralnode.namespace.integrity.checksums import DamagedError
from ralnode.namespace.service import database, integrity_guard


@pytest.fixture
def home(tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "PROBE_SECONDS", 0.05)
    monkeypatch.setattr(integrity_guard, "_CHECK_SECONDS", 0.05)
    monkeypatch.setattr(monitor, "_SLOW_CALL_SECONDS", 0.0)
    return Home(tmp_path / "home")


def problems(node):
    return {problem.kind: problem.text for problem in node.problems.current()}


def raising(error):
    def fail(*_, **__):
        raise error

    return fail


def open_files():
    return [os.path.realpath(each) for each in Path("/proc/self/fd").iterdir()]


@contextmanager
def unmounted(folder):
    """Leave an empty folder in the place of this one, as unmounting a disk does."""
    away = folder.rename(folder.with_name("away"))
    folder.mkdir()
    yield
    assert not list(folder.iterdir())
    folder.rmdir()
    away.rename(folder)


@pytest.mark.slow
async def test_a_node_whose_disk_has_gone_says_so_and_creates_nothing(home, tmp_path):
    async with home.node("a") as a:
        await add(a, tmp_path / "letter", 1000)
        a.file_index.close()
        a.file_index._is_closed = False
        with unmounted(a.data.path):
            await until(lambda: DISK_GONE in problems(a))
            assert "disk has gone" in words_of(a.status())
            await a.api.command("mv", {"old": "letter", "new": "note"})
            for attempt in (
                a.namespace_db.check(),
                a.namespace_db.repair(a.engine.content_set, print),
                a.admin.set_draining(False),
            ):
                with pytest.raises(DiskGoneError):
                    await attempt
            with pytest.raises(DiskGoneError):
                a.file_index.state("folder")
            a.data.refill_ballast()
        await until(lambda: not problems(a))
        assert len(await whole(a, "note")) == 1000


def test_closing_a_data_folder_whose_disk_has_gone_creates_nothing(tmp_path):
    data = DataDir(tmp_path / "data").__enter__()
    data.refill_ballast()
    with unmounted(data.path):
        data.__exit__()


@pytest.mark.slow
async def test_a_table_that_cannot_be_read_is_named_and_not_repaired(home, monkeypatch):
    async with home.node("a") as a:
        with monkeypatch.context() as patch:
            patch.setattr(database, "require_readable", raising(OSError(errno.EIO, "Input/output error")))
            with pytest.raises(LocalError, match="Input/output error"):
                await a.namespace_db.read(raising(DamagedError("database disk image is malformed")))
            assert problems(a) == {FILE_FAILING: "names.db: Input/output error (EIO)"}
            assert not a.namespace_db.is_damaged.is_set()
        await until(lambda: not problems(a))


@pytest.mark.slow
async def test_a_repair_that_fails_is_tried_again_and_the_node_stays_up(home, tmp_path, monkeypatch):
    async with home.node("a") as a:
        await add(a, tmp_path / "letter", 1000)
        with monkeypatch.context() as patch:
            patch.setattr(database, "open_table", raising(OSError(errno.EMFILE, "Too many open files")))
            a.namespace_db.is_damaged.set()
            await until(lambda: "EMFILE" in problems(a).get(FILE_FAILING, ""))
            with pytest.raises(LocalError, match="closed until it can be repaired"):
                await whole(a, "letter")
        await until(lambda: not problems(a))
        assert len(await whole(a, "letter")) == 1000


@pytest.mark.slow
async def test_a_disk_without_a_free_page_is_named_on_a_lone_node_that_writes_nothing(home, monkeypatch):
    async with home.node("a") as a:
        with monkeypatch.context() as patch:
            patch.setattr(os, "statvfs", lambda _path: os.statvfs_result((4096, 4096, 1 << 20, 0, 0, 0, 0, 0, 0, 255)))
            await until(lambda: "disk is full" in words_of(a.status()))
        await until(lambda: not problems(a))


def test_a_call_that_hangs_is_named_until_it_returns(monkeypatch):
    monkeypatch.setattr(monitor, "_SLOW_CALL_SECONDS", 0.0)
    file, may_return = monitor.FileMonitor("names.db"), threading.Event()
    thread = threading.Thread(target=file.using()(may_return.wait))
    thread.start()
    try:
        while not (problem := file.problem(0.05)):
            may_return.wait(0.01)
    finally:
        may_return.set()
        thread.join()
    assert problem.text == "names.db: the disk does not answer"
    assert file.problem(0.05) is None


def test_long_work_that_computes_or_transfers_has_not_stalled():
    timer = StallTimer()
    steps = [Activity(0, 0), Activity(0.001, 0), Activity(0.002, 1), Activity(5, 1), Activity(5, 1), Activity(5, 1)]
    assert [timer.stalled_seconds(each, 10 * step) for step, each in enumerate(steps)] == [0, 10, 0, 0, 10, 20]


def test_the_temporary_files_of_sqlite_lie_in_the_data_folder_while_it_is_open(tmp_path):
    def spills_into_folder():
        with closing(sqlite3.connect(":memory:")) as connection:
            connection.executescript("PRAGMA temp.cache_size = 1; CREATE TEMP TABLE t AS SELECT zeroblob(200000)")
            prefixes = (f"{tmp_path}/data/etilqs_", f"{tmp_path}/data/#")  # a newer SQLite makes files without a name
            return any(each.startswith(prefixes) for each in open_files())

    with DataDir(tmp_path / "data"):
        assert spills_into_folder()
    assert not spills_into_folder()


@pytest.mark.slow
def test_a_node_needs_no_temporary_folder_of_the_system():
    script = "import tempfile; tempfile._candidate_tempdir_list = list; import ralnode.node.main"
    assert subprocess.run([sys.executable, "-c", script], capture_output=True).stderr == b""


@pytest.mark.slow
async def test_reads_of_a_table_that_hangs_fail_unless_only_a_write_hangs(home, tmp_path):
    async with home.node("a") as a:
        await add(a, tmp_path / "letter", 1000)
        answers = threading.Event()
        try:
            writing = asyncio.create_task(a.namespace_db.change(lambda _: answers.wait()))
            a.data.monitor._timeout_seconds = 0.5
            await until(lambda: FILE_FAILING in problems(a))
            assert len(await whole(a, "letter")) == 1000
            for read in (lambda: a.namespace_db.read(lambda _: answers.wait()), lambda: whole(a, "letter")):
                with pytest.raises(LocalError, match="does not answer"):
                    await asyncio.wait_for(read(), LIMIT_SECONDS)
        finally:
            answers.set()
        await writing
        assert len(await whole(a, "letter")) == 1000
