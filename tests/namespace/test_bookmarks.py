"""A bookmark follows the moves that a running writer follows, and does so in the transaction of the move."""

from contextlib import closing

import pytest
from names.name_tables import Tables, content

from ralnode.api import RefusedError
from ralnode.namespace.renames.bookmarks import Bookmark, read_bookmark, write_bookmark


@pytest.fixture
def pool():
    with closing(Tables(2, 2)) as tables:
        yield tables


def mark(node, path):
    node.change(lambda batch: write_bookmark(batch.table, "owner", Bookmark({"label": path})))


def marked(node):
    return read_bookmark(node.table, "owner").paths["label"]


@pytest.mark.parametrize("mover", [0, 1])
def test_a_bookmark_follows_its_folder_and_the_folders_above_it(pool, mover):
    laptop = pool.nodes[0]
    laptop.put("a/b/f", content("f"))
    mark(laptop, "a/b")
    pool.meet()
    pool.nodes[mover].move("a/b", "a/c")
    pool.nodes[mover].move("a", "d")
    pool.meet()
    assert marked(laptop) == "d/c"


def test_a_folder_that_was_renamed_back_counts_as_moved(pool):
    laptop, nas = pool.nodes
    laptop.put("a/f", content("f"))
    mark(laptop, "a")
    pool.meet()
    nas.move("a", "b")
    nas.move("b", "a")
    pool.meet()
    assert read_bookmark(laptop.table, "owner") == Bookmark({"label": "a"}, move_count=1)


def test_a_laptops_own_folder_does_not_follow_another_of_its_name(pool):
    laptop, nas = pool.nodes
    laptop.put("New folder/mine", content("mine"))
    mark(laptop, "New folder")
    nas.put("New folder/theirs", content("theirs"))
    nas.move("New folder", "Taxes")
    pool.meet()
    assert read_bookmark(laptop.table, "owner") == Bookmark({"label": "New folder"})


@pytest.mark.parametrize("mover", [0, 1])
@pytest.mark.parametrize("new", [".Trash-1000/files/a", "scratch/a"])
def test_a_bookmark_does_not_follow_to_where_files_are_less_safe(pool, mover, new):
    laptop = pool.nodes[0]
    laptop.put("a/f", content("f"))
    laptop.put("scratch/g", content("g"))
    laptop.write("scratch", {"copies": 1})
    mark(laptop, "a")
    pool.meet()
    pool.nodes[mover].move("a", new)
    pool.meet()
    assert marked(laptop) == "a"


def test_a_bookmark_does_not_follow_to_a_path_that_is_too_long(pool):
    laptop = pool.nodes[0]
    deep = "a" + "/bbbbbbbbb" * 10 + ("/" + "c" * 199) * 19
    laptop.put("a/f", content("f"))
    mark(laptop, deep)
    laptop.move("a", "d" * 250)
    assert marked(laptop) == deep


def test_a_move_that_is_rolled_back_leaves_the_bookmark(pool):
    def refuse(batch):
        batch.move("a", "b")
        raise RefusedError("no")

    laptop = pool.nodes[0]
    laptop.put("a/f", content("f"))
    mark(laptop, "a")
    with pytest.raises(RefusedError):
        laptop.change(refuse)
    assert marked(laptop) == "a"
