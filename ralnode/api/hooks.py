"""Every hook there is. All but `provide_checks` are called once, at load; that of a role returns a `Provider`, or None (not on this platform).

None of them is `firstresult`: a file name must not decide. Implementations are called one by one, so a broken plugin
is refused by name and the others live. docs/plugins.md has the author's guide; a test compares it with this file.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any, Final, Generic, TypeVar

import pluggy

from ralnode.api.checks import Finding
from ralnode.api.problems import ProblemKind
from ralnode.api.roles import Context, Discovery, Gateway, Gossip, Planner, Service, Storage, Transport, Ui
from ralnode.api.status import ClusterStatus

PROJECT: Final = "ralnode"
ENTRY_POINT_GROUP: Final = "ralnode.plugins"
API_VERSION: Final = 1

hookspec = pluggy.HookspecMarker(PROJECT)
hookimpl = pluggy.HookimplMarker(PROJECT)

R = TypeVar("R", covariant=True)


@dataclass(frozen=True, slots=True)
class NoOptions:
    """For a provider that has nothing to configure."""


@dataclass(frozen=True, slots=True)
class Provider(Generic[R]):
    """One way to play a role.

    `name` is the word in the configuration (`[use] gossip = "swim"`, `[gossip.swim]`). `build(context, options)`
    makes the role object and does no IO. `options` is a frozen dataclass whose fields all have defaults; a configuration
    table becomes an instance of it strictly (unknown key or wrong type is an error).
    """

    name: str
    build: Callable[[Context, Any], R]
    options: type = NoOptions
    summary: str = ""
    always_on: bool = False
    """Whether a discovery, gateway, page or service runs even if `[use]` does not list it."""
    data_files: tuple[str, ...] = ()
    """Glob patterns for the names that the provider creates at the top of the data folder."""
    problem_kinds: tuple[ProblemKind, ...] = ()
    """The words for the kinds of problem that the provider's service reports."""


@dataclass(frozen=True, slots=True)
class NodeCommand:
    """A control command that runs inside the node. The control socket may always send it.

    `run(target, params)` returns a dataclass or a mapping of JSON values. `target` is the running service named by
    `service`, or the `NodeApi` if none is named. `params` is a dataclass, filled strictly from the request.
    """

    name: str
    run: Callable[[Any, Any], Awaitable[Any]]
    params: type = NoOptions
    service: str = ""
    from_peer: bool = False
    """Other nodes may send it (`--node NAME`)."""
    from_page: bool = False
    """Pages and other plugins may send it (`NodeApi.command`)."""


@hookspec
def provide_storage() -> Provider[Storage] | None:
    """A block store. Exclusive: `[use] storage`."""


@hookspec
def provide_transport() -> Provider[Transport] | None:
    """A way to talk to peers. Exclusive: `[use] transport`."""


@hookspec
def provide_discovery() -> Provider[Discovery] | None:
    """A way to find peers. Several run beside each other: `[use] discovery` is a list."""


@hookspec
def provide_gossip() -> Provider[Gossip] | None:
    """Membership. Exclusive: `[use] gossip`."""


@hookspec
def provide_planner() -> Provider[Planner] | None:
    """Decides which blocks this node should own. Exclusive: `[use] planner`."""


@hookspec
def provide_gateway() -> Provider[Gateway] | None:
    """A listener for other tools. Several: `[use] gateway` is a list."""


@hookspec
def provide_ui() -> Provider[Ui] | None:
    """A status page. Several: `[use] ui` is a list."""


@hookspec
def provide_service() -> Provider[Service] | None:
    """Supervised background work. Several: `[use] service` is a list."""


@hookspec
def provide_node_commands() -> Sequence[NodeCommand] | None:
    """Control commands that run inside the node."""


@hookspec
def provide_checks() -> Sequence[Callable[[ClusterStatus | None], Iterable[Finding]]] | None:
    """Return checks for `ralnode doctor`. Each check gets the running node's status, or None if no node runs.

    Only `ralnode doctor` calls this hook, in its own process. It reports an exception as a warning.
    """


@hookspec
def register_commands(app: Any) -> None:
    """Adds `ralnode <word>`: `app` is the typer.Typer of the command line. Called before the line is parsed."""
