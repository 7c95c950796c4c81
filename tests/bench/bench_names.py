"""The table of names on the disk: writes in a row, a folder of 100,000 files, and what another node takes in."""

from __future__ import annotations

import os
import sqlite3
import statistics
import tempfile
from collections.abc import Callable
from hashlib import sha256
from itertools import count
from pathlib import Path

from pairs import Figure, options, report, seconds, sized

from ralnode.api import Facts
from ralnode.namespace.model.rows import Content, Kind, encode_facts
from ralnode.namespace.store import NamespaceStore
from ralnode.namespace.write.add_rules import AddTarget, NewFile, add

NOW = 1_800_000_000_000
SOME, MANY, PAGE = sized((11_000, 100_000, 1000), (200, 1000, 50))
PAIRS, WRITES = sized((3, 100), (1, 5))


def new_file(number: int, path: str = "") -> NewFile:
    root = b"\x01\x55\x12\x20" + sha256(str(number).encode()).digest()
    facts = encode_facts(Facts(NOW - number))
    return NewFile(path or f"file-{number:06}.txt", Content(Kind.FILE, root, 30, 30, 1, 30), facts)


def filled(folder: Path, name: str, file_count: int) -> NamespaceStore:
    names = NamespaceStore(folder / name, name.encode()[:1] * 32, name, b"0000")
    names.change(lambda batch: add(batch, [new_file(each) for each in range(file_count)], AddTarget("many")), NOW)
    return names


def ratio(what: str, ours: Callable[[], object], theirs: Callable[[], object], bar: float, detail: str = "") -> Figure:
    """How many times as long as `theirs` ours takes."""
    ours(), theirs()
    pairs = [(seconds(ours), seconds(theirs)) for _ in range(PAIRS)]
    middle = statistics.median(each for each, _ in pairs)
    value = statistics.median(one / other for one, other in pairs)
    return Figure(what, value, "×", bar, at_least=False, detail=f"{middle * 1000:.1f} ms {detail}")


def writer(names: NamespaceStore, numbers: count[int]) -> Callable[[], None]:
    """One file after the other, each durable before the next."""

    def write() -> None:
        for number in (next(numbers) for _ in range(WRITES)):
            file = new_file(number)
            names.change(
                lambda batch, file=file, number=number: batch.put(f"many/new-{number}", file.content), NOW + number
            )

    return write


def appender(path: Path) -> Callable[[], None]:
    def write() -> None:
        with path.open("ab") as file:
            for _ in range(WRITES):
                file.write(bytes(4096))
                file.flush()
                os.fsync(file.fileno())

    return write


def plain_insert(folder: Path) -> Callable[[], None]:
    """As many rows of the same size in one transaction, with one index."""
    numbers = count()

    def insert() -> None:
        db = sqlite3.connect(folder / f"plain-{next(numbers)}.db")
        db.execute(
            "CREATE TABLE rows(writer INTEGER, number INTEGER, parent TEXT, name TEXT, root BLOB, facts BLOB, PRIMARY KEY(writer, number))"
        )
        db.execute("CREATE INDEX names ON rows(parent, name)")
        files = ((1, number, "many", f"file-{number:06}.txt", bytes(36), bytes(12)) for number in range(MANY))
        db.executemany("INSERT INTO rows VALUES(?, ?, ?, ?, ?, ?)", files)
        db.commit()
        db.close()

    return insert


def measure(folder: Path) -> list[Figure]:
    few, numbers = filled(folder, "few", 100), count(MANY)
    some, many = filled(folder, "some", SOME), filled(folder, "many", MANY)
    news, others, plain = many.delta_for({}), count(), plain_insert(folder)

    def take_in() -> None:
        other = NamespaceStore(folder / f"other-{next(others)}", b"o" * 32, "other", b"0000")
        other.merge(news, NOW + 1000)
        other.close()

    def add_again() -> None:
        files = [new_file(each) for each in range(MANY)]
        many.change(lambda batch: add(batch, files, AddTarget("many", replaces=True)), NOW + 10**7)

    found = [
        ratio(
            f"{WRITES} writes against {WRITES} appends with fsync",
            writer(few, numbers),
            appender(folder / "plain"),
            3.0,
        ),
        ratio(
            f"{WRITES} writes among {SOME:,} files against among 100", writer(some, numbers), writer(few, numbers), 1.5
        ),
        ratio(
            f"{WRITES} writes among {MANY:,} files against among 100", writer(many, numbers), writer(few, numbers), 1.5
        ),
        ratio(
            f"a page of {PAGE:,} in a folder of {MANY:,} files against in one of {SOME:,}",
            lambda: many.txn.page("many", f"file-{MANY // 2:06}.txt", PAGE),
            lambda: some.txn.page("many", f"file-{SOME // 2:06}.txt", PAGE),
            1.5,
        ),
        ratio(f"taking in {MANY:,} files against plain inserts", take_in, plain, 20.0),
        ratio(f"adding {MANY:,} unchanged files against plain inserts", add_again, plain, 10.0),
    ]
    for names in (few, some, many):
        names.close()
    return found


def main() -> int:
    options(__doc__).parse_args()
    with tempfile.TemporaryDirectory() as folder:
        return report(measure(Path(folder)))


if __name__ == "__main__":
    raise SystemExit(main())
