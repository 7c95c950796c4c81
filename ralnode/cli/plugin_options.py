"""Lets a bundled plugin add options to a command, as `ralnode add --from` does.

A command accepts such options by having a parameter `plugin_options`, at the place where its help should list them. The
plugin declares an `OptionPlugin` whose target is a handler, `handler(ctx, params, *, option, ...)`. The handler's
keyword-only parameters are typer options, and it returns None if they were not given. assembly.py joins the two.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping, Sequence
from functools import partial, wraps
from typing import Any

import typer

PluginOptions = Callable[[Mapping[str, Any]], Any]
"""A function that calls the handlers with the command's parameters for the node, and returns the first result that is
not None.
"""


def with_plugin_options(
    command_name: str, command: Callable[..., None], argv: Sequence[str] | None
) -> Callable[..., None]:
    """Return `command` with the plugins' options in place of its parameter `plugin_options`.

    Plugins are searched only if `argv` has a flag that is not the command's own, such as `--help`, or if it is None.
    """
    own = inspect.signature(command, eval_str=True).parameters
    flags = {each.partition("=")[0] for each in argv or () if each.startswith("-") and each != "-"}
    needs_plugins = argv is None or any(flag[2:].replace("-", "_") not in own for flag in flags)
    handlers = []
    if needs_plugins:
        from ralnode.cli.plugin_commands import find_option_handlers

        handlers = find_option_handlers(command_name, flags)
    options = {handler: _list_options(handler) for handler in handlers}

    @wraps(command)
    def extended(ctx: typer.Context, **values: Any) -> None:
        bound = [partial(each, ctx, **{one.name: values.pop(one.name) for one in options[each]}) for each in handlers]

        def call_handlers(params: Mapping[str, Any]) -> Any:
            return next((result for each in bound if (result := each(params)) is not None), None)

        command(ctx, plugin_options=call_handlers, **values)

    added = [option for each in options.values() for option in each]
    merged = [each for name in own for each in (added if name == "plugin_options" else [own[name]])]
    extended.__signature__ = inspect.Signature(merged)  # type: ignore[attr-defined]
    extended.__annotations__ = {each.name: each.annotation for each in merged}
    return extended


def _list_options(handler: Callable[..., Any]) -> list[inspect.Parameter]:
    parameters = inspect.signature(handler, eval_str=True).parameters.values()
    return [each for each in parameters if each.kind is each.KEYWORD_ONLY]
