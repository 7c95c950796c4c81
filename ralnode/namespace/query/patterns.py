"""Matches file names against a user's search text, ignoring case and accents. The searches in paged_walk.py use it."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from fnmatch import translate
from functools import partial
from unicodedata import normalize

from ralnode.util.accents import strip_accents


class Pattern:
    """A name matches if it contains all the words, or if the text is a shell pattern for the whole name.

    Both count at once, since `[draft]` and `why?` are also parts of names. With `keeps_accents`, only the Unicode
    form of an accent is ignored.
    """

    def __init__(self, text: str, *, keeps_accents: bool = False) -> None:
        self._plain: Callable[[str], str] = partial(normalize, "NFC") if keeps_accents else strip_accents
        plain = self._plain(text)
        folded = plain.casefold()
        self._words = folded.split()
        has_wildcard = bool(re.search(r"[*?[]", text))
        self._shell = re.compile(translate(folded)) if has_wildcard else None
        self._by_letter = re.compile(translate(plain), re.IGNORECASE) if has_wildcard else None
        """The shell pattern for names that are not case-folded. Folding turns `ß` into two letters, which one `?` must
        still match.
        """
        self._parts = re.sub(r"[*?]|\[.*\]|\[", " ", folded, flags=re.DOTALL).split()
        """The literal fragments that every match must contain."""

    @property
    def ascii_fragment(self) -> str:
        """The longest lower-case ASCII text that every match contains once it is case-folded. It may be empty."""
        runs: list[str] = re.findall(r"[!-~]+", " ".join(self._parts))
        return max(runs, key=len, default="")

    def matches(self, name: str) -> bool:
        plain = self._plain(name)
        folded = plain.casefold()
        if all(map(folded.__contains__, self._words)):
            return True
        if self._shell is None or self._by_letter is None:
            return False
        return bool(self._shell.match(folded) or self._by_letter.match(plain))

    def among(self, names: Sequence[str]) -> list[str]:
        """Return the names that match. Most lists have no match, which one scan of their joined text shows."""
        if not self._words:
            return list(names)
        if not all(map(self._plain("/".join(names)).casefold().__contains__, self._parts)):
            return []
        return list(filter(self.matches, names))
