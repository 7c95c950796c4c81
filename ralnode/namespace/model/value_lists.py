"""Builds the lists of values for SQL's `IN`, so that lists of many lengths share a few SQL texts.

A connection keeps a prepared statement for each text, and a statement with a long list is large.
"""

from __future__ import annotations

from collections.abc import Collection


def value_list(values: Collection[object]) -> tuple[str, list[object]]:
    """Return the text of a list, such as `(?,?)`, and its parameters.

    The parameters are filled up with NULL until their number is a power of two. NULL matches no row in `IN`. Never
    use the list with `NOT IN`, which would then match no row at all.
    """
    count = 1 << (len(values) - 1).bit_length()
    marks = ",".join("?" * count)
    return f"({marks})", [*values, *[None] * (count - len(values))]
