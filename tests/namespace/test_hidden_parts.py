"""A hidden part that is written in the millisecond in which another machine deletes its content is no move of that file."""

from contextlib import closing

import pytest
from names.name_tables import Tables, content

from ralnode.files.write.spill import Spill
from ralnode.namespace.query.queries import ReadTransaction


@pytest.mark.parametrize("is_erased", [False, True])
def test_the_deleted_file_stays_in_the_trash(is_erased):
    with closing(Tables(2, 2)) as pool:
        (copier, deleter), spill = pool.nodes, Spill(2)
        copier.put("film", content("film"))
        pool.meet()
        pool.now = moment = pool.now + 1000
        deleter.delete("film")
        pool.now = moment
        copier.change(lambda batch: spill.write_parts([content("film")], batch))
        pool.meet()
        if is_erased:
            copier.erase(spill.name)
        assert ReadTransaction(copier.table).deleted_last("film")
        assert [each.path for each in ReadTransaction(copier.table).deleted("", 10)] == ["film"]
