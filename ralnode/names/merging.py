"""What nodes tell each other of the table, and how it is taken in.

`news_for` is everything that another node lacks, in one piece, and `merge` takes it in as one transaction: so whoever knows a change
knows all that its writer had seen. The result is the same in every order and however often it is done.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import islice, pairwise
from typing import Any, Final, TypeVar

from ralnode.api import PeerError
from ralnode.api.limits import AUTHORS_MAX, CLOCK_AHEAD_MS_MAX, LEAVES_PER_SOURCE_MAX
from ralnode.core import dagcbor, fields
from ralnode.core.files import HIDDEN
from ralnode.dag.cid import is_hash
from ralnode.dag.dagcbor import decode_plain
from ralnode.names.checking import check_part, count_rows, numbers_held
from ralnode.names.checksums import ENTRIES, META, WRITERS, DamagedError, digest_of
from ralnode.names.clashing import resolve
from ralnode.names.keys import KEYS
from ralnode.names.lacking import RowSet
from ralnode.names.policy import POLICIES, path_in
from ralnode.names.reviving import Revival
from ralnode.names.row_writer import BLANK
from ralnode.names.rows import (
    AHEAD_MS_MAX,
    DAY_MS,
    FACTS_BYTES_MAX,
    NEVER,
    STALE_MS,
    WRITER_BYTES,
    Content,
    Id,
    Kind,
    Row,
    Runs,
    Writer,
    check_options,
    check_path,
    decode_facts,
    join,
    joined,
)
from ralnode.names.table import COLUMNS, Table
from ralnode.names.writing import WriteBatch

T = TypeVar("T")
VERSION: Final = 1
_PORTION: Final = 500
"""Rows that are encoded, and read, at once."""
_ELEMENTS_MAX: Final = 4_000_000
"""In one portion, or in the head, which says of each writer which rows are left."""
_WITH_CHANGES: Final = f"SELECT {COLUMNS}, (SELECT group_concat(writer || ' ' || number, ' ') FROM changes WHERE row_writer = r.writer AND row_number = r.number) "
_BORN: Final = f"{_WITH_CHANGES} FROM rows r WHERE r.writer = ? AND r.number > ?"
_SINCE: Final = "FROM changes c CROSS JOIN rows r ON r.writer = c.row_writer AND r.number = c.row_number WHERE c.writer = ? AND c.number > ?"
_CHANGED: Final = f"{_WITH_CHANGES} {_SINCE}"
_TIMES: Final = f"SELECT coalesce(max(r.born), 0), coalesce(max(iif(r.ended = {NEVER}, 0, r.ended)), 0)"
_LATEST_BORN: Final = f"{_TIMES} FROM rows r WHERE r.writer = ? AND r.number > ?"
_LATEST_CHANGED: Final = f"{_TIMES} {_SINCE}"
_OPTIONS: Final = (
    f"SELECT name, copies, priority, origin, said, writer, number, require({ENTRIES.checksum('e')} IS {ENTRIES.stored('e')}) "
    "FROM entries e WHERE writer = ? AND number > ?"
)
_ROOT_BYTES_MAX: Final = 128
_CHANGES_MAX: Final = 10_000


def news_for(table: Table, seen: Mapping[Writer, int]) -> bytes:
    """All that a node lacks which has seen this much: a head, then the rows in portions, so that neither side holds more than the bytes.

    All of it is compared with its checksums. Raises DamagedError, and sqlite3.Error.
    """
    db = table.db
    for part in (META, WRITERS):
        check_part(db, part)
    writers = db.execute("SELECT id, writer, machine, seen, gone FROM writers ORDER BY id").fetchall()
    places = {number: place for place, (number, *_) in enumerate(writers)}
    since = {number: seen.get(writer, 0) for number, writer, *_ in writers}
    news = [(number, since[number]) for number, _, _, last, _ in writers if last > since[number]]
    latest, entries = 0, list[list[Any]]()
    for each in news:
        times = [time for query in (_LATEST_BORN, _LATEST_CHANGED) for time in db.execute(query, each).fetchone()]
        latest = max(latest, *(time for time in times if type(time) is int))  # a damaged row is refused below
        entries += [[*entry[:5], places[entry[5]], entry[6]] for entry in db.execute(_OPTIONS, each)]
    # A row that went here after an end which the other has not heard of: only what is left can tell that.
    held = None
    if seen and any(gone > since[number] for number, _, _, _, gone in writers):
        held = numbers_held(db, places)
    head = [VERSION, table.value("expired"), latest, [list(writer[1:]) for writer in writers], entries, held]
    found = bytearray(_framed([*head, digest_of(db)]))
    last = {number: each for number, _, _, each, _ in writers}
    for portion in batched(_rows_since(table, news, since, partial(_told, table, places, last)), _PORTION):
        found += _framed(portion)
    return bytes(found)


def _rows_since(
    table: Table, news: Sequence[tuple[int, int]], since: Mapping[int, int], told: Callable[[Sequence[Any]], list[Any]]
) -> Iterator[list[Any]]:
    for each in news:
        count, last = 0, each[1]
        for row in table.db.execute(_BORN, each):
            yield told(row)
            count, last = count + (row[0] == each[0] and row[1] > last), row[1]
        if count != count_rows(table.db, *each):
            raise DamagedError("rows are missing")
        for row in table.db.execute(_CHANGED, each):
            found = told(row)
            if row[1] <= since[row[0]]:  # else it is among those that were born since
                yield found


def _told(table: Table, places: Mapping[int, int], last: Mapping[int, int], row: Sequence[Any]) -> list[Any]:
    table.check_row(row)
    *fixed, _, changes = row
    words, named = changes.split() if changes else [], list[int]()
    for changer, number in zip(words[::2], words[1::2], strict=False):
        if (
            changer.isdecimal() and number.isdecimal() and int(number) <= last.get(int(changer), -1)
        ):  # else it is damage
            named += places[int(changer)], int(number)
    return [places[fixed[0]], fixed[1], joined(fixed[2], fixed[3]), *fixed[4:], named]


def batched(values: Iterable[T], count: int) -> Iterator[list[T]]:
    """As in itertools, from Python 3.12 on."""
    left = iter(values)
    while found := list(islice(left, count)):
        yield found


def _framed(value: Any) -> bytes:
    data = dagcbor.encode(value)
    return len(data).to_bytes(4, "big") + data


@dataclass(frozen=True, slots=True)
class News:
    """What `news_for` says. The head is checked, the rows are when they are read."""

    expired: int
    latest: int
    """No row was born or ended later."""
    writers: Sequence[tuple[Writer, str, int, int]]
    """(writer, machine, seen, gone)"""
    entries: Sequence[tuple[str, int, int, str, int, int, int]]
    """(name, copies, priority, origin, said, place of the writer, number)"""
    held: Sequence[Sequence[tuple[int, int]]] | None
    rows: Callable[[], Iterator[tuple[Row, list[tuple[int, int]]]]]
    """With the changes, as (place of the writer, number). Raises PeerError."""
    digest: int | None = None
    """Of all the sender's rows. 636bb0d sends none."""

    def is_level_with(self, table: Table) -> bool:
        """Tell whether both sides have seen the same changes, so that their rows must be equal."""
        seen = {writer: seen for writer, _, seen, _ in self.writers if seen}
        return seen == table.seen() and self.expired == table.value("expired")


def _rows_in(
    portions: Sequence[memoryview], writers: Sequence[tuple[Writer, str, int, int]], latest: int
) -> Iterator[tuple[Row, list[tuple[int, int]]]]:
    for portion in portions:
        try:
            rows = fields.array(decode_plain(bytes(portion), 8, _ELEMENTS_MAX), "the rows", 1, _PORTION)
            found = [read_row(each, writers) for each in rows]
            if any(time > latest for row, _ in found for time in (row.born, row.ended) if time != NEVER):
                raise ValueError("a row is later than it may be")
        except ValueError as error:
            raise _malformed(error) from error
        yield from found


def read_news(data: bytes, now_ms: int) -> News:
    """Raises PeerError: malformed, or dated so late that a clock must be wrong."""
    try:
        head, *portions = _portions(data)
        values = fields.array(decode_plain(bytes(head), 8, _ELEMENTS_MAX), "the news", 6)
        version, expired, latest, writers, entries, held = values[:6]
        if version != VERSION:
            raise ValueError("made by another version of ralnode")
        known = [_writer(each) for each in fields.array(writers, "the writers", 0, 4 * AUTHORS_MAX)]
        runs = None if held is None else fields.array(held, "what is held", len(known), len(known))
        news = News(
            fields.integer(expired, "the clock of the trash", now_ms + AHEAD_MS_MAX + DAY_MS),
            fields.integer(latest, "a time"),
            known,
            [read_entry(each, len(known)) for each in fields.array(entries, "the entries")],
            None if runs is None else [_runs(each) for each in runs],
            partial(_rows_in, portions, known, latest),
            values[6] if len(values) > 6 and type(values[6]) is int else None,  # 636bb0d accepts anything here
        )
    except ValueError as error:
        raise _malformed(error) from error
    if news.latest > now_ms + CLOCK_AHEAD_MS_MAX:
        raise PeerError("the names that another node has sent are dated ahead: one of the two clocks is wrong")
    return news


def _portions(data: bytes) -> Iterator[memoryview]:
    """At least one. Raises ValueError."""
    view, at = memoryview(data), 0
    while not at or at < len(data):
        size = int.from_bytes(view[at : at + 4], "big")
        if not size or at + 4 + size > len(data):
            raise ValueError("the news are cut off")
        yield view[at + 4 : at + 4 + size]
        at += 4 + size


def _malformed(error: Exception) -> PeerError:
    return PeerError(f"the names that another node has sent are malformed: {error}")


def file_count(data: bytes, now_ms: int) -> int:
    """How many files are there by these news. Raises PeerError."""
    return sum(row.ended == NEVER and row.content.kind is not Kind.FOLDER for row, _ in read_news(data, now_ms).rows())


def _writer(value: Any) -> tuple[Writer, str, int, int]:
    writer, machine, seen, gone = fields.array(value, "a writer", 4)[:4]
    return (
        fields.binary(writer, "a writer", WRITER_BYTES, WRITER_BYTES),
        fields.text(machine, "the name of a machine", 1024),
        fields.integer(seen, "a number"),
        fields.integer(gone, "a number"),
    )


def read_entry(value: Any, writer_count: int) -> tuple[str, int, int, str, int, int, int]:
    """Check an entry as it is sent. Raises ValueError."""
    name, copies, priority, origin, said, writer, number = fields.array(value, "an entry", 7)[:7]
    return (
        check_path(fields.text(name, "a name", 255)),
        *check_options(copies, priority, origin),
        fields.integer(said, "a time"),
        fields.integer(writer, "a writer", writer_count - 1),
        fields.integer(number, "a number"),
    )


def read_row(value: Any, writers: Sequence[tuple[Writer, str, int, int]]) -> tuple[Row, list[tuple[int, int]]]:
    """Check a row as it is sent. Raises ValueError."""
    items = fields.array(value, "a row", 17)
    writer, number, path, kind, root, size, dag, leaves, leaf_bytes, interiors, interior_bytes = items[:11]
    facts, born, ended, until, beside, changes = items[11:17]
    last = len(writers) - 1
    if kind not in (1, 2, 3, 4) or type(path) is not str:
        raise ValueError("a row of an unknown kind")
    if root and not is_hash(fields.binary(root, "the root", _ROOT_BYTES_MAX)):
        raise ValueError("the root is the CID of no block")
    facts = fields.binary(facts, "the facts", FACTS_BYTES_MAX)
    decode_facts(facts)
    content = Content(
        Kind(kind),
        fields.binary(root, "the root", _ROOT_BYTES_MAX),
        fields.integer(size, "the size"),
        fields.integer(dag, "the size"),
        fields.integer(leaves, "the count of leaves", LEAVES_PER_SOURCE_MAX),
        fields.integer(leaf_bytes, "the bytes of leaves"),
        fields.integer(interiors, "the count of interior nodes", LEAVES_PER_SOURCE_MAX),
        fields.integer(interior_bytes, "the bytes of interior nodes"),
    )
    row = Row(
        Id(writers[fields.integer(writer, "a writer", last)][0], fields.integer(number, "a number", low=1)),
        check_path(path),
        content,
        facts,
        fields.integer(born, "a time"),
        fields.integer(ended, "a time", NEVER),
        fields.integer(until, "a time", NEVER),
        bool(fields.integer(beside, "a flag", 1)),
    )
    pairs = fields.array(changes, "the changes", 0, 2 * _CHANGES_MAX)
    return row, [
        (fields.integer(changer, "a writer", last), fields.integer(change, "a number"))
        for changer, change in zip(pairs[::2], pairs[1::2], strict=True)
    ]


def _runs(value: Any) -> list[tuple[int, int]]:
    numbers = [fields.integer(each, "a number") for each in fields.array(value, "the numbers")]
    runs = Runs.unpack(numbers)
    if any(earlier[1] >= later[0] for earlier, later in pairwise(runs)):
        raise ValueError("the numbers of its rows are out of order, so its table is damaged")
    return runs


# --- taking it in -----------------------------------------------------------------------------------------------------


def merge(writing: WriteBatch, news: News) -> None:
    """All that either has, less what one of them has let go."""
    _Merge(writing, news).run()


def merge_whole(writing: WriteBatch, news: News, holes: RowSet | None) -> int:
    """Merge news that hold every row of their sender. They fill `holes`, and settle what differs without a change.

    Returns how many files differed in that way.
    """
    merging = _WholeMerge(writing, news, holes)
    merging.run()
    return merging.differing_count


class _Merge:
    def __init__(self, writing: WriteBatch, news: News) -> None:
        self._writing = writing
        self._table = writing.table
        self._news = news
        self._latest = max(self._table.value("clock"), news.latest)
        """Never from this machine's own clock, which may be wrong."""
        writing.rows.clock = self._latest
        writing.rows.expired = max(writing.rows.expired, news.expired)
        self._now_ms = max(self._latest, writing.rows.expired)
        """The date as the pool has it."""
        self._seen = self._table.seen()
        self._places = [self._table.number_of(writer, machine) for writer, machine, _, _ in news.writers]
        self._lost: list[Row] = []
        """Live here until now."""
        self._revival = Revival(writing, {writer: seen for writer, _, seen, _ in news.writers})
        self._paths: set[str] = set()
        self._policy_paths: set[str] = set()

    def run(self) -> None:
        for row, changes in self._news.rows():
            self._take(row, changes)
        if (held := self._held()) is not None:
            self._let_go(held)
        self._take_options()
        writing = self._writing
        revived = self._revival.finish()
        writing.keep_in_trash([row for row in self._lost if row.id not in revived], self._latest)
        self._table.db.executemany(
            "UPDATE writers SET seen = max(seen, ?), gone = max(gone, ?) WHERE id = ? AND (seen < ? OR gone < ?)",
            [
                (seen, gone, place, seen, gone)
                for place, (_, _, seen, gone) in zip(self._places, self._news.writers, strict=True)
            ],
        )
        writing.rows.expire(writing.rows.expired)
        self._table.set_value("clock", self._latest)
        writing.touched.roots |= resolve(self._table, self._paths)
        if self._policy_paths:
            writing.policy_changed(self._policy_paths)

    def _held(self) -> Sequence[Sequence[tuple[int, int]]] | None:
        return self._news.held

    def _is_known(self, row: Id) -> bool:
        return row.number <= self._seen.get(row.writer, 0)

    def _note(self, row: Row) -> None:
        self._paths.add(row.path)
        if row.path.startswith(POLICIES):
            self._policy_paths.add(path_in(row.facts))

    def _take(self, theirs: Row, changes: Sequence[tuple[int, int]]) -> None:
        writing, table, writer = self._writing, self._table, self._table.number_of(theirs.id.writer)
        is_known = self._is_known(theirs.id)
        mine = table.by_id(theirs.id) if is_known else None
        if mine is None and is_known:
            return  # let go here
        self._revival.take(mine, theirs)
        row = theirs if mine is None else join(mine, theirs)
        key = (writer, row.id.number)
        self._note(row)
        if mine is None:
            writing.rows.insert_copy(key, row)
        elif row != mine:
            self._alter(key, mine, row)
        table.db.executemany(
            "INSERT OR IGNORE INTO changes VALUES(?, ?, ?, ?)",
            [(self._places[changer], number, *key) for changer, number in changes],
        )

    def _alter(self, key: tuple[int, int], mine: Row, row: Row) -> None:
        writing = self._writing
        is_out_of_sight = row.ended < self._now_ms - STALE_MS or row.until <= writing.rows.expired
        if mine.ended == NEVER and is_out_of_sight and mine.content.root == row.content.root and _is_file(mine):
            self._lost.append(mine)
        if mine.content.root and not row.content.root:
            self._table.db.execute(f"UPDATE rows SET {BLANK} WHERE writer = ? AND number = ?", key)
            if not row.is_beside and not mine.path.startswith(HIDDEN):  # see `Row.is_beside`
                writing.touched.erased.add(mine.content.root)
        writing.touched.roots.update({mine.content.root} - {b""})
        writing.touched.entries.add(self._table.entry(row.path.partition("/")[0]))
        self._table.db.execute(
            "UPDATE rows SET born = ?, ended = ?, until = ?, beside = ?, shown = iif(? = ?, shown, NULL) WHERE writer = ? AND number = ?",
            (row.born, row.ended, row.until, int(row.is_beside), row.ended, NEVER, *key),
        )

    def _let_go(self, held: Sequence[Sequence[tuple[int, int]]]) -> None:
        """Rows whose numbers the other has seen, and which it has not any more."""
        db, writing = self._table.db, self._writing
        for place, (_, _, seen, _), runs in zip(self._places, self._news.writers, held, strict=True):
            mine = [
                number
                for (number,) in db.execute(
                    "SELECT number FROM rows WHERE writer = ? AND number <= ? ORDER BY number", (place, seen)
                )
            ]
            gone = _outside(mine, runs)
            for number in gone:
                row = self._table.by_id(Id(self._table.writer_of(place), number))
                if row is None:
                    continue
                self._note(row)
                writing.touched.roots.update({row.content.root} - {b""})
                writing.touched.entries.add(self._table.entry(row.path.partition("/")[0]))
                self._revival.take_expired(row)
                if row.ended == NEVER and _is_file(row):
                    self._lost.append(row)
            writing.rows.drop([(place, number) for number in gone])

    def _take_options(self) -> None:
        """Take the later default options of each top-level name. Of two written at once, the larger copy count wins."""
        table, writing = self._table, self._writing
        their_seen = {place: each[2] for place, each in zip(self._places, self._news.writers, strict=True)}
        for name, copies, priority, origin, said, place, number in self._news.entries:
            options = [copies, priority, origin]
            entry, writer = table.entry(name), self._news.writers[place][0]
            query = "SELECT copies, priority, origin, said, writer, number FROM entries WHERE id = ?"
            *mine, my_said, my_writer, my_number = table.db.execute(query, (entry,)).fetchone()
            is_later = (said, writer) > (my_said, table.writer_of(my_writer) if my_writer else b"")
            if is_later:
                table.db.execute(
                    "UPDATE entries SET copies = ?, priority = ?, origin = ?, said = ?, writer = ?, number = ? WHERE id = ?",
                    (*options, said, self._places[place], number, entry),
                )
                writing.touched.entries.add(entry)
                if mine[:2] != options[:2]:
                    roots = table.db.execute("SELECT root FROM rows WHERE entry = ?", (entry,))
                    writing.touched.roots.update(root for (root,) in roots if root)
            winner: list[Any] = options if is_later else mine
            most = max(mine[0], copies)
            is_concurrent = my_number > their_seen.get(my_writer, 0) and number > self._seen.get(writer, 0)
            if is_concurrent and most > winner[0]:  # as a change of its own, which earlier releases follow too
                writing.set_options(name, most, winner[1], winner[2])


class _WholeMerge(_Merge):
    def __init__(self, writing: WriteBatch, news: News, holes: RowSet | None) -> None:
        self._is_level = news.is_level_with(writing.table)
        super().__init__(writing, news)
        self.differing_count = 0
        self._holes = holes
        self._numbers: dict[Writer, list[int]] = {}
        self._refilled: set[Id] = set()

    def _is_known(self, row: Id) -> bool:
        return super()._is_known(row) and row not in self._refilled

    def _take(self, theirs: Row, changes: Sequence[tuple[int, int]]) -> None:
        self._numbers.setdefault(theirs.id.writer, []).append(theirs.id.number)
        if super()._is_known(theirs.id):
            mine = self._table.by_id(theirs.id)
            if mine is None:
                if self._holes is not None and theirs.id in self._holes:
                    self._refilled.add(theirs.id)
            elif not is_same_version(mine, theirs):
                self._part(mine, theirs)
        super()._take(theirs, changes)

    def _part(self, mine: Row, theirs: Row) -> None:
        """Give up a number that stands for two versions. A salvaged row yields; otherwise nobody knows which is right."""
        rows = self._writing.rows
        self._note(mine)
        rows.touch(mine.path, mine.content.root)
        rows.drop([rows.key(mine)])
        if self._holes is not None:
            self._refilled.add(theirs.id)
            return
        self.differing_count += 1
        for row in (mine, theirs):
            if not row.path.startswith(KEYS):
                self._note(row)
                rows.insert_copy(rows.next_key(), row)

    def _held(self) -> Sequence[Sequence[tuple[int, int]]]:
        return [Runs.unpack(Runs.pack(sorted(self._numbers.get(each[0], ())))) for each in self._news.writers]

    def _let_go(self, held: Sequence[Sequence[tuple[int, int]]]) -> None:
        before = len(self._lost)
        super()._let_go(held)
        self.differing_count += len(self._lost) - before if self._is_level else 0


def is_same_version(one: Row, other: Row) -> bool:
    """Tell whether two rows agree in what never changes. Erasing empties the content."""
    is_erased = any(row.ended != NEVER and row.content == Content(row.content.kind) for row in (one, other))
    return (one.path, one.facts, one.content.kind) == (other.path, other.facts, other.content.kind) and (
        is_erased or one.content == other.content
    )


def _is_file(row: Row) -> bool:
    return bool(row.content.root) or row.content.kind is Kind.LINK


def _outside(numbers: Iterable[int], runs: Sequence[tuple[int, int]]) -> list[int]:
    """Both ascending."""
    found, place = [], 0
    for number in numbers:
        while place < len(runs) and runs[place][1] < number:
            place += 1
        if place == len(runs) or number < runs[place][0]:
            found.append(number)
    return found
