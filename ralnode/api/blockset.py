"""Kept for planners of release 5bd0c8b. New ones use the arrays of `View.blocks`."""

from ralnode.compat.api.blockset import BlockSet, Range

__all__ = ["BlockSet", "Range"]
