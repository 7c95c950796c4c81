"""Compares what the machines would serve at the pool's address. This module is pure.

A *standby* would serve all that the holder serves. Any candidate may hold the name, so that the page outlives the last
standby too, but the election prefers the candidate that serves most.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Set
from dataclasses import replace
from typing import Final, NamedTuple

from ralnode.api import NodeId
from ralnode.util.phrases import join_words
from ralnode_address.messages import PAGE, SMB, Candidacy

_RANK_MAX: Final = 4
"""The limit on the rank among equal candidates. Those that reach it may claim together, which the election settles."""
_INFERIOR_RANK: Final = 7
"""The rank that is added if another candidate serves more. It outlasts that candidate's longest wait for changes."""
_ESSENTIALS: Final = ("the files", "the SMB shares", "the IP address", "the latest changes")
"""What a holder should serve, the most important first."""


class Merit(NamedTuple):
    """What a machine would serve, in the words of the event log."""

    essentials: frozenset[str]
    extras: frozenset[str]

    @property
    def order(self) -> tuple[int, ...]:
        """A key that is greater for a better machine."""
        return (*(each in self.essentials for each in _ESSENTIALS), len(self.extras))


class Successor(NamedTuple):
    """A machine that is better than the holder."""

    node: NodeId
    advantage: str
    has_more_essentials: bool


def serves_drive(candidacy: Candidacy) -> bool:
    drive = candidacy.drive
    return drive is not None and not (drive.closed_because or drive.conflict or SMB in candidacy.closed_ports)


def _passwords_of(candidacy: Candidacy) -> set[str]:
    """Return the users who can sign in to a machine's shares."""
    return set(candidacy.drive.users) if candidacy.drive and serves_drive(candidacy) else set()


def merit_of(candidacy: Candidacy, users: Set[str]) -> Merit:
    """Judge a machine. Only the passwords of `users` count."""
    passwords = _passwords_of(candidacy) & users
    has_page = PAGE not in candidacy.closed_ports
    if candidacy.has_failed_disk or not (passwords or has_page):
        return Merit(frozenset(), frozenset())
    served = (True, bool(passwords), not candidacy.lease_obstacle, not candidacy.unfitness)
    essentials = frozenset(each for each, is_served in zip(_ESSENTIALS, served, strict=True) if is_served)
    extras = {f"the user {user}" for user in passwords} | ({PAGE, *candidacy.ports} - candidacy.closed_ports.keys())
    return Merit(essentials, frozenset(extras))


def holders_known_to(node: NodeId, candidacy: Candidacy) -> set[str]:
    """Return the ids, in hexadecimal, of the holders on a machine's network. It may be one of them."""
    return {*candidacy.heard_holders, node.hex()} if candidacy.held_url else set(candidacy.heard_holders)


def are_apart(node: NodeId, own: Candidacy, peer: NodeId, other: Candidacy) -> bool:
    """Tell whether two machines follow different holders, so that they are at different sites or on different islands."""
    here, there = holders_known_to(node, own), holders_known_to(peer, other)
    return bool(here and there and here.isdisjoint(there))


def find_rank(me: NodeId, own: Candidacy, peers: Mapping[NodeId, Candidacy | None], users: Set[str]) -> int:
    """Return the number of seconds for which this node leaves a vacant name to the others.

    `peers` has the storing nodes that are online. One whose candidacy is unknown counts as an equal.
    """
    own_order = merit_of(own, users).order
    ahead_count = 0
    has_superior = False
    for peer, candidacy in peers.items():
        if candidacy is not None and (candidacy.obstacle or candidacy.held_url):
            continue
        order = own_order if candidacy is None else merit_of(candidacy, users).order
        has_superior |= order > own_order
        ahead_count += order > own_order or (order == own_order and peer < me)
    return min(ahead_count, _RANK_MAX) + _INFERIOR_RANK * has_superior


def find_better(
    holder: NodeId, own: Candidacy, peers: Mapping[NodeId, Candidacy | None], users: Set[str]
) -> Successor | None:
    """Find the best candidate on the holder's network that serves more than it, and lacks nothing essential that it has."""
    own_merit = merit_of(own, users)
    merits = {  # a gateway that the holder does not even run is no reason to move
        peer: merit_of(
            replace(each, ports={name: port for name, port in each.ports.items() if name in own.ports}), users
        )
        for peer, each in peers.items()
        if each is not None and not each.obstacle and holder.hex() in each.heard_holders
    }
    for peer in sorted(merits, key=lambda each: merits[each].order, reverse=True):
        essentials, extras = merits[peer]
        if essentials > own_merit.essentials:
            gained = essentials - own_merit.essentials
            return Successor(peer, min(gained, key=_ESSENTIALS.index), has_more_essentials=True)
        if essentials == own_merit.essentials and extras > own_merit.extras:
            return Successor(peer, join_words(sorted(extras - own_merit.extras)), has_more_essentials=False)
    return None


def find_holder(candidacies: Mapping[NodeId, Candidacy]) -> NodeId | None:
    """Return the holder that the family most likely uses. Each site and each island has its own."""

    def likelihood(node: NodeId) -> tuple[bool, ...]:
        own = candidacies[node]
        return (not own.lease.is_cut_off, own.lease.is_leased, serves_drive(own))

    return max(sorted(node for node, each in candidacies.items() if each.held_url), key=likelihood, default=None)


def find_faults(candidacy: Candidacy, *, has_smb: bool) -> list[str]:
    """Say why a machine is unfit, whoever holds the name. Each text ends with its remedy."""
    texts = [candidacy.unfitness]
    if has_smb and candidacy.drive is not None:
        texts.append(candidacy.drive.conflict or candidacy.drive.closed_because)
    texts += [_describe_closed(name, port) for name, port in candidacy.closed_ports.items() if name in (PAGE, SMB)]
    return list(filter(None, texts))


def find_shortcomings(
    candidacies: Mapping[NodeId, Candidacy],
    node: NodeId,
    users: Set[str],
    *,
    has_smb: bool,
) -> list[str]:
    """Say what a candidate, or a holder, lacks for serving everything. A candidate that lacks nothing is a standby."""
    own, holder = candidacies[node], find_holder(candidacies)
    if holder is not None and holder != node and holder.hex() not in own.heard_holders:
        return ["it does not hear the holder; put both on one network, and let multicast DNS pass between them"]
    texts = [own.lease_obstacle, *find_faults(own, has_smb=has_smb)]
    if holder is None:
        return list(filter(None, texts))
    texts += _compare_gateways(own, candidacies[holder], is_holder=node == holder)
    missing = (_passwords_of(candidacies[holder]) & users) - _passwords_of(own)
    if missing and serves_drive(own):
        remedy = "`sudo ralnode smb list` there prints the command that sends it"
        texts.append(f"it lacks the SMB password of {join_words(sorted(missing))}; {remedy}")
    return list(filter(None, texts))


def _compare_gateways(own: Candidacy, holder: Candidacy, *, is_holder: bool) -> Iterator[str]:
    """Name the gateways that a machine lacks. One whose port is closed at the holder too keeps no machine from standing by."""
    for gateway, port in holder.ports.items():
        if own.ports.get(gateway) != port:
            yield f"its gateway {gateway} does not listen at port {port}; see [gateway.{gateway}] in its ralnode.toml"
        elif gateway in own.closed_ports and (is_holder or gateway not in holder.closed_ports):
            yield _describe_closed(gateway, port)


def _describe_closed(service: str, port: int) -> str:
    remedy = ", and check that its Samba admits the network" if service == SMB else ""
    return f"other machines get no answer at its TCP port {port} ({service}); open that port in its firewall{remedy}"
