"""Refuses options that would otherwise be ignored silently.

`refuse_repeated` runs for every command line. A command calls `refuse_given` or `refuse_together` for options that have
no meaning beside its other arguments. Every command line imports this module, so it imports nothing heavy.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from copy import copy
from typing import Any, Final, NoReturn

import typer

_TEXT_TYPES: Final = ("text", "str")
"""The names that versions of typer give to the type of a text option."""


def refuse_repeated(command: Any, arguments: Sequence[str]) -> None:
    """Raise UsageError if a text option that takes one value is given different values, since the user probably meant a
    list.

    Scripts override their own defaults by repeating an option. So the last of several numbers, switches or local paths
    counts, with a warning, and so does the last value of any option of `run`, which systemd units start. `command` is
    the click command of the whole program. Other mistakes in the arguments are left for it to report.
    """
    collecting = copy(command)
    collecting.params = [copy(each) for each in command.params]
    single = [
        each for each in collecting.params if each.param_type_name == "option" and not (each.multiple or each.count)
    ]
    for option in single:
        option.multiple = True
    context = command.context_class(collecting, **{**command.context_settings, "resilient_parsing": True})
    values, rest, _ = collecting.make_parser(context).parse_args(list(arguments))
    for option in single:
        given = values.get(option.name)
        if isinstance(given, list) and any(each != given[0] for each in given):
            if type_name_of(option) in _TEXT_TYPES and command.name != "run":
                _refuse(f"{option.opts[0]} takes one value, and was given several; give it once")
            sys.stderr.write(f"warning: {option.opts[0]} was given several values; the last one counts\n")
    if rest and (subcommand := getattr(command, "commands", {}).get(rest[0])):
        refuse_repeated(subcommand, rest[1:])


def type_name_of(option: Any) -> str:
    """Return the name of an option's type, such as "str" or "int"."""
    if hasattr(option, "type"):  # before typer 0.29
        return str(option.type.name)
    return str(getattr(option.type_descriptor.annotation, "__name__", ""))


def refuse_given(ctx: typer.Context, *flags: str, because: str) -> None:
    """Raise UsageError if one of these options is on the command line, even with its default value."""
    if given := _given(ctx, flags):
        _refuse(f"{because}; leave {' and '.join(given)} out")


def refuse_together(ctx: typer.Context, *flags: str) -> None:
    """Raise UsageError if more than one of these options is on the command line."""
    if len(given := _given(ctx, flags)) > 1:
        _refuse(f"{given[0]} and {given[1]} do not go together; leave one of them out")


def _given(ctx: typer.Context, flags: Sequence[str]) -> list[str]:
    """Return those of `flags` that were typed, for this command or a group above it. The environment does not count."""
    typed: set[str] = set()
    context: Any = ctx
    while context is not None:
        for option in context.command.params:
            source = context.get_parameter_source(option.name)
            if source is not None and source.name == "COMMANDLINE" and context.params.get(option.name) != "":
                typed.update(option.opts)
        context = context.parent
    return [flag for flag in flags if flag in typed]


def _refuse(reason: str) -> NoReturn:
    from ralnode.api.errors import UsageError

    raise UsageError(f"{reason}. Nothing was changed")
