"""The tags and CORS rules of a bucket outlast what `ralnode add` does there."""

from contextlib import closing

import pytest
from names.name_tables import Tables, content

from ralnode.api import Facts
from ralnode.namespace.model.attributes import with_folder_mode
from ralnode.namespace.model.folders import given_facts, is_marked
from ralnode.namespace.model.rows import Content, Kind, decode_facts
from ralnode.namespace.write.add_rules import AddTarget, NewFile, add

EMPTY = Content(Kind.FOLDER), with_folder_mode(b"", 0o700)


@pytest.mark.parametrize("files", [[NewFile("", *EMPTY)], [NewFile("d", *EMPTY), NewFile("k", content("k"))]])
def test_an_add_keeps_the_metadata_of_marked_folders(files):
    facts = Facts(1000, meta={"colour": "blue"})
    with closing(Tables(2)) as pool:
        (node,) = pool.nodes
        node.change(lambda batch: [batch.mark_folder(path, is_marked=True, facts=facts) for path in ("b", "b/d")])
        node.change(lambda batch: add(batch, files, AddTarget("b", replaces=True)))
        for row in map(node.table.shown_at, ("b", "b/d")):
            assert is_marked(row)
            assert given_facts(decode_facts(row.facts)) == facts
