"""Handles the control commands that administer a node or the cluster: stopping, forgetting, sharing, peer hints, the
cluster secret, scrubs, accepting an old list of files, and sign-in. Commands that change a node's space are in
departure.py.
"""

from __future__ import annotations

import asyncio
import os
from contextlib import suppress
from dataclasses import asdict
from functools import partial
from typing import Final, Protocol

from ralnode.api import (
    Address,
    Liveness,
    ManagedUi,
    NodeId,
    NodeInfo,
    NotFoundError,
    RalnodeError,
    RefusedError,
    Ui,
    UnavailableError,
    UsageError,
)
from ralnode.api.problems import LIST_WITHHELD
from ralnode.catch_up.members import is_on_this_machine
from ralnode.control.access import ControlAccess
from ralnode.control.commands.declaration import command
from ralnode.control.commands.lookup import ask_peer, find_dead_node, find_node
from ralnode.control.commands.revocation import describe_unreached
from ralnode.dag import cid
from ralnode.engine.pool_view import PoolView
from ralnode.identity.identity import SECRET_BYTES
from ralnode.identity.join_code import JoinCode
from ralnode.internal import jobs
from ralnode.protocol import answers, parameters
from ralnode.protocol.jsonable import from_jsonable, to_jsonable
from ralnode.util.optional import offers
from ralnode.util.phrases import listed

NO_PAGE: Final = "this node has no status page with sign-in; see [use] ui in the configuration"
_SHARE_POLLS_MAX: Final = 50
"""The number of times that `share` checks, at intervals of 0.1 s, whether all live nodes have learned of the change,
and whether a gateway that the LAN may read has opened its port.
"""


class ManagedPage(Ui, ManagedUi, Protocol):
    """A page that people sign in to."""


class HasPublicUrl(Protocol):
    """An optional extension of `Ui`, for a page that other people reach under another address."""

    @property
    def public_url(self) -> str: ...


@command("stop", from_page=True)
async def stop(node: ControlAccess, params: parameters.StopParams) -> answers.StopAnswer:
    away_seconds = None if params.away_minutes is None else params.away_minutes * 60
    end_soon = node.admin.restart_soon if params.restart else node.admin.stop_soon
    await end_soon(away_seconds)
    return answers.StopAnswer(node.engine.me.name, away_seconds, os.getpid())


@command("forget", from_page=True)
async def forget(node: ControlAccess, params: parameters.NodeParams) -> answers.ForgottenAnswer:
    """Remove a dead node from the cluster. Raise RefusedError if it is online."""
    found = find_dead_node(node.engine, params.node)
    own_jobs = await node.namespace.read(partial(jobs.read_jobs_to_repeat, node=found.id))
    repeated_jobs = []
    for successor in [info.id for info in node.engine.nodes() if info.replaces == found.id]:
        repeated_jobs += await node.namespace.read(partial(jobs.read_jobs_to_repeat, node=successor))
    left_jobs = [job for job in own_jobs if job not in repeated_jobs]
    await node.admin.forget(found.id)
    if own_jobs:
        with suppress(RalnodeError):  # nothing shows the jobs of a node that is no member
            await node.namespace.remove(partial(jobs.write_jobs, node=found.id, jobs=()))
    return answers.ForgottenAnswer(found.name, cid.peer_id(found.id), tuple(jobs.describe_steps(left_jobs)))


@command("share", from_page=True)
async def share(node: ControlAccess, params: parameters.ShareParams) -> answers.ShareAnswer:
    """Show who may read files without a password, or change it for the whole cluster."""
    if params.readers is not None:
        await node.admin.share(params.readers)
        for _ in range(_SHARE_POLLS_MAX):
            have_all_learned = set(node.engine.live()).isdisjoint(node.engine.unaware_of_sharing())
            awaits_gateway = node.readers() == "lan" and not all(each.port for each in node.open_gateways())
            if have_all_learned and not awaits_gateway:
                break
            await asyncio.sleep(0.1)
    is_own = node.config.node.readers is not None
    url = ""
    if gateway := next((each for each in node.open_gateways() if each.port), None):
        host = gateway.host if node.engine.me.laptop else node.engine.me.addresses[0].host
        url = f"http://{Address(host, gateway.port)}"
    return answers.ShareAnswer(
        node.engine.readers, node.engine.me.name, node.readers(), is_own, url, _describe_unaware_nodes(node.engine)
    )


def _describe_unaware_nodes(engine: PoolView) -> str:
    """Return a sentence that names the nodes which have not learned who may read files, or an empty string."""
    names = sorted(info.name for info in map(engine.node, engine.unaware_of_sharing()) if info is not None)
    if not names:
        return ""
    is_one = len(names) == 1
    stay = "files stay readable there" if engine.readers == "members" else "other devices cannot read files there"
    return (
        f"{listed(names)} {'is' if is_one else 'are'} offline and {'has' if is_one else 'have'} not heard of this yet: {stay} until "
        f"{'it has' if is_one else 'they have'}."
    )


# The answer holds the pool's new secret, so only the machine's owners may ask.
@command("rotate", from_peer=False)
async def rotate(node: ControlAccess, params: parameters.RotateParams) -> answers.RotatedAnswer:
    """Give this node and the named ones a new cluster secret.

    Raise UnavailableError, with nothing changed, if a named node is offline or does not accept the secret.
    """
    engine = node.engine
    named = {found.id: found for found in (find_node(engine.nodes(), name) for name in params.nodes)}
    named.pop(engine.me.id, None)
    alive = {info.id for info in engine.nodes() if engine.liveness(info.id) is Liveness.ALIVE}
    for found in named.values():
        if found.id not in alive:
            raise UnavailableError(
                f"cannot change the pool's secret: {found.name} is offline. Nothing was changed. Leave it out, and let "
                "it join again with the new code"
            )

    async def send_secret(found: NodeInfo, secret: bytes) -> None:
        await ask_peer(node, found.id, "keep_secret", {"secret": secret.hex()})

    secret = await node.rotation.begin(tuple(named.values()), send_secret)
    others = [info for info in engine.nodes() if info.id != engine.me.id and info.id not in named]
    return answers.RotatedAnswer(
        code=JoinCode(secret, engine.me.addresses).encode(),
        nodes=(engine.me.name, *(found.name for found in named.values())),
        offline=tuple(info.name for info in others if info.id not in alive),
        left_out=tuple(info.name for info in others if info.id in alive),
    )


@command("keep_secret")
async def keep_secret(node: ControlAccess, params: parameters.SecretParams) -> answers.DoneAnswer:
    """Save the new cluster secret that the node running `rotate` has sent."""
    try:
        secret = bytes.fromhex(params.secret)
    except ValueError:
        secret = b""
    if len(secret) != SECRET_BYTES:
        raise UsageError("this is not a pool's secret. Nothing was changed")
    await node.rotation.keep(secret)
    return answers.DoneAnswer(node.engine.me.name)


def page_of(node: ControlAccess) -> ManagedPage | None:
    """Return the node's status page if it supports sign-in, else None."""
    return next((each.service for each in node.pages if isinstance(each.service, ManagedUi)), None)


def public_page_url(node: ControlAccess) -> str:
    """Return the address of this node's page that is given to other people, or "" without a page."""
    page = page_of(node)
    if page is None:
        return ""
    public_url = page.public_url if offers(page, HasPublicUrl) else ""
    return public_url or page.url


# This gives access to the page, and through it to the pool's secret, so only the machine's owners may ask.
@command("page", from_peer=False)
async def page(node: ControlAccess, params: parameters.PageParams) -> answers.PageAnswer:
    """Show or change who may sign in to this node's status page. Only the control socket may send this."""
    page = page_of(node)
    if page is None:
        raise NotFoundError(NO_PAGE)
    table = await page.administer(params.action, asdict(params))
    await node.admin.announce_page_url()
    notes = await describe_unreached(node) if params.action in ("password", "remove_password") else ()
    return from_jsonable(answers.PageAnswer, to_jsonable({**table, "page_url": page.url, "notes": notes}))


@command("hint_peer")
async def hint_peer(node: ControlAccess, params: parameters.HintParams) -> answers.DoneAnswer:
    await node.admin.hint(params.addresses)
    return answers.DoneAnswer(node.engine.me.name)


def join_code(node: ControlAccess) -> str:
    """Return the pool's join code, with the addresses on which this node's transport listens."""
    return JoinCode(node.identity.cluster_secret, node.engine.me.addresses).encode()


# The answer holds the pool's secret, so only the machine's owners and the admins of its page may ask.
@command("invite", from_peer=False, from_page=True)
async def invite(node: ControlAccess, _params: parameters.Nothing) -> answers.InviteAnswer:
    return answers.InviteAnswer(join_code(node), node.config.node.group)


@command("verify", from_page=True)
async def verify(node: ControlAccess, params: parameters.VerifyParams) -> answers.VerifyAnswer:
    """Control or show this node's scrub, of which there is one at a time, or accept a loss or an old list."""
    job = node.verify_job
    if params.action == "start":
        await job.start(params.bytes_per_second)
    elif params.action == "stop":
        await job.stop()
    elif params.action == "pause":
        job.pause()
    elif params.action == "resume":
        job.resume()
    elif params.action == "accept-loss":
        if not node.engine.content_set.is_lost and not node.engine.content_set.differing_count:
            raise RefusedError(f"no names are missing on {node.engine.me.name}. Nothing was changed")
        await node.namespace_db.accept_loss()
        node.log_event("warning", "the owner has accepted the loss of names: blocks of no known file may now be freed")
    elif params.action == "accept-list":
        await accept_list_of_machine(node)
    elif params.action == "accept-disk-list":
        await accept_list_of_disk(node)
    state = job.state
    return answers.VerifyAnswer(
        node=node.engine.me.name,
        state=state.state,
        checked_count=state.progress.checked_count,
        total_count=state.progress.total_count,
        checked_bytes=state.progress.checked_bytes,
        bad=tuple(map(cid.to_text, state.bad)),
        bad_count=state.bad_count,
        reason=state.reason,
        ended_unix_ms=state.ended_unix_ms,
        due_unix_ms=state.due_unix_ms,
        names=state.names,
        quarantined_count=len(state.progress.quarantined),
        recovered_count=state.progress.recovered_count,
    )


async def accept_list_of_machine(node: ControlAccess) -> None:
    """Accept the list on every running disk of this machine. Raise RefusedError if none of them withholds it."""
    withholding_disks = [peer for peer in node.engine.live_others() if _is_withholding_disk(node.engine, peer)]
    if not node.catch_up.withholds_list() and not withholding_disks:
        raise RefusedError(f"{node.engine.me.name} does not withhold its list of files. Nothing was changed")
    await accept_list_of_disk(node)
    for peer in withholding_disks:
        await ask_peer(node, peer, "verify", {"action": "accept-disk-list"})


async def accept_list_of_disk(node: ControlAccess) -> None:
    """Accept this node's list if it is withheld, and return once that is on the disk."""
    if node.catch_up.withholds_list():
        node.catch_up.accept_list()
        await node.saver.flush()
        node.log_event("warning", "the owner has accepted the list of files, although it may lack changes")


def _is_withholding_disk(engine: PoolView, peer: NodeId) -> bool:
    info = engine.node(peer)
    if info is None or not is_on_this_machine(engine, peer):
        return False
    return any(problem.kind == LIST_WITHHELD for problem in info.problems)
