"""Defines `value_class`, the decorator of ralnode's immutable data. It is not a promised interface.

`dataclass` compiles six methods for each frozen class. A node has hundreds of such classes, and compiling took a quarter
of its start. Three of those methods need no code of their own.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, fields
from operator import attrgetter
from reprlib import recursive_repr
from typing import Any, TypeVar, dataclass_transform

T = TypeVar("T")


@dataclass_transform(frozen_default=True, field_specifiers=(field,))
def value_class(cls: type[T]) -> type[T]:
    """Make a class that behaves like one with `@dataclass(frozen=True, slots=True)`, but is quicker to define."""
    made: Any = dataclass(frozen=True, slots=True, eq=False, repr=False)(cls)
    compared = _getter([each.name for each in fields(made) if each.compare])
    hashed = _getter([each.name for each in fields(made) if (each.compare if each.hash is None else each.hash)])

    def equals(self: object, other: object) -> Any:
        if other.__class__ is not self.__class__:
            return NotImplemented
        return compared(self) == compared(other)

    def hash_of(self: object) -> int:
        return hash(hashed(self))

    for name, method in (("__eq__", equals), ("__hash__", hash_of), ("__repr__", _describe)):
        if vars(cls).get(name) is None:  # a class keeps the methods that it defines itself
            setattr(made, name, method)
    return made  # type: ignore[no-any-return]


def _getter(names: Sequence[str]) -> Callable[[object], tuple[object, ...]]:
    """Return a function that gives these attributes of an object as a tuple."""
    if len(names) > 1:
        return attrgetter(*names)
    if names:
        get_one = attrgetter(names[0])
        return lambda value: (get_one(value),)
    return lambda _: ()


@recursive_repr()
def _describe(self: Any) -> str:
    shown = [f"{each.name}={getattr(self, each.name)!r}" for each in fields(self) if each.repr]
    return f"{self.__class__.__qualname__}({', '.join(shown)})"
