"""Decides which names SMB clients take for the same, and finds them in a sorted index without reading all of it.

Names are the same if they differ only in case or in Unicode normalisation. As on Windows, a letter has at most one other
case, so `Maße` and `Masse` are different names.
"""

from __future__ import annotations

import unicodedata
from bisect import bisect_right
from collections.abc import Callable, Iterator
from functools import cache
from typing import Final

_VARIANTS_END: Final = 0x30000
"""No later character has a case, a decomposition or a combining class."""
_LETTERS_MAX: Final = 3
"""The most base letters that one character stands for, as a Korean syllable does."""


def fold(name: str) -> str:
    """Return the form that all spellings of a name have in common."""
    return name.upper() if name.isascii() else "".join(map(_upper, unicodedata.normalize("NFD", name)))


def find_spellings(name: str, seek: Callable[[str], str | None]) -> Iterator[str]:
    """Yield the spellings of a name that an index has. `seek` returns the first key that is not less than its argument.

    A key may be a path, of which the first name counts. A spelling may then be yielded twice. After each key, the search
    skips all that begin with the same wrong letters, so the number of steps hardly depends on the size of the index.
    """
    folded, letters = fold(name), _letters(name)
    start: str | None = ""
    while start is not None and (key := seek(start)) is not None:
        if fold(found := key.partition("/")[0]) == folded:
            yield found
        start = _next_candidate(key, letters)


def _next_candidate(key: str, letters: str) -> str | None:
    """Return the least text after `key` with which a name of these base letters can begin, or None."""
    remainders = [letters]  # the letters that are still wanted after each character of the key, as far as it fits
    for character in key:
        if not remainders[-1].startswith(taken := _letters(character)):
            break
        remainders.append(remainders[-1][len(taken) :])
    for position, wanted in reversed(list(enumerate(remainders))):
        choices = [wanted[:1] or "/", *(_variants().get(wanted[:length], "") for length in range(_LETTERS_MAX + 1))]
        passed = key[position : position + 1]
        if later := [each[index] for each in choices if (index := bisect_right(each, passed)) < len(each)]:
            return key[:position] + min(later)
    return None


def _upper(character: str) -> str:
    upper = character.upper()
    is_pair = upper.lower() == character or character == "\N{GREEK SMALL LETTER FINAL SIGMA}"
    return upper if is_pair and len(upper) == 1 else character


def _letters(text: str) -> str:
    """Fold a text and drop its combining marks, which normalisation may reorder."""
    return "".join(each for each in fold(text) if not unicodedata.combining(each))


@cache
def _variants() -> dict[str, str]:
    """Return the other characters that stand for each run of base letters, sorted. Combining marks stand for ""."""
    found: dict[str, str] = {}
    for each in map(chr, range(_VARIANTS_END)):
        if each.upper() != each or unicodedata.combining(each) or not unicodedata.is_normalized("NFD", each):
            letters = _letters(each)
            found[letters] = found.get(letters, "") + each
    return found
