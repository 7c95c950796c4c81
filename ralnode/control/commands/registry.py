"""Lists every control command with its handler, its parameters and who may send it, and routes a request to the node
that it is meant for. Requests from the control socket, from peers and from the status page all go through `run`.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from enum import StrEnum
from functools import wraps
from typing import TYPE_CHECKING, Any, Final

from ralnode.api import NodeCommand, NodeId, NotFoundError, RalnodeError, RefusedError, UnavailableError, UsageError
from ralnode.compat.node import commands as old
from ralnode.compat.node.answers import run_with_old_keys
from ralnode.compat.node.metrics import list_metrics
from ralnode.compat.node.requests import translate_request
from ralnode.compat.node.sources import SourceParams, list_sources, show_source
from ralnode.compat.node.status import SourcesPageParams, page_sources
from ralnode.control.commands import departure, links, paths, planning
from ralnode.control.commands import mutations as changing
from ralnode.control.commands import queries as showing
from ralnode.control.commands.clock import show_or_confirm
from ralnode.control.commands.lookup import find_node
from ralnode.control.commands.preview import preview
from ralnode.control.commands.tokens import token
from ralnode.control.commands.uploads import uploads
from ralnode.control.protocol.clock_answers import ClockParams
from ralnode.control.protocol.jsonable import to_jsonable
from ralnode.control.protocol.link_answers import AddLinkParams, RemoveLinkParams
from ralnode.control.protocol.params import (
    CapacityParams,
    DamagedParams,
    DrainParams,
    EmptyTrashParams,
    FindParams,
    HintParams,
    ListParams,
    MoveParams,
    NodeParams,
    Nothing,
    PageParams,
    PathParams,
    PreviewParams,
    RemoveParams,
    ReplaceParams,
    RotateParams,
    SecretParams,
    SetParams,
    ShareParams,
    StopParams,
    TokenParams,
    UndeleteParams,
    UsageParams,
    VerifyParams,
    WalkParams,
    WhyParams,
)
from ralnode.control.protocol.upload_answers import UploadsParams
from ralnode.control.protocol.wire import VERSION, decode, decode_answer, encode, error_table
from ralnode.core.config.parsing import parse_request, suggest
from ralnode.core.plugins.host import PluginSet
from ralnode.core.supervision.background import plugin_errors
from ralnode.node.extensions import extension_commands

if TYPE_CHECKING:
    from ralnode.node.node import Node


class Origin(StrEnum):
    """The way by which a request arrived. The sender is already authenticated: by file permissions, by certificate or
    by the page.
    """

    SOCKET = "socket"
    PEER = "peer"
    PAGE = "page"


@dataclass(frozen=True, slots=True)
class Command:
    """A control command. `run(node, params)` gets an instance of the dataclass `params`, and returns a dataclass or a
    mapping.
    """

    name: str
    run: Callable[[Node, Any], Awaitable[Any]]
    params: type = Nothing
    from_peer: bool = True
    from_page: bool = False

    def allows(self, origin: Origin) -> bool:
        return {Origin.SOCKET: True, Origin.PEER: self.from_peer, Origin.PAGE: self.from_page}[origin]


async def _help(node: Node, _params: Nothing) -> Mapping[str, Any]:
    return old.describe_commands(all_commands(node.plugins).values())


_TABLE: Final = (
    Command("status", showing.status, from_page=True),
    Command("nodes", showing.nodes, from_page=True),
    Command("entries", paths.entries, from_page=True),
    Command("list", paths.list_folder, ListParams, from_page=True),
    Command("find", paths.find, FindParams, from_page=True),
    Command("walk", paths.walk, WalkParams, from_page=True),
    Command("usage", paths.usage, UsageParams, from_page=True),
    Command("show", paths.show, PathParams, from_page=True),
    Command("copies", paths.copies, PathParams, from_page=True),
    Command("cid", paths.cid_of, PathParams, from_page=True),
    Command("log", paths.log, PathParams, from_page=True),
    Command("trash", paths.trash, PathParams, from_page=True),
    Command("damaged", paths.damaged, DamagedParams, from_page=True),
    Command("plugins", showing.plugins, from_page=True),
    Command("config", showing.config),
    Command("plan", planning.plan, from_page=True),
    Command("plan_why", planning.plan_why, WhyParams, from_page=True),
    Command("plan_view", planning.plan_view),
    Command("rm", paths.remove, RemoveParams, from_page=True),
    Command("empty_trash", paths.empty_trash, EmptyTrashParams, from_page=True),
    Command("uploads", uploads, UploadsParams),
    Command("set", paths.set_policy, SetParams, from_page=True),
    Command("preview_set", paths.preview_policy, SetParams, from_page=True),
    Command("undelete", paths.undelete, UndeleteParams, from_page=True),
    Command("mv", paths.move, MoveParams, from_page=True),
    Command("capacity", departure.capacity, CapacityParams, from_page=True),
    Command("drain", departure.drain, DrainParams, from_page=True),
    Command("stop", changing.stop, StopParams, from_page=True),
    Command("forget", changing.forget, NodeParams, from_page=True),
    Command("share", changing.share, ShareParams, from_page=True),
    Command("link_add", links.add, AddLinkParams, from_page=True),
    Command("link_list", links.list_links, from_page=True),
    Command("link_remove", links.remove, RemoveLinkParams, from_page=True),
    Command("preview", preview, PreviewParams, from_page=True),
    Command("verify", changing.verify, VerifyParams, from_page=True),
    Command("replace", departure.replace, ReplaceParams),
    Command("clock", show_or_confirm, ClockParams),
    Command("hint_peer", changing.hint_peer, HintParams),
    # These give out the secret: only for the owners of the machine, and "invite" and "token" for admins of its page.
    Command("invite", changing.invite, from_peer=False, from_page=True),
    Command("rotate", changing.rotate, RotateParams, from_peer=False),
    Command("keep_secret", changing.keep_secret, SecretParams),
    Command("page", changing.page, PageParams, from_peer=False),
    Command("token", token, TokenParams, from_peer=False, from_page=True),
    # For programs of 5bd0c8b.
    Command("help", _help, from_page=True),
    Command("sources", list_sources, from_page=True),
    Command("sources_page", page_sources, SourcesPageParams, from_page=True),
    Command("source", show_source, SourceParams, from_page=True),
    Command("events", old.list_events, old.EventsParams, from_page=True),
    Command("metrics", list_metrics, from_page=True),
    Command("foresee", old.foresee, old.ForeseeParams, from_page=True),
    Command("leftovers", old.report_leftovers, old.LeftoversParams),
)

COMMANDS: Final[Mapping[str, Command]] = {command.name: command for command in _TABLE}


def all_commands(plugins: PluginSet) -> Mapping[str, Command]:
    """Return the core's commands and those that plugins add, by name."""
    bundled = {c.name: Command(c.name, c.run, c.params, c.from_peer, c.from_page) for c in extension_commands()}
    return {
        **{name: _of_plugin(command) for name, (_, command) in plugins.node_commands.items()},
        **COMMANDS,
        **bundled,
    }


def _of_plugin(command: NodeCommand) -> Command:
    @wraps(command.run)
    async def guarded(node: Node, params: Any) -> Mapping[str, Any]:
        target = node.services.running(command.service) if command.service else node.api
        with plugin_errors(f"the plugin's command {command.name!r} failed: "):
            return {**to_jsonable(await command.run(target, params))}

    return Command(command.name, guarded, command.params, command.from_peer, command.from_page)


async def run(
    node: Node, name: str, params: Mapping[str, Any], origin: Origin = Origin.SOCKET, *, old_keys: bool = False
) -> Mapping[str, Any]:
    """Run a command on this node and return its answer as JSON values; `old_keys` adds the keys of release 5bd0c8b.
    Raise NotFoundError for an unknown command, UsageError for wrong parameters, and RefusedError if `origin` may not
    send it.
    """
    commands = all_commands(node.plugins)
    command = commands.get(name)
    if command is None:
        hint = f"; {broken}" if (broken := node.plugins.warning()) else suggest(name[:80], commands)
        raise NotFoundError(f"there is no command {name[:80]!r}{hint}")
    if not command.allows(origin):
        where = "another node of the pool" if origin is Origin.PEER else "the status page"
        raise RefusedError(f"the command {name!r} is not allowed from {where}; run it on {node.engine.me.name} itself")
    name, params = await translate_request(node, name, _checked(name, params))
    command = commands[name]
    parsed: Any = parse_request(command.params, params, f"command {name!r}")
    if old_keys:
        return await run_with_old_keys(node, name, command.run, parsed)
    answer: Mapping[str, Any] = to_jsonable(await command.run(node, parsed))
    return answer


def _checked(name: str, params: object) -> Mapping[str, Any]:
    if not isinstance(params, Mapping):
        raise UsageError(f"command {name!r}: the parameters must be an object")
    return params


async def dispatch(
    node: Node,
    name: str,
    params: Mapping[str, Any],
    to: str | None,
    origin: Origin = Origin.SOCKET,
    *,
    old_keys: bool = False,
) -> Mapping[str, Any]:
    """Run a command here, or forward it to the node with the name or peer id `to`. Return its answer, or raise its
    RalnodeError.
    """
    if to is None:
        return await run(node, name, params, origin, old_keys=old_keys)
    target = find_node(node.engine.nodes(), to)
    if target.id == node.engine.me.id:
        return await run(node, name, params, origin, old_keys=old_keys)
    # Also one that is unknown here: the other node may have its plugin, and would take the page for a peer.
    known = all_commands(node.plugins).get(name)
    if origin is Origin.PAGE and not (known and known.from_page):
        return await run(node, name, params, origin)  # refuses, in its own words
    if target.id not in node.engine.live():
        raise UnavailableError(f"{target.name} is offline; the command was not sent. See: ralnode nodes")
    answer = await node.transport.command(node.engine.peer(target.id), encode(name, params, old_keys=old_keys))
    return decode_answer(answer)


async def answer(node: Node, _peer: NodeId, body: bytes) -> bytes:
    """Run a peer's encoded command, and return the encoded answer or error for `PeerService.answer_command`."""
    try:
        name, params, old_keys = decode(body)
        found = await run(node, name, params, Origin.PEER, old_keys=old_keys)
        return json.dumps({"v": VERSION, "answer": found}).encode()
    except RalnodeError as error:
        return json.dumps({"v": VERSION, **error_table(error)}).encode()
