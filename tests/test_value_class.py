"""`value_class` behaves like the standard decorator that it replaces."""

import itertools
from dataclasses import FrozenInstanceError, dataclass, field, replace

import pytest

from ralnode._value_class import value_class

STANDARD = dataclass(frozen=True, slots=True)


def examples(decorator):
    """Return objects of classes with no, one and several fields, with field options, and with methods of their own."""

    @decorator
    class Empty:
        pass

    @decorator
    class One:
        number: int

    @decorator
    class Key(One):
        secret: str = field(repr=False)
        note: str = field(compare=False)
        tags: list = field(hash=False, default_factory=list)

    @decorator
    class Own:
        number: int

        def __eq__(self, other):
            return self is other

        def __hash__(self):
            return 7

        def __repr__(self):
            return "own"

    key = Key(1, "secret", "note")
    changed = [replace(key, number=2), replace(key, secret=""), replace(key, note=""), replace(key, tags=[1])]
    return [Empty(), Empty(), One(1), One(1), One(2), key, *changed, Own(1), Own(1), (1,)]


@pytest.mark.parametrize("function", [repr, hash])
def test_it_shows_and_hashes_objects_as_a_dataclass_does(function):
    assert list(map(function, examples(value_class))) == list(map(function, examples(STANDARD)))


def test_it_compares_objects_as_a_dataclass_does():
    def comparisons(decorator):
        return [(one == other, one != other) for one, other in itertools.product(examples(decorator), repeat=2)]

    assert comparisons(value_class) == comparisons(STANDARD)


def test_an_object_cannot_be_changed():
    with pytest.raises(FrozenInstanceError):
        examples(value_class)[2].number = 3
