"""Keys for programs: known to all machines, and their secrets to nobody who lacks the cluster's."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from functools import partial

import pytest

from ralnode.api import NotFoundError, ProgramKey, RefusedError
from ralnode.engine.events import GivenKey
from ralnode.namespace.model.access_keys import KEYS_MAX, add_key, keys_in, remove_key
from ralnode.namespace.model.rows import Content, Kind
from ralnode.namespace.model.table import MEMORY
from ralnode.namespace.store import NamespaceStore
from ralnode.namespace.write.batch import WriteBatch

NOW = 1_760_000_000_000
RESTIC = GivenKey("write", "backups", "salt")


@pytest.fixture
def node() -> Iterator[Callable[[str], NamespaceStore]]:
    with ExitStack() as stack:
        yield lambda letter: stack.enter_context(
            closing(NamespaceStore(MEMORY, letter.encode() * 32, letter, bytes(4)))
        )


def meet(one: NamespaceStore, other: NamespaceStore) -> None:
    for here, there in ((one, other), (other, one)):
        here.merge(there.delta_for(here.version_vector()), NOW)


def test_a_key_is_known_everywhere_until_somebody_removes_it(node: Callable[[str], NamespaceStore]) -> None:
    attic, garage = node("a"), node("g")
    _, changed = attic.change(lambda batch: add_key(batch, "restic", RESTIC), NOW)
    assert changed.keys == {"restic": RESTIC}
    assert attic.change(lambda batch: batch.put("notes", Content(Kind.FOLDER)), NOW)[1].keys is None
    meet(attic, garage)
    assert garage.everything().keys == {"restic": RESTIC}
    assert garage.everything().entries.keys() == {"notes"}
    garage.change(lambda batch: remove_key(batch, "restic"), NOW)
    meet(garage, attic)
    assert keys_in(attic.table) == {}


@pytest.mark.slow
@pytest.mark.release(reason="it searches more inputs and orders of events than CI's samples")
def test_keys_are_bounded_and_have_names_of_their_own(node: Callable[[str], NamespaceStore]) -> None:
    attic = node("a")

    def many(batch: WriteBatch) -> None:
        for number in range(KEYS_MAX):
            add_key(batch, f"key{number}", RESTIC)

    attic.change(many, NOW)
    for name in ("key1", "one-more"):
        with pytest.raises(RefusedError):
            attic.change(partial(add_key, name=name, key=RESTIC), NOW)
    with pytest.raises(NotFoundError):
        attic.change(lambda batch: remove_key(batch, "nobody"), NOW)


def test_a_key_for_one_folder_reads_and_changes_nothing_else() -> None:
    key = ProgramKey("restic", "secret", "write", "backups/home")
    assert [key.allows(path) for path in ("backups/home", "backups/home/a", "backups/homes", "backups", "")] == [
        True,
        True,
        False,
        False,
        False,
    ]
    assert [key.sees(path) for path in ("", "backups", "backups/home", "backup", "photos")] == [
        True,
        True,
        True,
        False,
        False,
    ]
    assert key.allows("backups/home/a", writes=True)
    assert not key.allows("backups/home", writes=True)
    assert not ProgramKey("tv", "secret", "read").allows("films/a", writes=True)
    assert ProgramKey("tv", "secret", "read").allows("films/a")
