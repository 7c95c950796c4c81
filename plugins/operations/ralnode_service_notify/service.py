"""The service `notify`, which runs in every node and also answers the control commands of `ralnode notify`.

It reads the targets from the `Ledger`, passes the pool's status to `Incidents`, and keeps a `Courier` running for each
target. A laptop sends nothing: when it is away it would report the pool as lost, and its heartbeat would hide a dead pool.
"""

from __future__ import annotations

import asyncio
import secrets
import time
from collections.abc import Mapping
from functools import partial
from typing import Final

from ralnode.api import Context, NoOptions, NotFoundError, RalnodeError, RefusedError, UsageError
from ralnode.util.ticks import next_tick
from ralnode_service_notify.courier import Courier
from ralnode_service_notify.incidents import Due, Incidents, one_line, status_lines
from ralnode_service_notify.ledger import Ledger
from ralnode_service_notify.model import (
    AddParams,
    DeliveryError,
    Message,
    NotifyOptions,
    Overview,
    TargetParams,
    TargetStatus,
)
from ralnode_service_notify.relay import deliver
from ralnode_service_notify.targets import Target, parse

TARGETS_MAX: Final = 16
_NAME_CHARS_MAX: Final = 60
_UNREADABLE: Final = "this release cannot read its URL; upgrade ralnode"


class Notifications:
    """An implementation of `ralnode.api.Service`, with the handlers of the plugin's control commands."""

    def __init__(self, context: Context, options: NotifyOptions) -> None:
        self._context = context
        self._node = context.node
        self._options = options
        self._ledger = Ledger(context.node)
        self._incidents: Incidents | None = None
        self._couriers: dict[str, tuple[Courier, asyncio.Task[None]]] = {}
        self._load_failure = ""

    async def start(self) -> None:
        await self._ledger.load()

    async def wait(self) -> None:
        while True:
            await self._load()
            self._observe()
            await self._update_couriers()
            await next_tick(self._options.step_seconds)

    async def stop(self) -> None:
        for target_id in list(self._couriers):
            await self._dismiss(target_id)

    def warning(self) -> str:
        failed = [each for each in self._statuses() if each.failure]
        lines = [f"notifications to {each.address} fail {each.failure} (see `ralnode notify`)" for each in failed]
        return "; ".join(filter(None, [self._load_failure, *lines]))

    async def _load(self) -> None:
        """Reload the targets. If the namespace fails, keep the last ones, because that is when a message is needed."""
        await self._ledger.flush()
        try:
            await self._ledger.load()
            self._load_failure = ""
        except RalnodeError as error:
            self._load_failure = f"the targets of notifications cannot be read: {error}"

    def _served_targets(self) -> Mapping[str, Target]:
        """Return the targets to which this node sends."""
        return self._ledger.targets if self._ledger.targets and not self._node.nodes()[0].laptop else {}

    def _observe(self) -> None:
        if all(target.kind == "heartbeat" for target in self._served_targets().values()):
            self._incidents = None
        elif self._incidents is None:
            self._incidents = Incidents(self._options, self._node.status(), time.monotonic())
        else:
            self._incidents.observe(self._node.status(), time.monotonic())

    async def _update_couriers(self) -> None:
        for target_id, (_, task) in list(self._couriers.items()):
            if task.done():
                task.result()  # a bug: the node reports it and rebuilds the service
            if target_id not in self._served_targets():
                await self._dismiss(target_id)
        for target_id in self._served_targets().keys() - self._couriers.keys():
            courier = Courier(self._context, self._options, self._ledger, target_id)
            self._couriers[target_id] = courier, asyncio.create_task(courier.run(partial(self._due, target_id)))

    def _due(self, target_id: str) -> Due | None:
        if self._incidents is None or target_id not in self._ledger.targets:
            return None
        return self._incidents.due(self._ledger.reported(target_id))

    async def _dismiss(self, target_id: str) -> None:
        _, task = self._couriers.pop(target_id)
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)

    def _statuses(self) -> list[TargetStatus]:
        found = []
        for target_id, target in self._ledger.targets.items():
            courier = self._couriers[target_id][0] if target_id in self._couriers else None
            failure = one_line(self._ledger.failure(target_id), 400) or (courier.heartbeat_failure if courier else "")
            found.append(TargetStatus(target_id, target.kind, target.address, failure, self._ledger.name(target_id)))
        unknown = self._ledger.unreadable
        return found + [TargetStatus(each, "unknown", f"target {each}", f"here: {_UNREADABLE}") for each in unknown]

    def _find(self, target_id: str) -> TargetStatus:
        found = next((each for each in self._statuses() if each.id == target_id), None)
        if found is None:  # not quoted: it may be a URL
            raise NotFoundError("no target has this ID. Nothing was changed. See: ralnode notify list")
        return found

    # --- node commands ----------------------------------------------------------------------------------------------

    async def overview(self, _params: NoOptions) -> Overview:
        """List the targets of notifications, without their secrets."""
        await self._ledger.load()
        options = self._options
        return Overview(
            tuple(self._statuses()), options.delay_seconds, options.heartbeat_seconds, self._ledger.can_record
        )

    async def add(self, params: AddParams) -> TargetStatus:
        """Add a target for the whole pool. One that is there already only takes the new name."""
        target = parse(params.url, is_heartbeat=params.heartbeat)
        if len(params.name) > _NAME_CHARS_MAX or not params.name.isprintable():
            raise UsageError(f"a name may have up to {_NAME_CHARS_MAX} printable characters. Nothing was changed")
        await self._ledger.load()
        target_id = next((each for each, existing in self._ledger.targets.items() if existing == target), "")
        if not target_id:
            if len(self._ledger.targets) >= TARGETS_MAX:
                raise RefusedError(f"there are {TARGETS_MAX} targets already; remove one first. Nothing was changed")
            target_id = secrets.token_hex(4)
            await self._ledger.add(target_id, target)
            self._node.note("info", f"notifications now go to {target.address}")
        if params.name:
            await self._ledger.rename(target_id, params.name)
        return self._find(target_id)

    async def remove(self, params: TargetParams) -> TargetStatus:
        """Remove a target for the whole pool."""
        await self._ledger.load()
        found = self._find(params.id)
        await self._ledger.remove(found.id)
        self._node.note("info", f"notifications no longer go to {found.address}")
        return found

    async def test(self, params: TargetParams) -> TargetStatus:
        """Send a test message from this node. Its outcome counts as that of the target's last delivery."""
        await self._ledger.load()
        target = self._ledger.targets.get(self._find(params.id).id)
        if target is None:
            raise RefusedError(_UNREADABLE)
        status, machine = self._node.status(), one_line(self._context.settings.name)
        text = "\n".join([f"{machine} can send you messages.", "", *status_lines(status)])
        try:
            await deliver(target, Message("test", f"ralnode: test from {machine}", text, machine, status.health.value))
        except DeliveryError as error:
            await self._record_test(params.id, target, one_line(f"from {machine}: {error}", 400))
            raise
        await self._record_test(params.id, target, "")
        return TargetStatus(params.id, target.kind, target.address)

    async def _record_test(self, target_id: str, target: Target, failure: str) -> None:
        """Keep a test's outcome where the next delivery replaces it: for a heartbeat, only on this machine."""
        if target.kind == "heartbeat":
            if target_id in self._couriers:
                self._couriers[target_id][0].heartbeat_failure = failure
        elif failure != self._ledger.failure(target_id):
            await self._ledger.record(target_id, {}, failure or None)
