"""A file that is moved or restored over an equal one outlives a removal of that one on a machine that was apart."""

from contextlib import closing

import pytest
from names.name_tables import Tables, content

from ralnode.namespace.write.restore import restore_as_of

SAME = content("same")


@pytest.mark.parametrize("removal", ["delete", "erase"])
@pytest.mark.parametrize("source", ["d/new", "d/folder"])
def test_a_file_that_was_moved_over_an_equal_one_survives_a_removal_of_that_one(removal, source):
    with closing(Tables(2, 2)) as pool:
        home, laptop = pool.nodes
        home.put("d/f/a" if source == "d/folder" else "d/f", SAME)
        pool.meet()
        getattr(home, removal)("d/f")
        laptop.put(f"{source}/a" if source == "d/folder" else source, SAME)
        laptop.move(source, "d/f")
        pool.meet()
        assert [row.content for _, row in home.names.txn.everything("") if row.content.root] == [SAME]


@pytest.mark.parametrize("removal", ["delete", "erase"])
def test_restoring_the_current_version_makes_no_new_one_and_outlives_an_earlier_removal(removal):
    with closing(Tables(2, 2)) as pool:
        home, laptop = pool.nodes
        home.put("d/f", SAME)
        pool.meet()
        stored_ms, before = pool.now, laptop.rows()
        getattr(home, removal)("d/f")
        laptop.change(lambda batch: restore_as_of(batch, "d", stored_ms, trash_later=False))
        assert laptop.rows() == before
        pool.meet()
        assert home.table.shown_at("d/f").content == SAME
