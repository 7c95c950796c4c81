"""File groups at full size: a household's files fill 4 + 2 + 0.5 TB, with and without groups, and a film is edited.

The block table and the planner are real. The files are invented, and no block is stored.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator
from pathlib import Path

import numpy as np
from pairs import Figure, options, report, sized

sys.path.append(str(Path(__file__).parents[1] / "support"))

from stand_ins.planned_pool import PlannedPool, moved_count

TERABYTE = sized(10**12 >> 20, 10_000)
"""A terabyte in MiB, which is the size of a block."""
FILM = sized(4096, 40)
NEW_FILMS = 6


def library(rng: np.random.Generator, total: int) -> np.ndarray:
    """Return file sizes that add up to `total`. By bytes, 15 % are photos, 15 % are clips and 70 % are films."""
    kinds = ((0.15, 4, 0.7), (0.15, FILM / 14, 0.7), (0.7, FILM, 0.9))
    sizes = [
        rng.lognormal(np.log(median), sigma, int(3 * total * share / (median * np.exp(sigma**2 / 2))))
        for share, median, sigma in kinds
    ]
    ends = rng.permutation(np.ceil(np.concatenate(sizes)).astype(np.int64)).cumsum()
    return np.diff([0, *ends[ends < total], total])


def filling(pool: PlannedPool, usable: float, levels: tuple[float, ...]) -> Iterator[Figure]:
    """Fill the pool to each level. The last few films are added and planned one by one."""
    films = []
    for level in levels:
        files = pool.add_new(library(pool.rng, int(level * usable) - len(pool.table) - NEW_FILMS * FILM))
        films += [each for each in files if len(each) >= FILM // 4]
        pool.plan()
        sample = pool.table.all_rows().keys[::16]
        moved, ruled, seconds = 0, 0, 0.0
        for _ in range(NEW_FILMS):
            before = pool.owners(sample)
            pool.add_new([FILM])
            began = time.process_time()
            ruled += pool.plan().rule is not None
            seconds += time.process_time() - began
            moved += 16 * moved_count(before, pool.owners(sample))
        name = f"{'groups' if pool.with_groups else 'scattered'}, {level:.0%} full"
        for what, value, unit, bar, at_least in (
            ("copies without a place", int((pool.owners() < 0).sum()), "", 0, False),
            ("plans made by rule", ruled, "", NEW_FILMS, True),
            ("films whole after a double loss", 100 * pool.whole_share(films), "%", 65, True),
            ("old bytes moved for each new byte", moved / (2 * NEW_FILMS * FILM), "×", int(level > 0.8), False),
            ("CPU time to plan a new film", seconds / NEW_FILMS, "s", None, False),
        ):
            yield Figure(f"{name}: {what}", value, unit, bar if pool.with_groups else None, at_least)


def editing() -> Figure:
    """Rewrite the header and three other leaves of a file again and again, on four machines."""
    pool, rounds, moved = PlannedPool([[TERABYTE]] * 4), sized(4000, 20), 0
    keys = pool.new_keys(128)
    number = pool.add([keys])
    pool.plan()
    for _ in range(rounds):
        edited = [0, *(1 + pool.rng.choice(len(keys) - 1, 3, replace=False))]
        kept = np.delete(keys, edited)
        before = pool.owners(kept)
        keys[edited] = pool.new_keys(len(edited))
        old, number = number, pool.add([keys])
        pool.table.drop(old)
        pool.plan()
        moved += moved_count(before, pool.owners(kept))
    return Figure(
        "old copies moved for each copy of an edited block", moved / (2 * 4 * rounds), "×", 1.5, at_least=False
    )


def main() -> int:
    options(__doc__).parse_args()
    figures = [editing()]
    for with_groups in (True, False):
        pool = PlannedPool([[4 * TERABYTE], [2 * TERABYTE], [TERABYTE / 2]], with_groups=with_groups)
        figures += filling(pool, 2.5 * TERABYTE, (0.5, 0.8, 0.9, 0.97))
    group_bytes = sum(rows.groups.nbytes for rows in pool.table.parts())
    figures.append(Figure("memory of the groups for each block", group_bytes / len(pool.table), "B", 2, at_least=False))
    return report(figures)


if __name__ == "__main__":
    sys.exit(main())
