"""The border: what a peer sends or answers may cost that peer its message, its request or its connection, never this node.

It stands where peers' data are read and acted on, and only there: elsewhere a mistake of ours ends the node, as it should.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from ralnode.api import PeerError, RalnodeError

REFUSED: Final = "refused"
"""It was malformed, or broke off."""
UNFORESEEN: Final = "unforeseen"
"""Something of ours failed over it. The peer is refused all the same; the check asks for none of these."""


class PeerFaultBoundary:
    """One for a whole node. `counts` goes to /metrics."""

    def __init__(self) -> None:
        self.counts: Counter[str] = Counter({REFUSED: 0, UNFORESEEN: 0})

    @contextmanager
    def around(self) -> Iterator[None]:
        """Lets errors of ours and of the system pass, which callers know; everything else becomes a PeerError."""
        try:
            yield
        except PeerError:
            self.counts[REFUSED] += 1
            raise
        except (RalnodeError, OSError):
            raise
        except Exception as error:
            self.counts[UNFORESEEN] += 1
            raise PeerError(f"a peer's message hit a bug in ralnode, please report it: {_explain(error)}") from error


def _explain(error: Exception) -> str:
    """Enough to find the place without a traceback."""
    trace = error.__traceback__
    while trace is not None and trace.tb_next is not None:
        trace = trace.tb_next
    place = f"{trace.tb_frame.f_code.co_filename.rpartition('/')[2]}:{trace.tb_lineno}" if trace else "?"
    return f"{type(error).__name__} in {place}: {str(error)[:200]}"
