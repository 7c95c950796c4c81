"""Stores the targets of notifications and their delivery state in the pool's settings, which all machines share.

| key | value |
|---|---|
| `target.ID`, `heartbeat.ID` | the URL |
| `name.ID` | the name that an admin gave it, if any |
| `told.ID.CAUSE` | the text of a cause that was reported to this target, and whose end was not |
| `warned.ID.almost-full` | like `told`, for the warning that the pool is almost full |
| `claim.ID` | the node that is about to send to this target, and a nonce |
| `failure.ID` | the reason why the last delivery or test failed |
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress

from ralnode.api import NodeApi, RalnodeError, UsageError
from ralnode_service_notify.model import ALMOST_FULL_KEY, SERVICE
from ralnode_service_notify.targets import Target, parse


class Ledger:
    """A local copy of these settings, as of the last `load` or write."""

    def __init__(self, node: NodeApi) -> None:
        self._node = node
        self._values: Mapping[str, str] = {}
        self._unsaved: dict[str, str | None] = {}
        """The changes that this node could not write. They apply locally, so that a failing disk repeats no message."""
        self.can_record = True
        self.targets: dict[str, Target] = {}
        self.unreadable: dict[str, str] = {}
        """The key prefix of each target whose URL only a later release can parse, by id."""

    async def load(self) -> None:
        """Read the pool's settings. Raises RalnodeError, and keeps the view."""
        values = {**await self._node.pool_settings(SERVICE), **self._unsaved}
        self._values = {key: value for key, value in values.items() if value is not None}
        self.targets, self.unreadable = {}, {}
        for prefix in ("target", "heartbeat"):
            for target_id, url in sorted(self._below(prefix).items()):
                try:
                    self.targets[target_id] = parse(url, is_heartbeat=prefix == "heartbeat")
                except UsageError:
                    self.unreadable[target_id] = prefix

    def reported(self, target_id: str) -> dict[str, str]:
        causes = self._below(f"told.{target_id}")
        if text := self._values.get(_setting_of(target_id, ALMOST_FULL_KEY)):
            causes[ALMOST_FULL_KEY] = text
        return causes

    def claim(self, target_id: str) -> str:
        return self._values.get(f"claim.{target_id}", "")

    def failure(self, target_id: str) -> str:
        return self._values.get(f"failure.{target_id}", "")

    def name(self, target_id: str) -> str:
        return self._values.get(f"name.{target_id}", "")

    async def rename(self, target_id: str, name: str) -> None:
        """Save a target's name. Raises RalnodeError."""
        await self._write({f"name.{target_id}": name})

    async def add(self, target_id: str, target: Target) -> None:
        """Save a new target. Raises RalnodeError."""
        await self._write({f"{'heartbeat' if target.kind == 'heartbeat' else 'target'}.{target_id}": target.url})

    async def remove(self, target_id: str) -> None:
        """Delete a target and all that is remembered of it. Raises RalnodeError."""
        await self._write(dict.fromkeys(key for key in self._values if key.split(".")[1:2] == [target_id]))

    async def set_claim(self, target_id: str, claim: str | None) -> bool:
        """Write or with None remove a claim, and return whether that succeeded."""
        try:
            await self._write({f"claim.{target_id}": claim})
        except RalnodeError:
            return False
        return True

    async def record(self, target_id: str, reported: Mapping[str, str | None], failure: str | None) -> None:
        """Record the outcome of a delivery in the pool, or else in memory until `flush` succeeds."""
        changes = {_setting_of(target_id, cause): text for cause, text in reported.items()}
        changes[f"failure.{target_id}"] = failure
        if target_id in self.targets:  # it may have been removed meanwhile
            self._unsaved |= changes
            self._values = {key: value for key, value in {**self._values, **changes}.items() if value is not None}
            await self.flush()

    async def flush(self) -> None:
        """Try again to write what `record` could not."""
        if changes := dict(self._unsaved):
            with suppress(RalnodeError):
                await self._write(changes)
                self._unsaved = dict(self._unsaved.items() - changes.items())

    async def _write(self, changes: Mapping[str, str | None]) -> None:
        try:
            await self._node.change_pool_settings(SERVICE, changes)
        except RalnodeError:
            self.can_record = False
            raise
        self.can_record = True
        await self.load()

    def _below(self, prefix: str) -> dict[str, str]:
        start = f"{prefix}."
        return {key.removeprefix(start): value for key, value in self._values.items() if key.startswith(start)}


def _setting_of(target_id: str, cause: str) -> str:
    """Return the key of the setting which records that a cause was reported to a target."""
    prefix = "warned" if cause == ALMOST_FULL_KEY else "told"
    return f"{prefix}.{target_id}.{cause}"
