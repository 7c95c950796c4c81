"""The offsite plugin's part of a running node. It reloads the pool's off-site record (record.py) regularly and adds it
to the status. It also answers the control command `offsite`, which reads and changes that record.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Final

from starlette.routing import Route as StarletteRoute

from ralnode.api import ClusterStatus, NodeCommand, RalnodeError, UsageError
from ralnode.api._ticks import next_tick
from ralnode.api.offsite import OffsiteStatus
from ralnode.control.streams import Route
from ralnode.core.clock import clock
from ralnode.internal.extension import NodeAccess, NodeExtension
from ralnode_offsite import household_commands
from ralnode_offsite.record import OWNER, cached_record, load_record, with_offsite
from ralnode_offsite.restore.marker import check_may_copy, offsite_restore
from ralnode_offsite.restore.messages import COMMAND, ROUTE, RestoreParams
from ralnode_offsite.restore.receiver import receive

POLL_SECONDS: Final = 3.0
_WITHIN_SECONDS: Final = 3 * 86400
"""The default age limit. It lets a nightly copy fail once or twice before the status warns."""
_WITHIN_SECONDS_MAX: Final = 10 * 365 * 86400
_FAILURE_CHARS_MAX: Final = 400


@dataclass(frozen=True, slots=True)
class OffsiteParams:
    """The parameters of the control command `offsite`."""

    action: str = "show"
    """The action: `show`, `expect` or `off`. A run sends `begin`, and then `succeed` or `fail`."""
    within_seconds: int = _WITHIN_SECONDS
    """The greatest allowed age of the copy, for `expect`."""
    began_unix_ms: int = 0
    """The start of the run by this node's clock, with which `begin` and `succeed` detect an overlapping restore."""
    failure: str = ""
    """The reason for the failure, for `fail`."""


async def offsite(node: NodeAccess, params: OffsiteParams) -> OffsiteStatus:
    """Apply the requested action to the pool's off-site record, and return the record."""
    values = await load_record(node)
    if params.action in ("begin", "succeed"):
        check_may_copy(values, params.began_unix_ms)
    if changes := _record_changes(node, params, is_new="expect" not in values):
        await node.api.change_pool_settings(OWNER, changes)
        await load_record(node)
    return cached_record(node) or OffsiteStatus()


def _record_changes(node: NodeAccess, params: OffsiteParams, *, is_new: bool) -> dict[str, str | None]:
    """Return the keys of the off-site record that an action changes; None deletes a key. Raises UsageError for an
    invalid request.
    """
    now_ms, known = clock().unix_ms, cached_record(node) or OffsiteStatus()
    match params.action:
        case "show":
            return {}
        case "begin":
            return {"expect": f"{_WITHIN_SECONDS} {now_ms}"} if is_new else {}
        case "expect" if 1 <= params.within_seconds <= _WITHIN_SECONDS_MAX:
            since_ms = min(known.expected_unix_ms, now_ms) if known.within_seconds else now_ms
            return {"expect": f"{params.within_seconds} {since_ms}"}
        case "expect":
            raise UsageError("a copy can be expected within 1 second to 10 years. Nothing was changed")
        case "off":
            return {"expect": f"0 {now_ms}", "failure": None}
        case "succeed" if 0 < params.began_unix_ms <= now_ms:
            return {"success": f"{params.began_unix_ms} {node.engine.me.name}", "failure": None}
        case "succeed":
            raise UsageError("a copy must have begun in the past; check this machine's clock. Nothing was changed")
        case "fail":
            text = params.failure[:_FAILURE_CHARS_MAX]
            return {"failure": "".join(char if char.isprintable() else "?" for char in text)}
    raise UsageError("the action is show, expect, off, begin, succeed or fail. Nothing was changed")


class OffsiteExtension(NodeExtension):
    """The extension that every node loads through the entry point group `ralnode.extensions`."""

    commands = (
        NodeCommand("offsite", offsite, OffsiteParams, from_peer=True),
        NodeCommand(COMMAND, offsite_restore, RestoreParams),
        *household_commands.COMMANDS,
    )

    def routes(self) -> Iterable[StarletteRoute]:
        return [StarletteRoute(ROUTE, Route(partial(receive, self.node), reads_body=True), methods=["POST"])]

    async def run(self) -> None:
        while True:
            with suppress(RalnodeError):  # while the namespace cannot be read, the last value stays
                await load_record(self.node)
            await next_tick(POLL_SECONDS)

    def amend_status(self, status: ClusterStatus) -> ClusterStatus:
        return with_offsite(status, cached_record(self.node))
