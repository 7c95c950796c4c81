"""`Rivals` keeps the other machines' candidacies fresh, and answers the election's questions about them.

It asks only if the pool has an IP address or SMB. Otherwise all candidates serve the same.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final

from ralnode.api import NodeId
from ralnode.control.access import ControlAccess
from ralnode_address import standbys
from ralnode_address.messages import Candidacy
from ralnode_address.peers import ask_candidacies

POLL_SECONDS: Final = 15.0
URGENT_POLL_SECONDS: Final = 2.0
"""The interval while this node may have to give up the name, or to take it from a holder that it cannot hear."""
PATIENCE_SECONDS: Final = 5.0
"""The time for which a standby must serve more before the holder yields. A new password reaches machines a moment apart."""


class Rivals:
    """One node's knowledge of the other candidates. `own_candidacy` returns its own."""

    def __init__(self, node: ControlAccess, own_candidacy: Callable[[], Candidacy]) -> None:
        self.unheard_holder: NodeId | None = None
        """A member that has the pool's IP address on this LAN, although multicast DNS brings no word from it."""
        self._node = node
        self._own_candidacy = own_candidacy
        self._answers: dict[NodeId, Candidacy] = {}
        self._asked_at = float("-inf")
        self._last_situation: object = None
        """The situation at the last poll. A change of it makes the next one due."""
        self._outdone_since: float | None = None
        """The time of the poll since which a standby has served more than this holder."""

    async def refresh(self) -> None:
        """Ask the peers if that is due. Call this every second."""
        own = self._own_candidacy()
        situation = (frozenset(self._node.engine.live_storing()), own.heard_holders, own.held_url, own.lease.is_leased)
        interval_seconds = URGENT_POLL_SECONDS if self._is_urgent(own) else POLL_SECONDS
        if situation == self._last_situation and time.monotonic() - self._asked_at < interval_seconds:
            return
        self._answers = await ask_candidacies(self._node)
        self._asked_at = time.monotonic()
        self._last_situation = situation
        self.unheard_holder = self._find_unheard_holder()
        if not self._is_outdone():
            self._outdone_since = None
        elif self._outdone_since is None:
            self._outdone_since = self._asked_at

    def forget(self) -> None:
        """Drop all answers, because the pool no longer needs them."""
        self._answers = {}
        self._last_situation = self._outdone_since = self.unheard_holder = None

    def candidacies(self) -> dict[NodeId, Candidacy]:
        """Return the latest candidacy of each node that is online, this one included."""
        live = self._node.engine.live()
        answers = {peer: answer for peer, answer in self._answers.items() if peer in live}
        return answers | {self._node.identity.id: self._own_candidacy()}

    def rank(self) -> int:
        peers = {peer: self._answers.get(peer) for peer in self._node.engine.live_storing()}
        peers.pop(self._node.identity.id, None)
        return standbys.find_rank(self._node.identity.id, self._own_candidacy(), peers)

    def should_yield(self) -> bool:
        """Tell whether this holder should give up the name."""
        has_waited = self._outdone_since is not None and self._asked_at - self._outdone_since >= PATIENCE_SECONDS
        return self.unheard_holder is not None or (has_waited and self._is_outdone())

    def is_name_taken(self) -> bool:
        """Tell whether a holder exists on this LAN that multicast DNS does not show."""
        return self.unheard_holder is not None

    def lacks_standby(self) -> bool:
        """Tell whether the pool has SMB and a holder, but no machine that stands by."""
        candidacies = self.candidacies()
        holder = standbys.find_holder(candidacies)
        if holder is None or self._last_situation is None or not self._has_smb():
            return False
        return not standbys.find_standbys(candidacies, holder, has_smb=True)

    def _has_smb(self) -> bool:
        drive = self._own_candidacy().drive
        return drive is not None and drive.pool_has_smb

    def _is_urgent(self, own: Candidacy) -> bool:
        lacks_drive = self._has_smb() and not standbys.merit_of(own).serves_drive
        lacks_lease = bool(own.lease_obstacle or own.lease.occupant)
        may_yield = bool(own.held_url) and (lacks_drive or lacks_lease or self._outdone_since is not None)
        return may_yield or self.unheard_holder is not None

    def _is_outdone(self) -> bool:
        """Tell whether this node holds the name while a standby would serve more."""
        me = self._node.identity.id
        candidacies = self.candidacies()
        if not candidacies[me].held_url:
            return False
        own_merit = standbys.merit_of(candidacies[me])
        ready = standbys.find_standbys(candidacies, me, has_smb=self._has_smb())
        return any(standbys.merit_of(candidacies[each]) > own_merit for each in ready)

    def _find_unheard_holder(self) -> NodeId | None:
        """Find the member that has answered this machine's ARP probe, or keep the known one while it has the lease."""
        candidacies = self.candidacies()
        own = candidacies.pop(self._node.identity.id)
        for peer, each in candidacies.items():
            is_neighbour = peer == self.unheard_holder or each.lease.hardware_address == own.lease.occupant
            if each.held_url and each.lease.is_leased and is_neighbour and peer.hex() not in own.heard_holders:
                return peer
        return None
