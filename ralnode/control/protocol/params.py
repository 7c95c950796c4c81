"""What each control command may be told: frozen dataclasses that `ralnode.core.config.parsing` fills strictly."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from ralnode.api import Address, Readers
from ralnode.api.damaged import PAGE_FILES_MAX
from ralnode.api.finding import Search
from ralnode.api.limits import ABSENCE_DAYS_MAX

AWAY_MINUTES_MAX = ABSENCE_DAYS_MAX * 24 * 60


@dataclass(frozen=True, slots=True)
class Nothing:
    """No parameters."""


@dataclass(frozen=True, slots=True)
class PathParams:
    path: str = ""
    """NAME or NAME/path, as people see it."""


@dataclass(frozen=True, slots=True)
class ListParams:
    path: str = ""
    start: str = ""
    """What the page before said in `next`."""
    limit: int = 1000

    def __post_init__(self) -> None:
        if not 1 <= self.limit <= 10_000:
            raise ValueError(f"limit = {self.limit}: must be from 1 to 10,000")


@dataclass(frozen=True, slots=True)
class DamagedParams:
    path: str = ""
    start: str = ""
    """What the page before said in `next`."""
    limit: int = PAGE_FILES_MAX


@dataclass(frozen=True, slots=True)
class FindParams:
    path: str
    words: str
    limit: int = 1000
    start: str = ""
    """What the page before said in `next`."""


@dataclass(frozen=True, slots=True)
class WalkParams(Search):
    path: str = ""
    """PATH or PATH@TIME."""
    start: str = ""


@dataclass(frozen=True, slots=True)
class UsageParams:
    path: str = ""
    """PATH or PATH@TIME."""
    depth: int = 1
    start: str = ""

    def __post_init__(self) -> None:
        if self.depth < 0:
            raise ValueError(f"depth = {self.depth}: must not be negative")


@dataclass(frozen=True, slots=True)
class RemoveParams:
    path: str
    now: bool = False
    """For good, with all versions: nothing goes into the trash."""


@dataclass(frozen=True, slots=True)
class UndeleteParams:
    path: str = ""
    trash_later: bool = False
    """With PATH@TIME: move what came later to the trash."""


@dataclass(frozen=True, slots=True)
class EmptyTrashParams:
    path: str | None = None
    """Left out: the whole trash. Earlier releases refuse the key, so they never empty more than was asked."""

    def __post_init__(self) -> None:
        if self.path is not None and not self.path.strip("/"):
            raise ValueError("the path is empty; leave it out to empty the whole trash. Nothing was changed")


@dataclass(frozen=True, slots=True)
class SetParams:
    path: str
    settings: Any = field(default_factory=dict)
    """A `PolicyChange`."""
    create: bool = False

    def __post_init__(self) -> None:
        if not isinstance(self.settings, dict):
            raise TypeError("settings must be an object")


@dataclass(frozen=True, slots=True)
class MoveParams:
    old: str
    new: str
    replaces: bool = False


@dataclass(frozen=True, slots=True)
class NodeParams:
    node: str
    """Name or peer id."""


@dataclass(frozen=True, slots=True)
class ReplaceParams:
    node: str
    """Name or peer id of the old machine."""
    one_copy: bool = False
    """Accept that some files are on one machine only afterwards."""


@dataclass(frozen=True, slots=True)
class ShareParams:
    readers: Readers | None = None
    """Left out: only show."""


@dataclass(frozen=True, slots=True)
class RotateParams:
    nodes: tuple[str, ...] = ()
    """Who shall have the new secret beside this node: names or peer ids."""


@dataclass(frozen=True, slots=True)
class SecretParams:
    secret: str = field(repr=False)
    """In hexadecimal."""


@dataclass(frozen=True, slots=True)
class CapacityParams:
    capacity_bytes: int | None = None
    """Left out: only show."""
    one_copy: bool = False
    """Accept that some files are on one machine only afterwards."""


@dataclass(frozen=True, slots=True)
class StopParams:
    away_minutes: float | None = None

    def __post_init__(self) -> None:
        if self.away_minutes is not None and not 0 < self.away_minutes <= AWAY_MINUTES_MAX:
            raise ValueError(f"away_minutes = {self.away_minutes}: must be more than 0 and at most {AWAY_MINUTES_MAX}")


@dataclass(frozen=True, slots=True)
class WhyParams:
    path: str
    index: int


@dataclass(frozen=True, slots=True)
class VerifyParams:
    action: str = "start"
    """start, progress, pause, resume, stop or accept-loss."""
    bytes_per_second: int | None = None
    """A limit on reading; left out: as fast as the disk."""

    def __post_init__(self) -> None:
        if self.action not in ("start", "progress", "pause", "resume", "stop", "accept-loss"):
            raise ValueError(
                f"action = {self.action!r}: must be start, progress, pause, resume or stop, or accept-loss"
            )
        if self.bytes_per_second is not None and self.bytes_per_second < 1:
            raise ValueError(f"bytes_per_second = {self.bytes_per_second}: must be at least 1")


@dataclass(frozen=True, slots=True)
class HintParams:
    addresses: tuple[Address, ...]
    """`host:port` of the transport of a peer."""

    def __post_init__(self) -> None:
        if not 0 < len(self.addresses) <= 64:
            raise ValueError(f"{len(self.addresses)} addresses: name 1 to 64")


@dataclass(frozen=True, slots=True)
class DrainParams:
    draining: bool | None = None
    """Left out: only show how far it is."""
    one_copy: bool = False
    """Accept that some files are on one machine only afterwards."""


@dataclass(frozen=True, slots=True)
class PreviewParams:
    """The change that is asked about, with the parameters that it would have."""

    action: str
    """remove, capacity, drain, stop or forget."""
    path: str = ""
    now: bool = False
    node: str = ""
    """Which one is to be forgotten; all else is asked of the node that would be changed."""
    capacity_bytes: int | None = None
    one_copy: bool = False
    away_minutes: float = 0.0

    def __post_init__(self) -> None:
        if self.action not in ("remove", "capacity", "drain", "stop", "forget"):
            raise ValueError(f"action = {self.action!r}: must be remove, capacity, drain, stop or forget")


@dataclass(frozen=True, slots=True)
class PageParams:
    """What to tell the status page about who may sign in; which parameters count is the page's business."""

    action: str
    """show, link, password or remove_password."""
    role: str = "admin"
    password: str = field(default="", repr=False)


@dataclass(frozen=True, slots=True)
class TokenParams:
    """Tokens for programs, of the status page and of gateways such as S3."""

    action: str = "list"
    """list, add or remove."""
    name: str = ""
    scopes: tuple[str, ...] = ("view",)
    days: int = 90
    """Only of those for the page."""
    folder: str = ""
    """Only of those for gateways."""

    def __post_init__(self) -> None:
        if self.action not in ("list", "add", "remove"):
            raise ValueError(f"action = {self.action!r}: must be list, add or remove")
