"""Renders the loaded plugins, and the refused ones with their reasons, for `ralnode plugins`."""

from __future__ import annotations

from rich.console import Group, RenderableType
from rich.text import Text

from ralnode.cli.output import grid
from ralnode.cli.text import clean, count
from ralnode.core.plugins.host import PluginsAnswer


def whole(answer: PluginsAnswer) -> RenderableType:
    """Render the table of plugins, followed by the refused ones."""
    made = grid("NAME", "ROLE", "OFFERS", "", "VERSION", "ORIGIN", "SUMMARY")
    for line in answer.plugins:
        made.add_row(
            clean(line.name), line.role, clean(", ".join(line.providers)),
            Text("active", style="green") if line.active else Text("not used", style="dim"),
            clean(line.version), clean(line.origin), clean(line.summary),
        )  # fmt: skip
    parts: list[RenderableType] = [made]
    if answer.refused:
        parts += [Text(), Text(f"{count(len(answer.refused), 'plugin')} refused:", style="bold red")]
        parts += [Text(f"  {clean(r.name)} ({clean(r.origin)}): {clean(r.reason)}") for r in answer.refused]
    return Group(*parts)
