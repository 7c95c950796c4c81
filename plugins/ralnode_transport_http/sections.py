"""`Sections` parses a CARv1 stream into blocks, for carstream.py. It reads exactly one section at a time into a reused
buffer, so that the data is not joined, cut or moved on the way.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from ralnode.api import Block
from ralnode.api.limits import BLOCK_BYTES_MAX
from ralnode.dag import car, varint
from ralnode.dag import cid as cids
from ralnode.dag.errors import DagError
from ralnode_transport_http.bounds import CAR_HEADER_BYTES_MAX

_SECTION_BYTES_MIN: Final = 4
"""The size of the shortest section, which holds only an empty identity CID."""
_PREFIX_BYTES: Final = 1 + _SECTION_BYTES_MIN
"""The bytes that can be read before a section's length is known. Every section, with its length prefix, has at least
this many.
"""

ReadInto = Callable[[memoryview], int]
"""A function that fills a buffer and returns the count, which is smaller only at the end of the body."""


class Sections:
    """A CAR reader. Call `read_header`, then `next_block` until it returns None. Both raise DagError for malformed
    data, and pass on the errors of `read_into`.
    """

    def __init__(self, read_into: ReadInto) -> None:
        self._read_into = read_into
        self._view = memoryview(bytearray(_PREFIX_BYTES))

    def read_header(self) -> tuple[bytes, ...]:
        """Read the header, and return its roots."""
        body = self._next(CAR_HEADER_BYTES_MAX)
        if body is None:
            raise DagError("there is nothing")
        return car.decode_header(bytes(body))

    def next_block(self) -> Block | None:
        """Return the next block, unverified, or None at the end. Identity blocks are skipped, since their data is
        inside their CIDs.
        """
        while (body := self._next(car.SECTION_BYTES_MAX)) is not None:
            cid, data_at = cids.read(body, 0)
            if len(body) - data_at > BLOCK_BYTES_MAX:
                raise DagError("too large a block")
            key = cids.to_key(cid)
            if cids.identity_data(key) is None:
                return Block(key, bytes(body[data_at:]))
        return None

    def _next(self, bytes_max: int) -> memoryview | None:
        """Return the next section without its length prefix, or None at the end. The view is valid until the
        next call.
        """
        got_bytes = self._read_into(self._view[:_PREFIX_BYTES])
        if not got_bytes:
            return None
        if got_bytes < _PREFIX_BYTES:
            raise DagError("it is cut off")
        length, start = varint.decode_shortest(self._view[:_PREFIX_BYTES], 0)
        if not _SECTION_BYTES_MIN <= length <= bytes_max:
            raise DagError(f"a section of {length} bytes: must be {_SECTION_BYTES_MIN} to {bytes_max}")
        if start + length > len(self._view):  # on demand: clearing 2 MiB takes longer than a small answer
            self._view, prefix = memoryview(bytearray(max(start + length, _grown(len(self._view))))), self._view
            self._view[:_PREFIX_BYTES] = prefix[:_PREFIX_BYTES]
        rest = self._view[_PREFIX_BYTES : start + length]
        if len(rest) and self._read_into(rest) < len(rest):
            raise DagError("it is cut off")
        return self._view[start : start + length]


def _grown(size_bytes: int) -> int:
    return min(2 * size_bytes, _PREFIX_BYTES + car.SECTION_BYTES_MAX)
