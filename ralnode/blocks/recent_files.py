"""`RecentFiles`: the small files that were read last. Asking the store, or another node, costs more than sending one. A CID always means
the same bytes, so nothing here is ever out of date."""

from __future__ import annotations

from collections import OrderedDict
from typing import Final

from ralnode.api import Root
from ralnode.api.limits import KIB, MIB

FILE_BYTES_MAX: Final = 128 * KIB
HELD_BYTES_MAX: Final = 8 * MIB
_OVERHEAD_BYTES: Final = 256


class RecentFiles:
    def __init__(self) -> None:
        self._contents: OrderedDict[Root, bytes] = OrderedDict()
        self._held_bytes = 0

    def get(self, root: Root) -> bytes | None:
        if root in self._contents:
            self._contents.move_to_end(root)
        return self._contents.get(root)

    def put(self, root: Root, verified: bytes) -> None:
        if len(verified) <= FILE_BYTES_MAX and root not in self._contents:
            self._contents[root] = verified
            self._held_bytes += len(verified) + _OVERHEAD_BYTES
            while self._held_bytes > HELD_BYTES_MAX:
                self._held_bytes -= len(self._contents.popitem(last=False)[1]) + _OVERHEAD_BYTES
