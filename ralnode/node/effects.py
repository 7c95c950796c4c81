"""Routes each effect of the engine to the part of the node that carries it out.

The core loop calls `Dispatcher.carry_out` after every turn. No handler waits: slow work runs as a task, and reports
back through the inbox.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from typing import Any, Final

from ralnode.api import ConfigError, SendDatagram
from ralnode.blocks.fetch import Fetches
from ralnode.blocks.inventory import Inventory
from ralnode.core.loop.peer_exchange import PeerExchanges
from ralnode.core.loop.state_saver import StateSaver
from ralnode.engine import events as ev
from ralnode.engine.events import Effect
from ralnode.namespace.service.peer_sync import NamespaceSync
from ralnode.node.planner_switch import PlannerSwitch

LEVELS: Final = {"debug": logging.DEBUG, "info": logging.INFO, "warning": logging.WARNING, "error": logging.ERROR}


class Dispatcher:
    """The table from each type of effect to its handler."""

    def __init__(
        self,
        saver: StateSaver,
        exchanges: PeerExchanges,
        planning: PlannerSwitch,
        fetches: Fetches,
        inventory: Inventory,
        send: Callable[[SendDatagram], None],
        namespace_sync: NamespaceSync,
        fail: Callable[[BaseException], None],
        log: logging.Logger,
    ) -> None:
        self._handlers: dict[type, Callable[[Any], None]] = {
            SendDatagram: send,
            ev.SyncWith: exchanges.begin,
            ev.ReplySync: exchanges.reply,
            ev.SaveState: saver.save,
            ev.PullNames: namespace_sync.begin,
            ev.ComputePlan: planning.begin_plan,
            ev.LoadPlanner: planning.begin_load,
            ev.FetchInterior: inventory.begin_interior,
            ev.ListBlocks: inventory.begin_list,
            ev.KeepBlocks: inventory.begin_keep,
            ev.FindEvicted: inventory.begin_evicted,
            ev.ReleaseBlocks: inventory.begin_release,
            ev.FetchBlocks: fetches.begin_fetch,
            ev.CopyLinked: fetches.begin_copy,
            ev.CancelFetch: lambda effect: fetches.cancel(effect.task),
            ev.CancelInterior: lambda effect: inventory.cancel_interior(effect.peer),
            ev.DeleteBlocks: inventory.begin_delete,
            ev.ListCopies: inventory.begin_copies,
            ev.GiveUp: lambda effect: fail(ConfigError(effect.reason)),
            ev.Report: lambda effect: log.log(LEVELS[effect.level], "%s", effect.text),
        }

    def carry_out(self, effects: Sequence[Effect]) -> None:
        """Call the handler of each effect, in order."""
        for effect in effects:
            self._handlers[type(effect)](effect)
