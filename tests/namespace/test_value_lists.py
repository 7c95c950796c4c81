"""Lists of values for `IN` select the same rows as plain lists, with few SQL texts."""

import sqlite3
from contextlib import closing

from ralnode.namespace.model.value_lists import value_list


def test_lists_of_any_length_select_exactly_their_values_with_few_texts():
    texts = set()
    with closing(sqlite3.connect(":memory:")) as db:
        db.execute("CREATE TABLE numbers(number)")
        db.executemany("INSERT INTO numbers VALUES(?)", [(None,), *[(number,) for number in range(200)]])
        for count in range(129):
            marks, values = value_list(range(count))
            texts.add(marks)
            found = db.execute(f"SELECT number FROM numbers WHERE number IN {marks}", values)
            assert [number for (number,) in found] == list(range(count))
    assert len(texts) == 8
