"""`Rivals` keeps the other machines' candidacies fresh, and the verdict of its neighbours on this machine's ports."""

from __future__ import annotations

import random
from collections.abc import Mapping
from typing import Final

from ralnode.api import NodeId
from ralnode.control.access import ControlAccess
from ralnode.core.clock import seconds_since_boot
from ralnode_address.election import Election
from ralnode_address.messages import Candidacy, TrialParams
from ralnode_address.networks import Networks
from ralnode_address.peers import ask_candidacies
from ralnode_address.standbys import holders_known_to
from ralnode_address.trials import answers, ask_for_trial

POLL_SECONDS: Final = 10.0
URGENT_POLL_SECONDS: Final = 2.0
"""The interval while this node may have to give up the name or to take it, and just after a change."""
_VERDICT_SECONDS: Final = 30.0
"""The time for which a verdict counts. It outlasts a takeover, during which no machine is known to be a neighbour."""


class Schedule:
    """Says when a question to the peers is due: regularly, and whenever the situation has changed. This class is pure."""

    def __init__(self) -> None:
        self._situation: object = None
        self._begun_at = self._changed_at = float("-inf")

    def begin(self, now: float, situation: object, *, is_urgent: bool) -> bool:
        """Tell whether to ask now. If so, the next interval begins."""
        if situation != self._situation:
            self._situation, self._changed_at = situation, now
        else:
            is_urgent |= now - self._changed_at < POLL_SECONDS  # the peers notice the same change a moment later
            if now - self._begun_at < (URGENT_POLL_SECONDS if is_urgent else POLL_SECONDS):
                return False
        self._begun_at = now
        return True


class Rivals:
    """One node's knowledge of the other candidates. Call `refresh` and `be_tried` every second."""

    def __init__(self, node: ControlAccess) -> None:
        self.asked_at = float("-inf")
        self.reached: NodeId | None = None
        self._node = node
        self._answers: dict[NodeId, Candidacy] = {}
        self._closed_ports: Mapping[str, int] = {}
        self._tried_at = float("-inf")
        self._polls, self._trials = Schedule(), Schedule()

    @property
    def closed_ports(self) -> Mapping[str, int]:
        """This machine's services at which its neighbours get no answer."""
        return self._closed_ports if seconds_since_boot() - self._tried_at < _VERDICT_SECONDS else {}

    def peers(self) -> dict[NodeId, Candidacy | None]:
        """Return the latest candidacy of each storing peer that is online."""
        return {peer: self._answers.get(peer) for peer in self._node.engine.live_storing()}

    async def refresh(self, own: Candidacy, election: Election, networks: Networks, page_port: int) -> None:
        suspect = election.suspect
        situation = (frozenset(self.peers()), own.heard_holders, own.held_url, own.lease.is_leased, suspect)
        if not self._polls.begin(seconds_since_boot(), situation, is_urgent=election.is_unsettled):
            return
        self._answers = await ask_candidacies(self._node)
        self.asked_at = seconds_since_boot()
        info = self._node.engine.node(suspect) if suspect else None
        hosts = [each.host for each in info.addresses if networks.is_neighbour(each.host)] if info else []
        self.reached = suspect if hosts and await answers(hosts[0], page_port) else None

    async def be_tried(self, own: Candidacy, host: str, ports: Mapping[str, int], *, is_urgent: bool) -> None:
        holders = holders_known_to(self._node.identity.id, own)
        neighbours = [peer for peer, each in self.peers().items() if each and holders & holders_known_to(peer, each)]
        params = TrialParams(host, tuple(ports.values()))
        if not self._trials.begin(seconds_since_boot(), (params, frozenset(neighbours)), is_urgent=is_urgent):
            return
        random.shuffle(neighbours)
        closed = await ask_for_trial(self._node, neighbours, params)
        if closed is not None:
            self._closed_ports = {name: port for name, port in ports.items() if port in closed}
            self._tried_at = seconds_since_boot()
