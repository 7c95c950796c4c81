"""New files that are written together get what they would get one by one, or none of them is written."""

from contextlib import closing

import pytest
from name_tables import Tables, content

from ralnode.api.policy import QuotaError
from ralnode.namespace.integrity.verification import check_all
from ralnode.namespace.write.add_rules import NewFile, put_all_if_unused


@pytest.fixture
def node():
    with closing(Tables(2)) as tables:
        tables.nodes[0].put("top/folder/old", content("old"))
        yield tables.nodes[0]


def new_files(count, *further_paths):
    paths = [*(f"top/new/{number}" for number in range(count)), *further_paths]
    return [NewFile(path, content(number), b"") for number, path in enumerate(paths)]


def put_together(node, files):
    return node.change(lambda batch: put_all_if_unused(batch, files))


@pytest.mark.parametrize("count", [1, 50, 123])
def test_each_dot_names_the_row_of_its_file(node, count):
    files = new_files(count, "other/file")
    rows = [node.table.by_id(dot) for dot in put_together(node, files)]
    assert [(row.path, row.content) for row in rows] == [(file.path, file.content) for file in files]
    check_all(node.table.db)


@pytest.mark.parametrize(
    "path",
    [
        "top/folder/old",
        "top/folder",
        "top/folder/old/x",
        "top/new/1",
        "top/new",
        "top/new/1/x",
        "top/..",
        "a/" * 900 + "x",
    ],
    ids=lambda path: path[:20],
)
def test_one_obstacle_keeps_all_files_out(node, path):
    before = node.rows()
    assert put_together(node, new_files(60, path)) is None
    assert node.rows() == before


def test_files_that_each_fit_a_quota_do_not_exceed_it_together(node):
    node.set_policy("top", {"quota_bytes": 50_000})
    node.put("top/counted", content("counted"))
    too_many = new_files(600)
    assert put_together(node, too_many) is None
    with pytest.raises(QuotaError):
        node.put_all_new([(file.path, file.content, file.facts) for file in too_many])
    node.put("top/counted again", content("counted again"))
    assert len(put_together(node, new_files(60))) == 60
