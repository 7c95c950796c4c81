"""`decode` parses untrusted CBOR for the packets, records and table rows of gossip.

It refuses indefinite lengths, map keys that could be made to collide, and all tags. Tags would become dates, shared
references or regular expressions (3 s of work for 360 kB). Callers must bound the size of the input.
"""

from __future__ import annotations

from collections import defaultdict
from typing import Any, Final, NoReturn

import cbor2


def decode(data: bytes, depth_max: int) -> Any:
    """Decode one CBOR value nested at most `depth_max` deep. Raise ValueError if it is malformed or uses a refused
    feature.
    """
    try:
        return cbor2.loads(
            data,
            max_depth=depth_max,
            allow_indefinite=False,
            strict_hashable_types=True,
            semantic_decoders=_REFUSED,
            tag_hook=_refuse,
        )
    except cbor2.CBORError as error:
        raise ValueError(f"not CBOR as it is used here: {error}") from error


def _refuse(*_: object) -> NoReturn:
    raise ValueError("a tag")


_REFUSED: Final = defaultdict[int, Any](lambda: _refuse)
