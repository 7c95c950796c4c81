"""The members that hold files open in a mount: a logger, a recorder, a database, a random writer and a downloader.

Each remembers the bytes that `write` has accepted, and ignores the errors of `close` and `fsync`. Those bytes are
compared with the nodes' data folders, so no cache of a mount can hide a loss. The files are open in a process of the
program's own (calls.py), for the reason that `doors.Mounted` gives.
"""

import os
import pickle
import sqlite3
import subprocess
import sys
import tempfile
import time
from collections import Counter
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from chaos.auditor import COPIES
from chaos.folders import EMPTY_ROOT, assemble
from chaos.household import calls
from chaos.household.doors import Reason, Refusal, mount_refusal
from chaos.household.members import Member
from chaos.household.referee import NAME_BYTES, Request
from chaos.ledger import digest_of, is_within

TURNS_IN_A_PHASE = 5
"""The limit keeps a slow machine, on which a phase lasts longer, from getting more work."""
_PAUSE_SECONDS = (2, 4, 8, 12)
_TICK_SECONDS = 0.25
_LEAF_BYTES = 2**20
_VERBS = {"transact": "transaction", "df": "df", "unlink": "delete"}
"""The referee's verb for each call that is not an "edit"."""


class Program(Member):
    """A program that has one folder of a mount to itself."""

    closed_versions_max = 10
    """The number of its latest closed versions that a file keeps. None means that the folder has a `keep` of 0."""

    def __init__(self, trial, name, mount, folder, habits):
        super().__init__(trial, name, [], [mount.node], [folder], habits)
        self.node, self.folder, self._mount = mount.node, folder, mount
        self.turns_left = self.most_versions = 0
        self._is_paused = False
        self._first_hour = time.time() // 3600
        self._accepted = {}
        """The content that each file must have, by path."""
        self._unsynced = {}
        """A descriptor of each file that was written to since its last `close` or `fsync`, by path."""
        command = [sys.executable, "-I", "-S", calls.__file__]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def set_up(self):
        """Create the files that the program keeps open."""

    def work(self):
        """Follow the habits. When the household rests, sync the open files once, which saves waiting 30 seconds."""
        due_at = 0.0
        while True:
            time.sleep(_TICK_SECONDS)
            if self.trial.is_resting and self._unsynced:
                with self.turn:
                    for path, descriptor in list(self._unsynced.items()):
                        self._sync("fsync", path, descriptor)
            elif self.turns_left and time.monotonic() >= due_at:
                with self.turn, suppress(Refusal):
                    if not (self.trial.is_resting or self._is_paused):
                        self.turns_left -= 1
                        self.dice.choices(list(self.habits), list(self.habits.values()))[0](self)
                due_at = time.monotonic() + self.dice.choice(_PAUSE_SECONDS)

    @property
    def is_at_rest(self):
        return not (self.turn.locked() or self._unsynced)

    @contextmanager
    def paused(self):
        """Begin no habit meanwhile, so that a phase can examine what it has had the program write."""
        self._is_paused = True
        yield self
        self._is_paused = False

    def kill(self):
        self._process.kill()
        self._process.wait()

    # --- system calls -----------------------------------------------------------------------------------------------

    def _ask(self, name, path, *arguments, size_bytes=0):
        """Make a call under the eyes of the referee, and return its result. Raises Refusal."""
        self.request_count += 1
        verb = _VERBS.get(name, "edit")
        request = Request(self.name, "mount", self.node, verb, path, size_bytes, is_told_all=verb != "df")
        return self.trial.referee.ask(request, lambda: self._call(name, path, arguments))

    def _call(self, name, path, arguments):
        pickle.dump((name, arguments), self._process.stdin)
        self._process.stdin.flush()
        result, error = pickle.load(self._process.stdout)
        if error:
            raise mount_refusal(self._mount, path, error)
        return result

    def _open(self, path, flags=os.O_APPEND):
        descriptor = self._ask("open", path, str(self._mount / path), os.O_WRONLY | os.O_CREAT | flags, 0o644)
        self._accepted.setdefault(path, bytearray())
        return descriptor

    def _put(self, path, descriptor, data, offset=None):
        """Write at an offset, or else append. The mount may accept only the beginning of the data."""
        content = self._accepted[path]
        if offset is None:
            offset, count = len(content), self._ask("write", path, descriptor, data, size_bytes=len(data))
        else:
            count = self._ask("pwrite", path, descriptor, data, offset, size_bytes=_LEAF_BYTES)
        content[offset : offset + count] = data[:count]
        self._unsynced[path] = descriptor
        self.trial.referee.open_bytes[path] = len(content)

    def _sync(self, name, path, descriptor):
        """Call `close` or `fsync`. After an error, it is up to the mount to try again."""
        with suppress(Refusal):
            self._ask(name, path, descriptor)
            self.trial.referee.open_bytes.pop(path, None)
        self._unsynced.pop(path, None)

    def _append_and_close(self, path, sizes):
        """Open a file, and append pieces of these sizes. Yields after each."""
        descriptor = self._open(path)
        try:
            for size_bytes in sizes:
                yield self._put(path, descriptor, self.dice.randbytes(size_bytes))
        finally:
            self._sync("close", path, descriptor)

    def unlink(self, path):
        self._ask("unlink", path, str(self._mount / path))
        del self._accepted[path]
        self.trial.referee.open_bytes.pop(path, None)

    # --- checks, for a program that rests ---------------------------------------------------------------------------

    def unstored(self, node):
        """Describe each file that differs in a node's table from what was accepted, by path."""
        stored, accepted = self._stored(node), self._accepted.copy()
        return {
            path: f"{node.name} has {_describe(stored.get(path))} instead of {_describe(accepted.get(path))}"
            for path in {*stored, *accepted}
            if stored.get(path) != accepted.get(path)
        }

    def unsettled(self):
        """Describe each file that a node does not know yet, that lacks copies, or that has too many versions."""
        nodes = self.trial.nodes
        found = [f"{path}: {fault}" for node in nodes for path, fault in self.unstored(node).items()]
        copies = Counter(cid for node in nodes if not node.is_laptop for cid in node.disk.copies())
        for path, root in self._roots(self.node).items():
            if root != EMPTY_ROOT and any(copies[cid] < COPIES for cid in self.trial.auditor.cids_of(root)):
                found.append(f"{path} lacks copies")
        for path, count in self.version_counts().items():
            if count > (allowed := self._versions_max(path)):
                found.append(f"{path} has {count} versions, and may have {allowed}")
        return found

    def note_settled(self):
        self.most_versions = max([self.most_versions, *self.version_counts().values()])

    def version_counts(self):
        """Count the versions that have content, by path."""
        rows = self.node.disk.sizes()
        return Counter(path for path, root, size_bytes in rows if root and size_bytes and is_within(path, self.folder))

    def _versions_max(self, path):
        """Apply rules/mount.md, "Which versions stay". Beside the current and the latest versions, each hour
        may keep its first version, and that of a new day. A restart of the node may make one date doubtful.
        """
        if self.closed_versions_max is None:
            return int(path in self._accepted)
        hours = int(time.time() // 3600 - self._first_hour) + 1
        return 1 + self.closed_versions_max + 2 * hours + self.trial.kill_counts[self.node.name]

    def _roots(self, node):
        return {path: root for path, root in node.disk.files().items() if is_within(path, self.folder)}

    def _stored(self, node):
        """Return the content of each file that a node's table has in the folder, if the disks have its blocks."""
        blocks, found = self.trial.auditor.blocks() | {EMPTY_ROOT: b""}, {}
        for path, root in self._roots(node).items():
            with suppress(KeyError):
                found[path] = assemble(root, blocks)[0]
        return found


def _describe(content):
    return "no file" if content is None else f"{len(content):,} bytes ({digest_of(content)})"


class Logger(Program):
    """It never closes its log. It also appends to that log as a shell does with `>>`."""

    _PATH = "logs/log"
    _LINE_BYTES = 200

    def __init__(self, trial, mount):
        super().__init__(trial, "logger", mount, "logs", {Logger.append: 2, Logger.append_by_reopening: 1})

    def set_up(self):
        self._descriptor = self._open(self._PATH)
        self.append()

    def append(self):
        self._put(self._PATH, self._descriptor, self.dice.randbytes(self._LINE_BYTES))

    def append_by_reopening(self):
        list(self._append_and_close(self._PATH, [self._LINE_BYTES]))


class Recorder(Program):
    """Before each clip, it deletes its oldest clips until `df` shows enough room."""

    closed_versions_max = None
    QUOTA_BYTES = 800_000
    _PIECE_BYTES = 60_000
    _WANTED_BYTES = 200_000
    _ROUNDING_BYTES = 8192
    """`df` counts the used and the free room in blocks."""

    def __init__(self, trial, mount):
        super().__init__(trial, "recorder", mount, "recordings", {Recorder.record: 1})
        self._name_count = 1
        """The most rows that the folder can have. A clip leaves at most two of its own, and its creation and its
        deletion each give the folder a new date.
        """

    def set_up(self):
        for _ in range(3):
            self.record()

    def record(self):
        while self._accepted and self._lacks_room():
            self.unlink(next(iter(self._accepted)))
        list(self._record(2))

    def record_endlessly(self):
        """Write a clip that is larger than the quota. Yields after each piece."""
        return self._record(self.QUOTA_BYTES // self._PIECE_BYTES + 2)

    def note_settled(self):
        super().note_settled()
        self._name_count = sum(is_within(path, self.folder) for path, _, _ in self.node.disk.sizes())

    def _record(self, piece_count):
        self._name_count += 4
        return self._append_and_close(f"{self.folder}/clip{next(self.numbers)}", [self._PIECE_BYTES] * piece_count)

    def _lacks_room(self):
        """Ask `df`, and complain if its answer costs a clip that could have stayed."""
        try:
            free_bytes = self._ask("df", self.folder, str(self._mount / self.folder), size_bytes=self._WANTED_BYTES)
        except Refusal as refusal:
            return refusal.reason is Reason.ROOM
        if free_bytes >= self._WANTED_BYTES:
            return False
        used_bytes = sum(map(len, self._accepted.values())) + self._name_count * NAME_BYTES
        if free_bytes < self.QUOTA_BYTES - used_bytes - self._ROUNDING_BYTES:
            self.trial.complain(f"df shows the recorder {free_bytes:,} free bytes, but it uses at most {used_bytes:,}")
        self.trial.auditor.counts["clips deleted for the quota"] += 1
        return True

    def _call(self, name, path, arguments):
        """Return only the free bytes for `df`. If it shows a full pool, have the referee judge that as a refusal."""
        result = super()._call(name, path, arguments)
        if name != "df":
            return result
        total_bytes, free_bytes = result
        if free_bytes < self._WANTED_BYTES and total_bytes > 2 * self.QUOTA_BYTES:
            raise Refusal(Reason.ROOM, f"df shows {free_bytes:,} of {total_bytes:,} bytes as free")
        return free_bytes


class Database(Program):
    """SQLite with its default settings. It is owed the rows of each transaction that has succeeded."""

    _PATH = "database/readings.db"
    closed_versions_max = 0

    def __init__(self, trial, mount):
        super().__init__(trial, "database", mount, "database", {Database.insert: 1})
        self._tried, self._committed = set(), set()

    def set_up(self):
        self._transact("CREATE TABLE readings (number INTEGER PRIMARY KEY, value BLOB)")
        self.insert()

    def insert(self):
        self._tried.add(row := (next(self.numbers), self.dice.randbytes(500)))
        self._transact("INSERT INTO readings VALUES (?, ?)", row)
        self._committed.add(row)

    def _transact(self, statement, values=()):
        self._ask("transact", self._PATH, str(self._mount / self._PATH), statement, values)

    def unstored(self, node):
        """Open a copy of the stored database, with its journal if a transaction has left one."""
        with tempfile.TemporaryDirectory() as top:
            Path(top, self.folder).mkdir()
            for path, content in self._stored(node).items():
                Path(top, path).write_bytes(content)
            try:
                with closing(sqlite3.connect(Path(top, self._PATH))) as database:
                    (verdict,) = database.execute("PRAGMA integrity_check").fetchone()
                    rows = set(database.execute("SELECT * FROM readings"))
            except sqlite3.Error as error:
                verdict, rows = str(error), set()
        missing, foreign = len(self._committed - rows), len(rows - self._tried)
        fault = f"on {node.name}, {missing} rows are missing and {foreign} are wrong, and SQLite says {verdict!r}"
        return {self._PATH: fault} if missing or foreign or verdict != "ok" else {}

    def version_counts(self):
        """Leave out the journal. Each transaction deletes one, which stays for a day."""
        return {self._PATH: super().version_counts()[self._PATH]}


class RandomWriter(Program):
    """It never closes its sparse image, and writes into the second leaf and the short last one. The others stay holes."""

    _PATH = "images/disk"
    _SIZE_BYTES = 3 * _LEAF_BYTES + 65_536
    _WRITE_BYTES_MAX = 10_000
    closed_versions_max = 0

    def __init__(self, trial, mount):
        super().__init__(trial, "random writer", mount, "images", {RandomWriter.scribble: 1})

    def set_up(self):
        self._descriptor = self._open(self._PATH, flags=0)
        self._ask("ftruncate", self._PATH, self._descriptor, self._SIZE_BYTES)
        self._accepted[self._PATH] = bytearray(self._SIZE_BYTES)
        self.scribble()

    def scribble(self):
        for _ in range(3):
            start, end = self.dice.choice(((_LEAF_BYTES, 2 * _LEAF_BYTES), (3 * _LEAF_BYTES, self._SIZE_BYTES)))
            data = self.dice.randbytes(self.dice.randint(1, self._WRITE_BYTES_MAX))
            self._put(self._PATH, self._descriptor, data, self.dice.randint(start, end - len(data)))


class Downloader(Program):
    """It works only when the story asks for it."""

    closed_versions_max = None

    def __init__(self, trial, mount):
        super().__init__(trial, "downloader", mount, "videos", {})

    def download(self, path, size_bytes):
        """Write a file of at least this size. Yields after each piece."""
        return self._append_and_close(path, [_LEAF_BYTES] * (size_bytes // _LEAF_BYTES + 1))


def install(trial, attic_mount, laptop_mount):
    """Create the programs' folders with the settings that programs.md advises, and return the programs."""
    programs = [kind(trial, laptop_mount) for kind in (Logger, Database, Downloader)]
    programs += [kind(trial, attic_mount) for kind in (Recorder, RandomWriter)]
    for each in programs:
        if each.closed_versions_max is None:
            trial.attic.client.command("set", {"path": each.folder, "settings": {"keep_seconds": 0}, "create": True})
        else:
            (attic_mount / each.folder).mkdir()
    trial.set_quota("recordings", Recorder.QUOTA_BYTES)
    return programs
