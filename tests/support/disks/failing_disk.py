"""A disk for the SQLite store whose calls fail or hang for as long as a test wants."""

import os
import re
import sqlite3
import subprocess
import threading
from contextlib import closing, contextmanager

from ralnode_storage_sqlite.disk import Disk


class FailingDisk(Disk):
    def __init__(self):
        self._faults = {}

    @contextmanager
    def failing(self, call, code, only=""):
        """Make `call` raise this errno. For the calls that open or read a file, `only` is a pattern of the paths that fail."""

        def fail(path):
            if re.search(only, path):
                raise OSError(code, os.strerror(code))

        self._faults[call] = fail
        try:
            yield
        finally:
            self._faults.pop(call, None)

    @contextmanager
    def hanging(self, *calls):
        answers = threading.Event()
        self._faults.update(dict.fromkeys(calls, lambda _path: answers.wait()))
        try:
            yield
        finally:
            answers.set()

    def _strike(self, call, path=""):
        self._faults.get(call, str)(os.fsdecode(path))

    def open_to_read(self, path):
        self._strike("open_to_read", path)
        return super().open_to_read(path)

    def open_to_write(self, path):
        self._strike("open_to_write", path)
        return super().open_to_write(path)

    def read(self, descriptor, *arguments):
        self._strike("read", os.path.realpath(f"/proc/self/fd/{descriptor}"))
        return super().read(descriptor, *arguments)

    def sync(self, descriptor):
        self._strike("sync")
        super().sync(descriptor)

    def sync_folder(self, path):
        self._strike("sync_folder")
        super().sync_folder(path)


def zero_root_page(index, table="blocks"):
    """Damage an index that may be open. Another process writes, because closing the file here would drop SQLite's locks."""
    with closing(sqlite3.connect(index, isolation_level=None)) as db:
        ((page,),) = db.execute("SELECT rootpage FROM sqlite_schema WHERE name = ?", (table,))
        db.execute("UPDATE meta SET value = value + 1 WHERE name = 'minutes'")  # the other connections drop their pages
        assert db.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()[0] == 0
    command = ["dd", "if=/dev/zero", f"of={index}", "bs=4096", f"seek={page - 1}", "count=1", "conv=notrunc"]
    subprocess.run(command, check=True, capture_output=True)
