"""A file that is moved over an equal one is a write of its own, so a removal elsewhere does not take it."""

from contextlib import closing

import pytest
from name_tables import Tables, content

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
