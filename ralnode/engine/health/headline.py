"""`statements` words the pool's health, for people who do not know what a block is. It states only what is known and
what the pool is waiting for. `HealthAssessor` (pool_status.py) supplies the inputs, and status/text.py divides
the statements into the headline and its details.
"""

from __future__ import annotations

from collections.abc import Sequence, Set
from dataclasses import dataclass, field
from typing import Final

from ralnode.api import Activity, EntryStatus, Health
from ralnode.api.status import PoolFinding
from ralnode.engine.health.unreadable_contents import Damage
from ralnode.status.repair_outlook import RepairOutlook
from ralnode.status.text import advise_unlocking, fits, shorten, statements_in
from ralnode.util.phrases import counted, listed
from ralnode.util.quantities import format_duration, format_size

CHANGING_OVER: Final = "The machines are working out a new plan. All files keep their copies meanwhile."
_HOW_TO_ADD: Final = "Run `ralnode invite` here, and then `ralnode join` on that machine."
_NAME_WORDS_MAX: Final = 5
_NAME_CHARS_MAX: Final = 60
"""The limits of a file's name, which leave room for what is said about the file."""


@dataclass(frozen=True, slots=True)
class HeadlineInputs:
    """The facts from which the headline is made. Machines are given by name."""

    health: Health
    entries: Sequence[EntryStatus]
    missing_bytes: int = 0
    """The bytes still to be copied."""
    seconds_left: float | None = None
    machine_count: int = 1
    """The number of live machines in the plan, at least 1."""
    checking: Activity | None = None
    damage: Damage = field(default_factory=Damage)
    unreadable_count: int = 0
    is_count_exact: bool = True
    away: Sequence[str] = ()
    """The offline machines to which the plan still gives replicas."""
    repair_in_seconds: float = 0.0
    """The time until the replicas of the first `away` machine are made again elsewhere."""
    leaving: Sequence[str] = ()
    """The machines that are still draining."""
    drained: Sequence[str] = ()
    """The machines that have finished draining."""
    disks_beside_drained: Sequence[str] = ()
    """The nodes that are still in use on the host of a drained node, which must therefore stay on."""
    offline: Sequence[str] = ()
    """All machines that are offline and may come back."""
    locked: Sequence[str] = ()
    """Those of the `offline` machines that are locked disks."""
    taking: Sequence[str] = ()
    """The machines that do not have their whole share yet."""
    is_one_host: bool = False
    """Whether the pool has several nodes, all on one machine."""
    is_crowded: bool = False
    faulty_planner_name: str = ""
    """The planner's name, if it leaves replicas without a place although the machines have room."""
    has_trash: bool = False
    has_only_snapshots: bool = False
    """Whether the one entry is the content that only snapshots hold."""
    repair: RepairOutlook | None = None


def statements(
    inputs: HeadlineInputs,
    shortages: Sequence[PoolFinding] = (),
    awaited: Sequence[str] = (),
    unanswered: Sequence[str] = (),
) -> list[str]:
    """Return the sentences about the pool's health, the most important first.

    `shortages` come from `find_shortages`. `awaited` names the machines that have not reported yet what they have.
    `unanswered` names machines that hold replicas and do not answer at the moment.
    """
    entries, health = inputs.entries, inputs.health
    if not entries and inputs.has_trash:
        return ["No files but those in the trash: see `ralnode ls --deleted`."]
    if not entries:
        return ["No files yet: add one with `ralnode add PATH`."]
    concerned = [entry for entry in entries if entry.health is health]
    if health in (Health.UNAVAILABLE, Health.NO_ROOM):
        return [shortages[0].found, *statements_in(shortages[0].remedy)]
    if health is Health.CHECKING:
        return [_checking(inputs.checking, awaited, unanswered)]
    if health is Health.TOO_FEW_MACHINES:
        return _too_few(inputs, concerned)
    if health is Health.MOVING:
        moving = _with_amount(inputs, f"Moving files{_describe_route(inputs)}")
        return [*moving, "All of them keep their copies meanwhile."]
    if not inputs.is_count_exact and _may_have_no_copy(inputs, concerned):
        return [f"Counting the copies of {_named(concerned)}."]
    if inputs.repair and (health is Health.REPAIRING or (health is Health.UNCOPIED and inputs.away)):
        if obstacle := inputs.repair.find_obstacle(concerned):
            return _without_repair(inputs, concerned, obstacle)
        concerned = [entry for entry in concerned if not inputs.repair.find_obstacle([entry])]
    if health in (Health.REPAIRING, Health.UNCOPIED):
        return _copying(inputs, _named(concerned), max(entry.most_copies for entry in concerned))
    if inputs.drained:
        return describe_drained(inputs)
    kinds = {copies for entry in entries for copies in (entry.copies, *entry.other_copies)}
    where = _where(kinds, is_one_host=inputs.is_one_host)
    whole = "All your files are" if len(entries) > 1 else f"Your {'folder' if entries[0].is_folder else 'file'} is"
    if inputs.has_only_snapshots:
        whole = "No files but those in snapshots, which are"
    return [f"{whole} stored {where}.", "There is no room for more." if health is Health.FULL else ""]


def describe_drained(inputs: HeadlineInputs) -> list[str]:
    drained = listed(inputs.drained)
    if inputs.disks_beside_drained:
        in_use = listed(inputs.disks_beside_drained)
        return [f"Everything on {drained} is safe on other disks.", f"Its machine is still needed for {in_use}."]
    others = "disks" if inputs.is_one_host else "machines"
    return [f"Everything on {drained} is safe on other {others}.", "You can switch it off."]


def _may_have_no_copy(inputs: HeadlineInputs, concerned: Sequence[EntryStatus]) -> bool:
    """Tell whether the offline machines may have all copies of a file in these entries."""
    if not inputs.away or inputs.health not in (Health.REPAIRING, Health.UNCOPIED):
        return False
    return any(min((entry.copies, *entry.other_copies)) <= len(inputs.away) for entry in concerned)


def _where(kinds: Set[int], *, is_one_host: bool) -> str:
    """Say on how many machines the files are stored. `kinds` are the numbers of copies that files ask for."""
    if is_one_host and max(kinds) > 1:
        often = "as often as you chose" if len(kinds) > 1 else "twice" if kinds == {2} else f"{max(kinds)} times"
        return f"{often}, but on one machine only"
    return f"on {counted(max(kinds), 'machine')}" if len(kinds) == 1 else "on as many machines as you chose"


def _without_repair(inputs: HeadlineInputs, concerned: Sequence[EntryStatus], obstacle: Health) -> list[str]:
    """Word the health of a pool that has lost copies, and cannot replace them."""
    if obstacle is Health.TOO_FEW_MACHINES:
        return _too_few(inputs, concerned)
    if obstacle is Health.NO_ROOM:
        return ["There is no room to replace all missing copies.", _switch_on(inputs)]
    if inputs.is_count_exact:
        is_locked = inputs.locked and set(inputs.offline) <= set(inputs.locked)
        place = "a locked disk" if is_locked else "a machine that is offline"
        return [f"Some copies of {_named(concerned)} are on {place}.", _switch_on(inputs)]
    return [f"Counting the copies of {_named(concerned)}."]  # the count shows whether their only copy is lost


def _switch_on(inputs: HeadlineInputs) -> str:
    off = [name for name in inputs.offline if name not in inputs.locked]
    return f"Switch on {listed(off, 'or')}, or add a machine." if off else advise_unlocking(inputs.locked)


def _too_few(inputs: HeadlineInputs, concerned: Sequence[EntryStatus]) -> list[str]:
    """Word the health of a pool in which nothing can be copied until another machine is online."""
    count, copies = inputs.machine_count, max(entry.most_copies for entry in concerned)
    switch_on = _switch_on(inputs)
    has = "has" if len(concerned) == 1 else "have"
    if count > 1:
        only = f"Only {count} {'disks' if inputs.is_one_host else 'machines'} are online"
        return [f"{only}: {_named(concerned)} {has} {count} copies for now, not {copies}.", switch_on]
    if inputs.leaving:
        return [f"Add a machine before {listed(inputs.leaving)} goes, or only one copy is left."]
    if not switch_on:
        return [f"Add {'a second' if copies == 2 else 'another'} machine to protect your files.", _HOW_TO_ADD]
    return [f"{_named(concerned) if len(concerned) == 1 else 'Some files'} {has} only one copy left.", switch_on]


def _checking(checking: Activity | None, awaited: Sequence[str], unanswered: Sequence[str]) -> str:
    if unanswered:
        return f"Waiting for an answer from {listed(unanswered)}."
    if checking is not None:
        return f"{checking.text}: {checking.done_count:,} of {checking.total_count:,}."
    if not awaited:
        return "Looking for the other machines."
    have = "it has" if len(awaited) == 1 else "they have"
    return f"Waiting to hear from {listed(awaited)} which files {have}."


def _copying(inputs: HeadlineInputs, what: str, copies: int) -> list[str]:
    if inputs.away:
        return _after_departure(inputs, what)
    if inputs.health is Health.REPAIRING:
        return _with_amount(inputs, f"Copying {what} again")
    if inputs.leaving:
        return _with_amount(inputs, f"Copying {what} from {listed(inputs.leaving)} to other machines")
    if inputs.machine_count == 1 and not inputs.missing_bytes:  # there is no other machine to copy to
        return [f"Counting the copies of {what}."]
    kind = "disk" if inputs.is_one_host else "machine"
    return _with_amount(inputs, f"Copying {what} to {f'a second {kind}' if copies == 2 else f'other {kind}s'}")


def _after_departure(inputs: HeadlineInputs, what: str) -> list[str]:
    """Word the health of a pool whose plan still gives replicas to machines that are offline."""
    away = f"{listed(inputs.away)} went offline"
    if set(inputs.away) <= set(inputs.locked):
        away = f"{listed(inputs.away)} {'is' if len(inputs.away) == 1 else 'are'} locked"
    if inputs.repair_in_seconds <= 0:
        return _with_amount(inputs, f"{away}, copying {what} again")
    back = "it comes back" if len(inputs.away) == 1 else "they come back"
    repair = f"{what} will be copied again in about {format_duration(max(1, inputs.repair_in_seconds))}"
    whole = f"{away}: {repair}, unless {back}."
    return [whole] if fits(whole) else [f"{away}.", f"Unless {back}, {repair}."]


def _with_amount(inputs: HeadlineInputs, action: str) -> list[str]:
    """Add the amount that remains to be copied to a clause, as a statement of its own if both would be too long."""
    if not inputs.missing_bytes:
        return [f"{action}."]
    amount = f"{format_size(inputs.missing_bytes)} to copy"
    if inputs.seconds_left is not None:
        amount += f", about {format_duration(max(1, inputs.seconds_left))} left"
    whole = f"{action}: {amount}."
    return [whole] if fits(whole) else [f"{action}.", f"{amount}."]


def _describe_route(inputs: HeadlineInputs) -> str:
    start = f" from {listed(inputs.leaving)}" if inputs.leaving else ""
    return start + (f" to {listed(inputs.taking)}" if inputs.taking else " to other machines")


def _files(entries: Sequence[EntryStatus]) -> str:
    """Count entries in words, such as `1 file`, `3 folders` or `6 files and folders`."""
    folder_count = sum(entry.is_folder for entry in entries)
    if len(entries) == 1:
        return "1 folder" if folder_count else "1 file"
    kind = "folders" if folder_count == len(entries) else "files and folders" if folder_count else "files"
    return f"{len(entries):,} {kind}"


def _named(entries: Sequence[EntryStatus]) -> str:
    return shorten(entries[0].name, _NAME_WORDS_MAX, _NAME_CHARS_MAX) if len(entries) == 1 else _files(entries)
