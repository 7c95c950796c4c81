"""Generates the sample files that `ralnode demo` stores. Their content is pseudo-random and the same in every run."""

from __future__ import annotations

from pathlib import Path
from random import Random
from typing import Final

FILM: Final = "film.mp4"
"""The largest file, which is larger than any node of the default demo."""
BACKUP: Final = "backup.img"
_PIECE_BYTES: Final = 1 << 20
_PARTS: Final = {
    FILM: 0.7,
    BACKUP: 0.1,
    **{f"photographs/{2020 + n % 4}/picture-{n:03}.raw": 0.001 + 0.0002 * n for n in range(40)},
}
"""The fraction of the total size that each file gets, by path."""


def make_files(folder: Path, size_bytes: int) -> int:
    """Write the sample files into `folder`, and return their total size."""
    for name, part in _PARTS.items():
        rng, left = Random(name), int(size_bytes * part)
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        with (folder / name).open("wb") as file:
            while left:
                left -= file.write(rng.randbytes(min(left, _PIECE_BYTES)))
    return sum(int(size_bytes * part) for part in _PARTS.values())
