"""A folder that was added by its CID and then expanded keeps its versions, and can be deleted for good."""

from collections.abc import Iterator
from functools import partial

import pytest

from ralnode.api import NotFoundError, RefusedError
from ralnode.dag import cid as cids
from ralnode.engine.events import NamesChanged
from ralnode.files.tree.expander import _open
from ralnode.namespace.model.rows import Content, Kind
from ralnode.namespace.model.table import MEMORY
from ralnode.namespace.store import NamespaceStore
from ralnode.namespace.write.add_rules import NewFile

NOW_MS = 1_800_000_000_000
ROOT = cids.make(cids.DAG_PB, b"folder")
FILES = [NewFile(name, Content(Kind.FILE, cids.make(cids.RAW, name.encode()), 1, 1, 1, 1)) for name in ("a", "in/b")]


@pytest.fixture
def names() -> Iterator[NamespaceStore]:
    names = NamespaceStore(MEMORY, bytes(32), "attic", b"1234")
    names.change(lambda batch: batch.put("came", Content(Kind.DAG, ROOT, 2, 2, 2, 2, 1, 90)), NOW_MS)
    yield names
    names.close()


def open_it(names: NamespaceStore, root: bytes = ROOT) -> NamesChanged:
    return names.change(partial(_open, folder="came", root=root, files=FILES), NOW_MS + 60_000)[1]


def there(names: NamespaceStore) -> list[str]:
    return sorted(path for path, _ in names.txn.everything())


def test_its_files_are_rows_and_the_folder_as_it_came_is_kept(names) -> None:
    assert not open_it(names).gone
    assert there(names) == ["came/a", "came/in/b"]
    (before,) = names.txn.at("came", NOW_MS + 1000)
    assert before.content.root == ROOT
    assert [line.what for line in names.txn.history("came", 10)] == ["added"] * 3, "nothing was deleted"


def test_what_somebody_else_has_changed_meanwhile_is_left_alone(names) -> None:
    open_it(names, cids.make(cids.DAG_PB, b"other"))
    assert there(names) == ["came"]


def test_what_is_deleted_for_good_is_not_in_the_old_folder_either(names) -> None:
    open_it(names)
    _, changed = names.change(lambda batch: batch.erase("came/a"), NOW_MS + 120_000)
    assert set(changed.gone) == {ROOT, FILES[0].content.root} == set(changed.erased)
    assert there(names) == ["came", "came/in/b"]


def test_the_folder_as_it_came_can_be_brought_back(names) -> None:
    before = names.txn.at("came", NOW_MS)
    open_it(names)
    names.change(lambda batch: batch.bring_back([(row.path, row) for row in before]), NOW_MS + 120_000)
    assert there(names) == ["came"]


def test_a_file_cannot_be_put_below_it_before(names) -> None:
    with pytest.raises(RefusedError, match="came is no folder that files can be put into"):
        names.change(lambda batch: batch.put("came/new", FILES[0].content), NOW_MS)
    with pytest.raises(NotFoundError):
        names.change(lambda batch: batch.delete("came/a"), NOW_MS)
