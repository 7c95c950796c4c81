"""Removes the accents from names, so that searching and sorting ignore them in the same way."""

from __future__ import annotations

import re
from typing import Final
from unicodedata import normalize

_COMBINING: Final = re.compile("[\u0300-\u036f]")
_STROKED: Final = dict(zip("øØłŁđĐ\u0131", "oOlLdDi", strict=True))
"""Unicode does not decompose the letters with a stroke, nor the Turkish i without a dot."""


def strip_accents(text: str) -> str:
    """Return the text without accents, in NFC. Capitals stay."""
    if text.isascii():
        return text
    plain = _COMBINING.sub("", normalize("NFD", text))
    for stroked, letter in _STROKED.items():  # this is faster than `translate`
        plain = plain.replace(stroked, letter)
    return normalize("NFC", plain)
