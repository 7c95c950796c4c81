"""Options, messages, and the parameters and answers of the node commands. No answer holds a whole URL."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from ralnode.api import UnavailableError

SERVICE: Final = "notify"


class DeliveryError(UnavailableError):
    """A target did not take a message. The text holds no secret, and nothing that the server said."""


PARTLY_SENT: Final = "the server refused mail to"
"""Begins the text of a DeliveryError when the other recipients have the message. Only text passes the relay."""


@dataclass(frozen=True, slots=True)
class NotifyOptions:
    """`[service.notify]` in the configuration."""

    delay_seconds: float = 600.0
    """How long a problem must last before it is told. Longer than a reboot."""
    heartbeat_seconds: float = 300.0
    """Between two calls of a heartbeat URL."""

    def __post_init__(self) -> None:
        if min(self.delay_seconds, self.heartbeat_seconds) < 1:
            raise ValueError("delay and heartbeat must be at least 1s")

    @property
    def step_seconds(self) -> float:
        """Between two looks at the status. It is also the time that a claim gets to reach the other machines."""
        return min(5.0, self.delay_seconds / 4)

    @property
    def settle_seconds(self) -> float:
        """How long a problem must be gone to count as ended; and the first pause after a failed delivery."""
        return min(60.0, self.delay_seconds / 2)


@dataclass(frozen=True, slots=True)
class Message:
    event: str
    """problem, resolved, test or heartbeat."""
    title: str = ""
    text: str = ""
    machine: str = ""
    """The sender."""
    health: str = ""
    problems: tuple[str, ...] = ()
    """All that are open."""
    id: str = ""
    """Stays the same when one machine tries again, so that a mail program can tell a duplicate."""


@dataclass(frozen=True, slots=True)
class AddParams:
    url: str = field(repr=False)
    heartbeat: bool = False


@dataclass(frozen=True, slots=True)
class RemoveParams:
    id: str


@dataclass(frozen=True, slots=True)
class TrialParams:
    id: str


@dataclass(frozen=True, slots=True)
class TargetStatus:
    id: str
    kind: str
    """ntfy, mail, webhook or heartbeat."""
    address: str
    """The URL without its secrets."""
    failure: str = ""
    """Why the last delivery failed."""


@dataclass(frozen=True, slots=True)
class Overview:
    targets: tuple[TargetStatus, ...]
    delay_seconds: float
    heartbeat_seconds: float
    can_record: bool
    """Whether this node can write to the pool what it has sent."""


@dataclass(frozen=True, slots=True)
class Trial:
    """One test of one target from one machine."""

    machine: str
    id: str
    address: str
    outcome: str
    """sent, failed, or skipped: that machine sends no notifications."""
    reason: str = ""
