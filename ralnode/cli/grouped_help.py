"""Lists the commands of `ralnode --help` in sections. typer groups them only on a terminal, in its own order."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby
from typing import Any, Final

from typer.core import TyperGroup

from ralnode.cliapi import ACCESS, ADVANCED, CLUSTER, FILES, NODE, PLUGINS, SAFETY

PANELS: Final = (FILES, SAFETY, ACCESS, CLUSTER, NODE, ADVANCED)
"""The sections of the help, in order. Any other section that a plugin names follows them."""


def group_listing(words: Sequence[str]) -> type[TyperGroup]:
    """Return a group class that sorts its commands by section, and then by their position in `words`."""

    class GroupedCommands(TyperGroup):
        def list_commands(self, ctx: Any) -> list[str]:
            def place(word: str) -> tuple[int, str, int]:
                panel = _panel_of(self.commands[word])
                return [*PANELS, panel].index(panel), panel, [*words, word].index(word)

            return sorted(super().list_commands(ctx), key=place)

        def resolve_command(self, ctx: Any, args: list[str]) -> Any:
            """Suggest `run` for `start`. typer goes by the spelling, and would suggest `smart`."""
            if args[0] == "start" and "start" not in self.commands and not ctx.resilient_parsing:
                ctx.fail(
                    "No such command 'start'. Did you mean 'run'? "
                    "To start an installed service, run `sudo systemctl enable --now ralnode`"
                )
            return super().resolve_command(ctx, args)

        def format_commands(self, ctx: Any, formatter: Any) -> None:
            shown = [word for word in self.list_commands(ctx) if not self.commands[word].hidden]
            width = max(map(len, shown), default=0)
            for panel, members in groupby(shown, lambda word: _panel_of(self.commands[word])):
                with formatter.section(panel):
                    formatter.write_dl([(word.ljust(width), _summary_of(self.commands[word])) for word in members])

    return GroupedCommands


def _panel_of(command: Any) -> str:
    return command.rich_help_panel if isinstance(command.rich_help_panel, str) else PLUGINS


def _summary_of(command: Any) -> str:
    return " ".join((command.short_help or command.help or "").partition("\n\n")[0].split())
