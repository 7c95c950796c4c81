"""The entries that somebody has ticked in a listing, as a form or a URL names them.

A checkbox sends a short hash of its entry's name, since a page of long names would not fit into a URL. Owners and the
visitors of links select in the same way.
"""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from itertools import accumulate

from ralnode.api import RefusedError, UsageError
from ralnode.api.ordering import SortedListing
from ralnode.api.tree_answers import ListingLine


class StaleSelectionError(RefusedError):
    """The folder has changed since the selection was made. The message names no file."""


@dataclass(frozen=True, slots=True)
class Selection:
    """Some entries of a listing, or all of them on all its pages."""

    tokens: frozenset[str]
    """The hashes of the selected names."""
    all_count: str = ""
    """If everything is selected, the number of entries that the user saw."""

    @staticmethod
    def of(values: Callable[[str], Sequence[str]]) -> Selection:
        """Read the fields `pick` (hashes, joined by dots), `item` (a name) and `all`. Raises UsageError without any."""
        tokens = {token for each in values("pick") for token in each.split(".") if token}
        found = Selection(frozenset(tokens.union(map(name_hash, values("item")))), "".join(values("all")[:1]))
        if not (found.tokens or found.all_count):
            raise UsageError("tick some files first. Nothing was changed")
        return found

    @property
    def fields(self) -> dict[str, str]:
        """The fields that repeat this selection in a form or URL."""
        return {"all": self.all_count} if self.all_count else {"pick": ".".join(sorted(self.tokens))}

    async def among(self, listing: SortedListing) -> Iterator[ListingLine]:
        """Return the selected entries of a listing by name, without search results inside a selected folder.

        Raises StaleSelectionError if an entry has gone, or if "all" now means another number of entries.
        """
        positions: Sequence[int]
        if self.all_count:
            positions, is_current = range(len(listing)), self.all_count == str(len(listing))
        else:
            positions = [position async for position, name in listing.names() if name_hash(name) in self.tokens]
            is_current = len(positions) == len(self.tokens)
        if not is_current:
            raise StaleSelectionError("This folder is no longer as you saw it. Go back, reload and select again.")
        return _outermost(listing[position] for position in positions)


def name_hash(name: str) -> str:
    """Return the value of a name's checkbox: a hash of 72 bits, in 12 characters."""
    digest = hashlib.blake2s(name.encode("utf-8", "surrogatepass"), digest_size=9).digest()
    return base64.urlsafe_b64encode(digest).decode()


def _outermost(lines: Iterator[ListingLine]) -> Iterator[ListingLine]:
    """Leave out entries that lie in an earlier one. In the order by name, a folder comes before all that it holds."""
    folders: set[str] = set()
    for line in lines:
        if folders.isdisjoint(accumulate(line.path.split("/")[:-1], "{}/{}".format)):
            if line.kind == "directory":
                folders.add(line.path)
            yield line
