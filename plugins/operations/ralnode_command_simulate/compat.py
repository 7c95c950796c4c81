"""Keeps `--out`, `--rounds` and the JSON keys of `ralnode plan simulate` working as they did in the first release."""

from __future__ import annotations

import io
from bisect import bisect_left
from collections.abc import Mapping, Sequence
from html import escape
from pathlib import Path
from typing import Any, Final

from rich.console import RenderableType

from ralnode.api import Planner, UsageError
from ralnode.api.files import atomic_write
from ralnode.api.measures import wanted_bytes
from ralnode.cliapi.planners import planning_rounds
from ralnode.cliapi.process import owned_by_caller
from ralnode.cliapi.terminal import TextConsole, to_jsonable
from ralnode_command_simulate.comparison import Comparison
from ralnode_command_simulate.scene import File, Scene

_COLUMNS: Final = 160
_COLUMN_PIXELS, _LINE_PIXELS = 9, 20


def check_options(planners: Mapping[str, Planner], rounds: int | None, out: Path | None) -> None:
    """Raise UsageError for what cannot be honoured. Today's planners need one round, so they meet every limit."""
    if out is not None and out.suffix.lower() not in (".html", ".svg"):
        raise UsageError(f"--out {out}: the name must end in .html or .svg")
    for name, planner in planners.items():
        most = planning_rounds(planner)
        if most > 1 and rounds not in (None, most):
            raise UsageError(f"the planner {name} always gets up to {most} rounds; leave --rounds out")


def write_report(out: Path, report: RenderableType) -> None:
    """Write the tables as an SVG picture, or as a page that holds it. Raises OSError."""
    text = io.StringIO()
    TextConsole(file=text, width=_COLUMNS, color_system=None).print(report)
    lines = text.getvalue().splitlines()
    rows = (f'<text x="10" y="{at * _LINE_PIXELS}">{escape(line)}</text>\n' for at, line in enumerate(lines, 1))
    picture = (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{_COLUMNS * _COLUMN_PIXELS}" '
        f'height="{(len(lines) + 1) * _LINE_PIXELS}"><style>text {{font: 14px monospace; white-space: pre}}</style>'
        f'<rect width="100%" height="100%" fill="white"/>\n{"".join(rows)}</svg>\n'
    )
    head = '<!doctype html>\n<meta charset="utf-8"><title>Planners compared</title>\n'
    with owned_by_caller(out):
        atomic_write(out, (picture if out.suffix.lower() == ".svg" else head + picture).encode(), 0o644)


def with_old_keys(found: Comparison, scenes: Sequence[Scene], files: Sequence[File], seed: int) -> dict[str, Any]:
    """Return the comparison as JSON with the keys of both releases."""
    table: dict[str, Any] = to_jsonable(found)
    first, rooms = scenes[0], {scene.title: [each.room_bytes for each in scene.machines] for scene in scenes}
    for situation, scene in zip(table["situations"], scenes, strict=True):
        situation["nodes"] = [each | {"capacity_bytes": each["room_bytes"]} for each in situation["machines"]]
        situation["lost"] = [each.name for each in first.machines if each not in scene.machines]
        situation["added"] = [each.name for each in scene.machines if each not in first.machines]
        situation["unavoidable_count"] = _count_unavoidable(scene)
    for figures in table["figures"]:
        kept = figures["wanted_bytes"] = figures["kept_bytes"]
        figures["fullness"] = [b / max(1, room) for b, room in zip(kept, rooms[figures["situation"]], strict=True)]
        # Each node plans once, and a plan that earned a remark is now a failure.
        figures.update(rounds=1, plan_count=len(kept), remarks=[], cpu_seconds_median=figures["cpu_seconds"])
    return table | {
        "planners": [*dict.fromkeys(each.planner for each in found.figures), *found.failures],
        "source_count": len(files),
        "asked_bytes": wanted_bytes(first.blocks, len(first.machines)),
        "room_bytes": sum(rooms[first.title]),
        "real_block_count": sum(file.block_count for file in files),
        "seed": seed,
    }


def _count_unavoidable(scene: Scene) -> int:
    """Bound from below how many blocks must lack copies: of x complete blocks a machine holds at most x copies."""
    blocks = scene.blocks
    places = [each.room_bytes // int(blocks.sizes.min()) for each in scene.machines]
    copies = min(int(blocks.copies.min()), len(places))
    counts = range(1, len(blocks) + 1)
    return len(blocks) - bisect_left(counts, 1, key=lambda x: sum(min(place, x) for place in places) < copies * x)
