"""Runs one step of a push with enough peers, and replaces a peer that fails or is late by the next one."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import TypeAlias

from ralnode.api import NodeId, RalnodeError
from ralnode.engine.cluster.hosts import Machines
from ralnode.files.push.recipients import HEDGE_SECONDS, Recipients

Step: TypeAlias = Callable[[NodeId], Awaitable[None]]
"""A function that does something with one peer, and raises RalnodeError or OSError if the peer fails."""


async def on_enough_peers(
    step: Step, order: Sequence[NodeId], machine_count: int, recipients: Recipients, machines: Machines
) -> list[NodeId]:
    """Run a step with the first peers in `order`, until it has succeeded on this many machines. Return the peers with
    which it has succeeded.

    The step goes on with a late peer while the next one is tried. If the next one is quicker, the late one is passed over.

    A peer that seems too slow to be tried yet is pinged instead. If it is frozen too, it falls silent at about the same
    time as the first, so that their timeouts do not add up.
    """
    if len(order) == 1:  # tasks would only cost time
        return list(order) if await succeeds(step, order[0]) else []
    untried = list(order)
    done: list[NodeId] = []
    running: dict[asyncio.Task[bool], NodeId] = {}
    pings: dict[NodeId, asyncio.Task[bool]] = {}
    try:
        while machines.count(done) < machine_count:
            is_waiting = any(map(recipients.is_awaited, running.values()))
            for node in list(untried):
                hopeful = done + [each for each in running.values() if not recipients.is_late(each, node)]
                is_needed = machines.count(hopeful) < min(machine_count, machines.count([*hopeful, node]))
                if is_needed and recipients.is_ready(node):
                    untried.remove(node)
                    running[asyncio.create_task(succeeds(step, node), name="push to a peer")] = node
                elif is_waiting and node not in pings and recipients.may_ping(node):
                    pings[node] = asyncio.create_task(succeeds(recipients.ping, node), name="ping a peer")
            if not running:
                break
            timeout = HEDGE_SECONDS / 3 if untried or pings else None
            await asyncio.wait(running, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
            for task, node in list(running.items()):
                if task.done() and task.result():
                    done.append(node)
                if task.done() or node in recipients.silent:
                    task.cancel()
                    del running[task]
        for node in running.values():
            if order.index(node) < order.index(done[-1]):
                recipients.pass_over(node)
        return done
    finally:
        for task in (*running, *pings.values()):
            task.cancel()


async def succeeds(step: Step, node: NodeId) -> bool:
    """Run a step with one peer, and return False if the peer has failed."""
    try:
        await step(node)
    except RalnodeError, OSError:
        return False
    return True
