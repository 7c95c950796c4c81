"""The optional extension of the tree that tells the bundled gateways and the page which contents cannot be read.

A program that gets a successful HEAD or a checksum may delete its own copy of the file. So neither is given for a file
that is known to be damaged.
"""

from __future__ import annotations

from collections.abc import Container
from typing import Protocol

from ralnode.api import Root
from ralnode.util.optional import offers


class KnownDamage(Protocol):
    """A node's knowledge of unreadable contents."""

    def roots(self) -> Container[Root]:
        """Return the contents that were last found to be unreadable. The result is valid until the next `await`."""
        ...

    async def check_readable(self, root: Root) -> None:
        """Raise UnavailableError if a content is among `roots`, and the peers still lack it. Other contents cost no IO."""
        ...


class HasKnownDamage(Protocol):
    """A tree that offers `KnownDamage`."""

    @property
    def known_damage(self) -> KnownDamage: ...


class _NoKnownDamage:
    def roots(self) -> Container[Root]:
        return ()

    async def check_readable(self, root: Root) -> None:
        """Accept every content, since this tree does not look for damage."""


def known_damage_of(tree: object) -> KnownDamage:
    """Return what a tree knows of damage. A tree without this extension knows of none."""
    return tree.known_damage if offers(tree, HasKnownDamage) else _NoKnownDamage()
