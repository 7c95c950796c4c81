"""The auditor of the chaos tests, on data folders made by hand: it must complain of each kind of false green."""

import hashlib
import sqlite3
import subprocess
import sys
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import chaos
import pytest
from chaos.auditor import Auditor, Complaint
from chaos.folders import DataFolder, assemble
from chaos.ledger import ABSENT, Change, Ledger, digest_of
from samples.memory_dags import file_of

from ralnode.dag.profile import V0_2015, V1_2025

CONTENT = b"a letter"
ROOT = b"\x01\x55\x12\x20" + hashlib.sha256(CONTENT).digest()
WRITE = Change("docs/letter", ABSENT, digest_of(CONTENT), "a", "cli")
DETECTION_SECONDS = 5


class FakeNode:
    """Has the letter, and says that all is well."""

    is_available = is_judged = True
    is_index_suspect = is_table_suspect = is_laptop = False
    health = "healthy"

    def __init__(self, folder):
        self.name = self.host = folder.name
        self.disk, self.segment = DataFolder(folder), folder / "segments/000001.car"
        self.segment.parent.mkdir(parents=True)
        self.segment.write_bytes(bytes([len(ROOT + CONTENT)]) + ROOT + CONTENT)
        self.sql("names.db", "CREATE TABLE rows AS SELECT 'docs' parent, 'letter' shown, 1 kind, ? root", ROOT)
        self.sql("index.db", 'CREATE TABLE blocks AS SELECT ? key, 1 file, 37 "offset", 8 length, 0 until', ROOT)

    def sql(self, name, statement, *values):
        with closing(sqlite3.connect(self.disk.path / name, isolation_level=None)) as database:
            database.execute("PRAGMA synchronous = OFF")
            database.execute(statement, values)

    def rot(self):
        self.segment.write_bytes(self.segment.read_bytes().replace(b"letter", b"latter"))

    def poll(self):
        return {"health": self.health, "sentence": "All is well.", "nodes": [{"name": "a", "liveness": "alive"}]}


class Scene:
    def __init__(self, folder):
        self.a, self.b = FakeNode(folder / "a"), FakeNode(folder / "b")
        self.ledger, self.seconds = Ledger(), 0
        self.auditor = Auditor([self.a, self.b], self.ledger, lambda: self.seconds)
        self.ledger.begin(WRITE)
        self.ledger.acknowledge(WRITE)

    def watch(self, seconds):
        for _ in range(seconds):
            self.seconds += 1
            self.auditor.check(DETECTION_SECONDS)


@pytest.fixture
def scene(tmp_path):
    return Scene(tmp_path)


BLOCK, NAME = "a block of docs/letter .* on 1 of 2 hosts", "the name of docs/letter .* on 1 of 2 hosts"
MISHAPS = {
    "rotten block": (lambda node: node.rot(), BLOCK),
    "only cache": (lambda node: node.sql("index.db", "UPDATE blocks SET until = 9"), BLOCK),
    "wrong offset": (lambda node: node.sql("index.db", 'UPDATE blocks SET "offset" = 38'), BLOCK),
    "same host": (lambda node: setattr(node, "host", "a"), BLOCK),
    "laptop": (lambda node: setattr(node, "is_laptop", True), BLOCK),
    "dead": (lambda node: setattr(node, "is_available", False), BLOCK),
    "name in the trash": (lambda node: node.sql("names.db", "UPDATE rows SET shown = NULL"), NAME),
    "no table": (lambda node: (node.disk.path / "names.db").write_bytes(bytes(4096)), NAME),
}


@pytest.mark.parametrize("mishap", MISHAPS)
def test_a_false_green_may_last_for_the_detection_time_and_no_longer(scene, mishap):
    act, words = MISHAPS[mishap]
    scene.watch(2 * DETECTION_SECONDS)
    assert scene.auditor.is_all_well
    act(scene.b)
    scene.watch(DETECTION_SECONDS)
    assert not scene.auditor.is_all_well
    with pytest.raises(Complaint, match=f"^false green: a .*{words}"):
        scene.watch(1)


def test_a_status_that_flickers_gains_no_time(scene):
    scene.watch(1)
    scene.b.rot()
    scene.watch(1)
    scene.a.health = scene.b.health = "repairing"
    scene.watch(2 * DETECTION_SECONDS)
    scene.a.health = "healthy"
    with pytest.raises(Complaint, match="false green"):
        scene.watch(1)


def test_a_promise_must_be_true_at_once(scene):
    scene.b.rot()
    scene.a.health = scene.b.health = "copying"
    scene.watch(1)
    scene.auditor.note_waited(WRITE)
    with pytest.raises(Complaint, match="false promise: --wait has ended"):
        scene.watch(1)


def test_damage_to_its_node_forfeits_a_file_only_until_it_is_promised(scene):
    (before,) = scene.ledger.changes()
    scene.watch(1)
    scene.ledger.begin(other := Change("docs/other", ABSENT, digest_of(b"other"), "a", "s3"))
    scene.ledger.acknowledge(other)
    scene.ledger.forfeit("a")
    scene.a.rot()
    assert scene.auditor.losses() == []
    scene.b.rot()
    assert scene.auditor.losses() == [f"lost: {before}".replace("acknowledged", "promised")]


def test_a_file_on_an_absent_machine_forbids_green_only_if_that_machine_ran_last(scene):
    unknowable = Change("docs/unknowable", ABSENT, digest_of(b"other"), "c", "s3", is_acknowledged=True)
    scene.ledger.begin(unknowable)
    scene.watch(2 * DETECTION_SECONDS)
    scene.ledger.begin(replace(unknowable, path="docs/last", is_by_last_to_run=True))
    scene.a.health = scene.b.health = "at risk"
    scene.watch(2 * DETECTION_SECONDS)
    scene.a.health = "healthy"
    with pytest.raises(Complaint, match=r"^false green: a .* for docs/last"):
        scene.watch(2 * DETECTION_SECONDS)


def test_a_write_that_was_refused_must_not_appear(tmp_path):
    scene = Scene(tmp_path)
    scene.ledger.begin(refused := Change("docs/other", ABSENT, digest_of(CONTENT), "a", "s3"))
    scene.ledger.take_back(refused)
    scene.watch(2 * DETECTION_SECONDS)
    scene.a.sql("names.db", "INSERT INTO rows VALUES ('docs', 'other', 1, ?)", ROOT)
    with pytest.raises(Complaint, match=r"instead of no file for docs/other"):
        scene.watch(2 * DETECTION_SECONDS)


@pytest.mark.parametrize("profile", [V0_2015, V1_2025])
def test_a_file_of_several_blocks_is_put_together(profile):
    made = file_of(hashlib.shake_128().digest(1_100_000), profile)
    assert assemble(made.root, made.blocks) == (made.content, set(made.blocks))


def test_the_auditor_imports_nothing_of_ralnode():
    script = "import sys, chaos.auditor; print([name for name in sys.modules if name.startswith('ralnode')])"
    done = subprocess.run([sys.executable, "-c", script], cwd=Path(chaos.__file__).parents[1], capture_output=True)
    assert done.stdout == b"[]\n", done.stderr
