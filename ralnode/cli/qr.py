"""Draws a QR code with text characters, for `ralnode invite --qr`. `ralnode.api.qr` computes the code's matrix."""

from __future__ import annotations

from itertools import zip_longest
from typing import Final

from ralnode.api import RefusedError, qr

_MARGIN: Final = [False] * 2
_BLACK_ON_WHITE: Final = "\x1b[38;5;16;48;5;231m{}\x1b[0m"


def draw_qr(text: str) -> str:
    """Return the QR code of `text` as lines of half blocks, two rows of the code in each. Raise RefusedError if the
    text is too long.
    """
    if len(text.encode()) > qr.BYTES_MAX:
        raise RefusedError("this join code is too long for a QR code; copy the text that `ralnode invite` prints")
    code = [_MARGIN + row + _MARGIN for row in qr.matrix(text.encode())]
    blank = [False] * len(code[0])
    rows = [blank, blank, *code, blank, blank]
    return "\n".join(
        _BLACK_ON_WHITE.format("".join(" ▀▄█"[top + 2 * bottom] for top, bottom in zip(upper, lower, strict=True)))
        for upper, lower in zip_longest(rows[::2], rows[1::2], fillvalue=blank)
    )
