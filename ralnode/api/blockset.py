"""Re-exports `BlockSet` and `Range`, the sets of block numbers that planner plugins of the first release import from
here.

New planners use the arrays of `View.blocks` instead.
"""

from ralnode.compat.api.blockset import BlockSet, Range

__all__ = ["BlockSet", "Range"]
