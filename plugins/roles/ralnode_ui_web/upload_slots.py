"""The queue in which the page's uploads wait. It bounds their memory, and shares the slots fairly between people."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field

from ralnode_ui_web.bounds import UPLOADS_MAX, UPLOADS_SHARED_MAX


@dataclass(eq=False, slots=True)
class Ticket:
    """One upload's place in the queue. `admitted` is set when it has a slot."""

    person: str
    admitted: asyncio.Event = field(default_factory=asyncio.Event)


class UploadSlots:
    """Gives each free slot to the person with the fewest running uploads, and among equals to the longest waiting.

    The slots beyond `UPLOADS_SHARED_MAX` are only for people who have none, so a photo does not wait for somebody
    else's films. The limits on connections bound the length of the queue.
    """

    def __init__(self) -> None:
        self._waiting: list[Ticket] = []
        self._running: list[Ticket] = []

    def enter(self, person: str) -> Ticket:
        """Join the queue. The caller must `leave` it, whether or not the ticket was admitted."""
        self._waiting.append(ticket := Ticket(person))
        self._admit()
        return ticket

    def leave(self, ticket: Ticket) -> None:
        (self._running if ticket.admitted.is_set() else self._waiting).remove(ticket)
        self._admit()

    def _admit(self) -> None:
        while self._waiting:
            ticket = min(self._waiting, key=self._slot_count_of_owner)
            if len(self._running) >= (UPLOADS_SHARED_MAX if self._slot_count_of_owner(ticket) else UPLOADS_MAX):
                return
            self._waiting.remove(ticket)
            self._running.append(ticket)
            ticket.admitted.set()

    def _slot_count_of_owner(self, ticket: Ticket) -> int:
        return sum(each.person == ticket.person for each in self._running)
