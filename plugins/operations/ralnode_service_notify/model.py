"""The data types of the notify plugin: its options, its messages, and the parameters and results of its commands.

No result holds a target's whole URL, because that is a secret.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from ralnode.api import UnavailableError

SERVICE: Final = "notify"


class DeliveryError(UnavailableError):
    """A target did not take a message. The text holds no secret, and nothing that the server said."""


class PartlySentError(DeliveryError):
    """Some recipients did get the mail, so it must not be sent again."""


ALMOST_FULL_KEY: Final = "almost-full"
"""The key of the cause that the pool is almost full."""


@dataclass(frozen=True, slots=True)
class NotifyOptions:
    """`[service.notify]` in the configuration."""

    delay_seconds: float = 600.0
    """A problem is reported once it has lasted this long. The default, which you can also write as `delay = "10min"`,
    is longer than a reboot.
    """
    heartbeat_seconds: float = 300.0
    """The node calls each heartbeat URL at this interval."""

    def __post_init__(self) -> None:
        if min(self.delay_seconds, self.heartbeat_seconds) < 1:
            raise ValueError("delay and heartbeat must be at least 1s")

    @property
    def step_seconds(self) -> float:
        """The interval between checks of the status, and the time that a claim gets to reach the other machines."""
        return min(5.0, self.delay_seconds / 4)

    @property
    def settle_seconds(self) -> float:
        """The time for which a problem must be gone to count as ended, and the first pause after a failed delivery."""
        return min(60.0, self.delay_seconds / 2)


@dataclass(frozen=True, slots=True)
class Message:
    """One notification, independent of how it is delivered."""

    event: str
    """One of problem, resolved, test or heartbeat."""
    title: str = ""
    text: str = ""
    machine: str = ""
    """The name of the sending machine."""
    health: str = ""
    problems: tuple[str, ...] = ()
    """The texts of the problems that are still open."""
    id: str = ""
    """An id that stays the same when one machine retries, so that a mail program can detect a duplicate."""


@dataclass(frozen=True, slots=True)
class AddParams:
    url: str = field(repr=False)
    heartbeat: bool = False
    name: str = ""


@dataclass(frozen=True, slots=True)
class TargetParams:
    """The parameters of the commands that remove or test one target."""

    id: str


@dataclass(frozen=True, slots=True)
class TargetStatus:
    id: str
    kind: str
    """One of ntfy, mail, webhook or heartbeat."""
    address: str
    """The URL without its secrets."""
    failure: str = ""
    """The reason why the last delivery or test failed, or empty."""
    name: str = ""
    """The name that an admin gave it, since its address may look like another's."""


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
    """One of sent, failed or skipped. A machine is skipped if it is unreachable or has no notifications."""
    reason: str = ""
