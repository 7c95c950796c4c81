"""Defines `Command` and the decorator `@command`, with which a handler declares itself as a control command.

The decorator fills `COMMANDS` when the handler's module is imported. registry.py imports the handlers in this package
and runs them. The commands of release 5bd0c8b are added when node/assembly.py imports its adapter from compat/.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, TypeVar

if TYPE_CHECKING:
    from ralnode.node.node import Node

_Handler = TypeVar("_Handler", bound=Callable[..., Awaitable[Any]])


@dataclass(frozen=True, slots=True)
class Command:
    """A control command. `run(node, params)` gets an instance of the dataclass `params`, and returns a dataclass or a
    mapping. The control socket may send every command; `from_peer` and `from_page` say whether other nodes and the
    status page may send it too.
    """

    name: str
    run: Callable[[Node, Any], Awaitable[Any]]
    params: type
    from_peer: bool
    from_page: bool


COMMANDS: Final[dict[str, Command]] = {}
"""The declared commands by name, in no particular order. The commands of plugins are not among them."""


def command(name: str, *, from_peer: bool = True, from_page: bool = False) -> Callable[[_Handler], _Handler]:
    """Declare the decorated function as the handler of the control command `name`, and leave the function unchanged.

    The handler's second parameter must be annotated with the bare name of a dataclass that its module defines or
    imports; a request's parameters are parsed into that class. The first line of the handler's docstring is the summary
    that the command `help` gives.
    """

    def declare(handler: _Handler) -> _Handler:
        # get_type_hints would fail on `Node`, which the handlers import only for the type checker.
        params = handler.__globals__[list(handler.__annotations__.values())[1]]
        COMMANDS[name] = Command(name, handler, params, from_peer, from_page)
        return handler

    return declare
