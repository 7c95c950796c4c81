"""Puts numbers and lists into words, for the messages of the node, the command line and the page."""

from collections.abc import Sequence


def counted(number: int, one: str, many: str = "") -> str:
    """Format a number with its noun, such as `1 file` or `1,204 files`. Give `many` if the plural is irregular."""
    if number == 1:
        return f"1 {one}"
    plural = many or f"{one}s"
    return f"{number:,} {plural}"


def join_words(words: Sequence[str], last_separator: str = " and ") -> str:
    """Join words for a sentence, such as `attic, cellar and loft`. An empty list gives an empty text."""
    if len(words) < 2:
        return "".join(words)
    return ", ".join(words[:-1]) + last_separator + words[-1]
