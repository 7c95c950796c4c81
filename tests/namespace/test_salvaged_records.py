"""A salvage handles records that random damage seldom produces."""

from contextlib import closing
from types import SimpleNamespace

from names.damaged_names import ME, NOW, put, rows, start, token

from ralnode.namespace.integrity import loss_wait, salvage
from ralnode.namespace.integrity.high_water_mark import HighWaterMarkFile
from ralnode.namespace.integrity.page_reader import Pages
from ralnode.namespace.model.table import FILE, MEMORY, Table


def read_records(folder, *shapes):
    with (folder / FILE).open("rb") as file:
        return list(Pages(file).records(set(shapes)))


def recover(folder, records):
    def with_shapes(shapes):
        return [(has_rowid, values) for has_rowid, values in records if (has_rowid, len(values)) in shapes]

    return salvage._IntactRecords(SimpleNamespace(records=with_shapes), HighWaterMarkFile(folder).read())


def test_a_stale_record_without_a_checksum_does_not_undo_a_deletion(tmp_path):
    with closing(start(tmp_path)) as names:
        put(names, "file")
    stale = read_records(tmp_path, salvage._ROW)
    with closing(start(tmp_path)) as names:
        names.change(lambda batch: batch.delete("file"), NOW + 1)
        expected = rows(names)
    current = read_records(tmp_path, salvage._ROW, salvage._WRITER)
    for records in (stale + current, current + stale):
        assert set(recover(tmp_path, records).rows.values()) == expected


def test_a_row_whose_writer_is_lost_counts_as_missing(tmp_path):
    with closing(start(tmp_path)) as names:
        put(names, "file")
    recovered = recover(tmp_path, read_records(tmp_path, salvage._ROW))
    assert not recovered.rows
    assert not recovered.is_complete


def test_the_wait_after_an_earlier_loss_survives_a_salvage(tmp_path):
    with closing(start(tmp_path)) as names:
        names.change(lambda batch: batch.table.set_value(loss_wait.REMAINING, 1234), NOW)
    recovered = recover(tmp_path, read_records(tmp_path, salvage._PAIR))
    with closing(Table(MEMORY)) as table:
        table.db.execute("BEGIN")
        recovered.write(table, ME + token(), "a")
        assert table.value(loss_wait.REMAINING) == 1234
