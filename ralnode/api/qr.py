"""A text as a QR code (ISO/IEC 18004:2015), up to 180 bytes, of which 15 % may be unreadable. Pure.

Always with mask 0: the norm has one chosen that looks even, and readers take any.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import chain, groupby, zip_longest
from typing import Final

BYTES_MAX: Final = 180
_BLOCKS: Final = (  # of version 1, 2, …, level M: bytes of parity a block, and of data in each (table 9)
    (10, (16,)), (16, (28,)), (26, (44,)), (18, (32,) * 2), (24, (43,) * 2), (16, (27,) * 4), (18, (31,) * 4),
    (22, (38, 38, 39, 39)), (22, (36, 36, 36, 37, 37)),
)  # fmt: skip
_CENTRES: Final[Sequence[Sequence[int]]] = (
    (),
    (6, 18),
    (6, 22),
    (6, 26),
    (6, 30),
    (6, 34),
    (6, 22, 38),
    (6, 24, 42),
    (6, 26, 46),
)
"""Of the small squares, in rows and columns (annex E)."""
_FORMAT: Final = 0x5412
"""Level M and mask 0 with their check bits (7.9)."""
_POLYNOMIAL, _VERSION_POLYNOMIAL = 0x11D, 0x1F25

_Grid = list[list[bool | None]]


def path(text: str) -> tuple[int, str]:
    """(modules a side, the dark ones as an SVG path); without the white margin of 4 modules that readers need. Empty if it is too long."""
    data = text.encode()
    if len(data) > BYTES_MAX:
        return 0, ""
    rows = matrix(data)
    found = []
    for y, row in enumerate(rows):
        x = 0
        for is_dark, run in groupby(row):
            count = len(list(run))
            found.append(f"M{x} {y}h{count}v1h-{count}z" if is_dark else "")
            x += count
    return len(rows), "".join(found)


def matrix(data: bytes) -> list[list[bool]]:
    """True is dark."""
    version = next(number for number, (_, sizes) in enumerate(_BLOCKS, 1) if sum(sizes) >= len(data) + 2)
    grid = _frame(version)
    bits = (bool(byte >> shift & 1) for byte in _codewords(data, version) for shift in range(7, -1, -1))
    for x, y in _way(len(grid)):
        if grid[y][x] is None:
            grid[y][x] = next(bits, False) ^ ((x + y) % 2 == 0)
    return [[bool(each) for each in row] for row in grid]


def _codewords(data: bytes, version: int) -> Iterator[int]:
    """Bytes of all blocks in turn, then their parity."""
    parity_count, sizes = _BLOCKS[version - 1]
    room = sum(sizes)
    whole = int.from_bytes(bytes([4, len(data)]) + data, "big") << 4  # 4 bits say that bytes follow, 8 how many
    filled = whole.to_bytes(len(data) + 3, "big")[1:] + b"\xec\x11" * room
    blocks, at = [], 0
    for size in sizes:
        blocks.append(filled[at : at + size])
        at += size
    parities = [_parity(block, parity_count) for block in blocks]
    columns = chain(zip_longest(*blocks), zip_longest(*parities))
    return (byte for column in columns for byte in column if byte is not None)


def _parity(data: bytes, count: int) -> Sequence[int]:
    """Reed-Solomon over GF(256)."""
    generator, root = [1], 1
    for _ in range(count):
        generator = [a ^ _times(b, root) for a, b in zip([*generator, 0], [0, *generator], strict=True)]
        root = _times(root, 2)
    rest = [0] * count
    for byte in data:
        factor = byte ^ rest[0]
        rest = [a ^ _times(b, factor) for a, b in zip([*rest[1:], 0], generator[1:], strict=True)]
    return rest


def _times(a: int, b: int) -> int:
    product = 0
    while b:
        product ^= a * (b & 1)
        a = a << 1 ^ (_POLYNOMIAL if a & 0x80 else 0)
        b >>= 1
    return product


def _frame(version: int) -> _Grid:
    """All that is not data; None is free."""
    size = 17 + 4 * version
    grid: _Grid = [[None] * size for _ in range(size)]
    for at in range(size):
        grid[6][at] = grid[at][6] = at % 2 == 0
    corners = ((3, 3), (3, size - 4), (size - 4, 3))
    for row, column in corners:
        _square(grid, row, column, 4, (2, 4))
    centres = _CENTRES[version - 1]
    for row in centres:
        for column in centres:
            if (row, column) not in ((6, 6), (6, centres[-1]), (centres[-1], 6)):
                _square(grid, row, column, 2, (1,))
    for at, row in enumerate((0, 1, 2, 3, 4, 5, 7, 8, *range(size - 7, size))):
        grid[row][8] = bool(_FORMAT >> at & 1)
        column = (*range(size - 1, size - 9, -1), 7, 5, 4, 3, 2, 1, 0)[at]
        grid[8][column] = bool(_FORMAT >> at & 1)
    grid[size - 8][8] = True
    if version >= 7:
        rest = version << 12
        for shift in range(5, -1, -1):
            rest ^= (_VERSION_POLYNOMIAL << shift) * (rest >> (shift + 12) & 1)
        for at in range(18):
            row, column = size - 11 + at % 3, at // 3
            grid[row][column] = grid[column][row] = bool((version << 12 | rest) >> at & 1)
    return grid


def _square(grid: _Grid, row: int, column: int, reach: int, light: Sequence[int]) -> None:
    """Rings around a centre; those at these distances are light."""
    for y in range(max(0, row - reach), min(len(grid), row + reach + 1)):
        for x in range(max(0, column - reach), min(len(grid), column + reach + 1)):
            grid[y][x] = max(abs(y - row), abs(x - column)) not in light


def _way(size: int) -> Iterator[tuple[int, int]]:
    """Up and down in columns of two, from the right; the column of the dotted line is left out."""
    for number, right in enumerate((*range(size - 1, 6, -2), 5, 3, 1)):
        for step in range(size):
            y = step if number % 2 else size - 1 - step
            yield right, y
            yield right - 1, y
