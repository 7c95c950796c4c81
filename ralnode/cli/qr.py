"""Draw the QR code of `ralnode invite --qr` in a terminal."""

from __future__ import annotations

from itertools import zip_longest
from typing import Final

from ralnode.api import RefusedError, qr

_MARGIN: Final = [False] * 2
_BLACK_ON_WHITE: Final = "\x1b[38;5;16;48;5;231m{}\x1b[0m"


def draw_qr(text: str) -> str:
    """Draw two rows of the code in each line of half blocks. Raises RefusedError when the text does not fit."""
    if len(text.encode()) > qr.BYTES_MAX:
        raise RefusedError("this join code is too long for a QR code; copy the text that `ralnode invite` prints")
    code = [_MARGIN + row + _MARGIN for row in qr.matrix(text.encode())]
    blank = [False] * len(code[0])
    rows = [blank, blank, *code, blank, blank]
    return "\n".join(
        _BLACK_ON_WHITE.format("".join(" ▀▄█"[top + 2 * bottom] for top, bottom in zip(upper, lower, strict=True)))
        for upper, lower in zip_longest(rows[::2], rows[1::2], fillvalue=blank)
    )
