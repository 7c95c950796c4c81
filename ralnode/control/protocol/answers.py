"""What the control commands answer: the dataclasses behind both `--json` and the human output of the command line."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from ralnode.api import EntryStatus, NodeStatus, PlanNode, Source, Usage
from ralnode.api.tree_answers import ListingLine
from ralnode.control.protocol.jsonable import to_jsonable


@dataclass(frozen=True, slots=True)
class NodesAnswer:
    nodes: tuple[NodeStatus, ...]


@dataclass(frozen=True, slots=True)
class EntriesAnswer:
    entries: tuple[EntryStatus, ...]


@dataclass(frozen=True, slots=True)
class CopiesAnswer:
    """On how many machines every block of a file or folder is kept, at least."""

    path: str
    copies: int
    wanted_copies: int = 0
    """The most that one of its files should have."""
    is_complete: bool | None = None
    """Whether each file has all the copies that it should. None from a node of an earlier release."""


@dataclass(frozen=True, slots=True)
class CidAnswer:
    path: str
    cid: str


@dataclass(frozen=True, slots=True)
class CapacityAnswer(Usage):
    node: str = ""
    before_bytes: int | None = None
    """The capacity until this command changed it; None when it only asked."""


@dataclass(frozen=True, slots=True)
class StopAnswer:
    node: str
    away_seconds: float | None
    pid: int = 0
    """Of its process, so that a client on the same machine can wait for its end."""


@dataclass(frozen=True, slots=True)
class PlanLine:
    """One file or folder as this node's plan has it."""

    name: str
    leaf_count: int
    copies: int
    planned_count: int
    planned_bytes: int
    missing_count: int
    """Of the planned ones."""
    extra_count: int
    """Copies that the plan gives to others; they stay until those have them."""
    why: str


@dataclass(frozen=True, slots=True)
class PlanAnswer:
    node: str
    planner: str
    digest: str
    agreement: bool
    share: float
    """This node's part of the room that the plan reckons with, 0 to 1."""
    node_count: int
    entries: tuple[PlanLine, ...]


@dataclass(frozen=True, slots=True)
class WhyAnswer:
    """Why one block is where it is."""

    node: str
    root: str
    name: str
    index: int
    leaf_count: int
    planner: str
    lines: tuple[str, ...]
    """The planner's own words; empty when it cannot explain."""
    wanted_here: bool
    stored_here: bool
    holders: tuple[str, ...]
    """Names of live nodes with a copy."""
    there: tuple[str, ...]
    """Names of others that can send it: from their cache, or from a user's file."""


@dataclass(frozen=True, slots=True)
class ViewAnswer:
    """What the plan in force was made from, the same on every node that agrees with it; for `ralnode plan simulate`."""

    planner: str
    nodes: tuple[PlanNode, ...]
    names: tuple[str, ...]
    """Of the nodes, in their order."""
    sources: tuple[Source, ...]


@dataclass(frozen=True, slots=True)
class ConfigRow:
    key: str
    value: str
    origin: str
    """The file, `environment X`, `flag --x`, or `default`."""


def format_value(value: Any) -> str:
    """A value of the configuration for people: nothing for None, lists without their brackets."""
    if value is None:
        return ""
    return ", ".join(map(str, value)) if isinstance(value, tuple) and not hasattr(value, "_fields") else str(value)


@dataclass(frozen=True, slots=True)
class ConfigAnswer:
    rows: tuple[ConfigRow, ...]
    path: str = ""
    """The file that was read; empty when there was none."""
    warnings: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class InviteAnswer:
    code: str
    group: str


@dataclass(frozen=True, slots=True)
class VerifyAnswer:
    node: str
    state: str
    """idle (not since the start), running, paused, done, stopped or failed."""
    checked_count: int
    total_count: int
    checked_bytes: int
    bad: tuple[str, ...] = ()
    """CIDs found bad, at most 100 of them; they are quarantined and fetched again."""
    bad_count: int = 0
    reason: str = ""
    """Why it failed."""
    ended_unix_ms: int = 0
    """When all blocks had been checked last; 0 is never."""
    due_unix_ms: int = 0
    """When the next check begins by itself."""
    names: str = ""
    """What the check of the names found: good, repaired or incomplete. Empty until it has ended."""
    quarantined_count: int = 0
    """Blocks that were set aside earlier and still cannot be read. Those that the pool misses also count as bad."""
    recovered_count: int = 0
    """Blocks that were set aside earlier, have turned out to be good, and are in use again."""


@dataclass(frozen=True, slots=True)
class ListingAnswer:
    top: ListingLine
    entries: tuple[ListingLine, ...] = ()


@dataclass(frozen=True, slots=True)
class AddProgress:
    """Durable bytes of content, what an earlier attempt left here included. `bytes_total` is 0 while it is unknown."""

    bytes_done: int
    bytes_total: int = 0
    files_done: int = 0


@dataclass(frozen=True, slots=True)
class SkippedFile:
    """An entry that an add has not stored, or has not removed."""

    path: str
    """Relative to what was added."""
    kind: str
    """failed, hidden, excluded, data folder, or link: a link is stored, but not what it points to."""
    reason: str


@dataclass(frozen=True, slots=True)
class RenamedFile:
    path: str
    new_path: str


@dataclass(frozen=True, slots=True)
class AddedAnswer:
    """A file or folder that everybody can find now."""

    path: str
    size_bytes: int
    file_count: int
    leaf_count: int
    copies: int
    is_folder: bool
    is_linked: bool
    root: str = ""
    """CID of a single file, or of a folder that came by its CID."""
    new_count: int = 0
    changed_count: int = 0
    same_count: int = 0
    missing_count: int = 0
    """Files that are there and were not added."""
    removed_count: int = 0
    reused_bytes: int = 0
    machine_count: int = 0
    """Online now and not being drained: more copies than that cannot be made."""
    lacking_bytes: int = 0
    """Of further copies, which have no room on any machine."""
    left_out: tuple[SkippedFile, ...] = ()
    moved_aside: tuple[RenamedFile, ...] = ()
    """Older files that gave up their names."""
    stored_as: tuple[RenamedFile, ...] = ()
    """Added files whose names were taken."""
    originals_removed_count: int = 0
    originals_kept: tuple[SkippedFile, ...] = ()
    """Stored, but not removed by `--move`."""


def describe_added(added: AddedAnswer) -> dict[str, Any]:
    """Return the JSON form of an add's result, with the two further keys that scripts for release 5bd0c8b read."""
    return {**to_jsonable(added), "name": added.path, "is_directory": added.is_folder}


@dataclass(frozen=True, slots=True)
class ChangePreview:
    """What a change would put at risk; nothing was changed."""

    target: str
    """Name of the node or source."""
    lines: tuple[str, ...]
    warnings: tuple[str, ...] = ()
    refusal: str = ""
    """Why it would be refused; empty when it would not."""
    one_copy_helps: bool = False
    """It would not be refused with `one_copy`."""


@dataclass(frozen=True, slots=True)
class DrainAnswer:
    """How far a node's draining is. It serves what it has until it is stopped."""

    node: str
    draining: bool
    waiting_count: int
    """Copies here that others do not have yet."""
    waiting_bytes: int
    is_done: bool


@dataclass(frozen=True, slots=True)
class ReplacedAnswer:
    node: str
    old: str
    old_id: str
    was_live: bool
    """Then the old one is being drained, and says when it can be switched off."""


@dataclass(frozen=True, slots=True)
class DoneAnswer:
    """Of what has nothing to tell but who did it."""

    node: str


@dataclass(frozen=True, slots=True)
class ForgottenAnswer:
    node: str
    id: str


@dataclass(frozen=True, slots=True)
class ShareAnswer:
    """Who may read files without a password: members or lan."""

    readers: str
    """On every machine that does not decide by itself."""
    node: str
    node_readers: str
    """On the machine that answers."""
    is_own: bool
    """That one decides by itself: its configuration says so."""
    url: str
    """Where other devices read from it, if they may; empty while its gateway for HTTP is closed."""
    unheard: str
    """On which machines that are offline it is still otherwise, as a sentence; empty when all know."""


@dataclass(frozen=True, slots=True)
class RotatedAnswer:
    """Who has the new secret. All others are no members any more."""

    code: str
    nodes: tuple[str, ...]
    offline: tuple[str, ...]
    left_out: tuple[str, ...]
    """These are online, and were not named."""


@dataclass(frozen=True, slots=True)
class PageAnswer:
    """What came of telling the status page who may sign in. Secrets are shown once, here."""

    page_url: str
    link: str = ""
    """A one-time link."""
    link_seconds: int = 0
    accounts: tuple[str, ...] = ()
    """Roles that have a password."""


@dataclass(frozen=True, slots=True)
class TokenLine:
    """A token for programs, without its secret."""

    name: str
    scopes: tuple[str, ...]
    expires_unix_ms: int = 0
    """0: valid until it is removed."""
    folder: str = ""
    """It is for this one alone."""


@dataclass(frozen=True, slots=True)
class SignInLines:
    """What to type into some programs."""

    programs: str
    fields: Mapping[str, str]


@dataclass(frozen=True, slots=True)
class TokensAnswer:
    page_url: str
    """Empty when this machine has no status page with sign-in."""
    tokens: tuple[TokenLine, ...]
    secret: str = ""
    """Of one that was added."""
    sign_in: tuple[SignInLines, ...] = ()
    """How programs use it."""
