"""Reports the service's other disks that are locked. Their nodes cannot start, and so cannot say that themselves."""

from __future__ import annotations

import asyncio
from collections.abc import Set
from contextlib import suppress
from pathlib import Path
from typing import Final

from ralnode.api import RalnodeError
from ralnode.api.problems import DISK_LOCKED, Problem
from ralnode.core.config.effective import load
from ralnode.engine.pool_view import PoolView
from ralnode.identity.fscrypt import is_locked
from ralnode.internal.system.layout import Layout
from ralnode.util.ticks import next_tick

_POLL_SECONDS: Final = 2.0


class LockedDisks:
    """The locked disks that this node reports. Of a machine's running nodes, the first by name does that."""

    def __init__(self, engine: PoolView, config_file: Path | None) -> None:
        self._engine = engine
        self._config_file = config_file
        self._names: tuple[str, ...] = ()

    def problems(self) -> list[Problem]:
        names = self._names
        return [Problem(DISK_LOCKED, len(names), ", ".join(names), machines=names)] if names else []

    async def run(self) -> None:
        while True:
            absent = self._absent_neighbours()
            self._names = await asyncio.to_thread(self._find_locked, absent) if absent else ()
            await next_tick(_POLL_SECONDS)

    def _absent_neighbours(self) -> set[str]:
        """Name the nodes of this machine that do not run, unless another node is to report them."""
        engine, me = self._engine, self._engine.me
        absent = set()
        for info in engine.nodes():
            if info.host != me.host or info.id == me.id or not engine.is_member(info):
                continue
            if not engine.liveness(info.id).is_live:
                absent.add(info.name)
            elif info.name < me.name:
                return set()
        return absent

    def _find_locked(self, names: Set[str]) -> tuple[str, ...]:
        if self._config_file is None:
            return ()
        layout = Layout(self._config_file.parent.parent.parent)  # a service's file is in /etc/ralnode
        locked = []
        for config in layout.configs:
            with suppress(RalnodeError, OSError):  # `doctor` reports a faulty configuration
                options = load({}, path=config).node
                if options.name in names and options.data_dir and is_locked(options.data_dir):
                    locked.append(options.name)
        return tuple(sorted(locked))
