"""`sentence` words the headline of the status, for people who do not know what a block is. The headline states only
what is known and what the pool is waiting for. `HealthAssessor` (pool_status.py) supplies the inputs.
"""

from __future__ import annotations

from collections.abc import Sequence, Set
from dataclasses import dataclass, field
from typing import Final

from ralnode.api import Activity, EntryStatus, Health
from ralnode.api.quantities import format_duration, format_size
from ralnode.engine.health.unreadable_contents import Damage

CHANGING_OVER: Final = "The machines are working out a new plan. All files keep their copies meanwhile."


@dataclass(frozen=True, slots=True)
class HeadlineInputs:
    """The facts from which the headline is made. Machines are given by name."""

    health: Health
    entries: Sequence[EntryStatus]
    missing_bytes: int = 0
    """The bytes still to be copied."""
    unplaced_bytes: int = 0
    """The bytes of replicas for which no machine has room."""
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
    taking: Sequence[str] = ()
    """The machines that do not have their whole share yet."""
    full_disks: Sequence[str] = ()
    """The machines whose disks other programs have filled."""
    is_one_host: bool = False
    """Whether the pool has several nodes, all on one machine."""
    is_crowded: bool = False
    faulty_planner_name: str = ""
    """The planner's name, if it leaves replicas without a place although the machines have room."""
    has_trash: bool = False


def sentence(inputs: HeadlineInputs, awaited: Sequence[str] = (), unanswered: Sequence[str] = ()) -> str:
    """Return the headline for the pool's health.

    `awaited` names the machines that have not reported yet what they have. `unanswered` names machines that hold
    replicas and do not answer at the moment.
    """
    entries, health = inputs.entries, inputs.health
    if not entries and inputs.has_trash:
        return "No files but those in the trash: see `ralnode ls --deleted`."
    if not entries:
        return "No files yet: add one with `ralnode add PATH`."
    concerned = [entry for entry in entries if entry.health is health]
    if health is Health.UNAVAILABLE:
        return _unreadable(inputs)
    if health is Health.CHECKING:
        return _checking(inputs.checking, awaited, unanswered)
    if health is Health.TOO_FEW_MACHINES:
        return _too_few(inputs, concerned)
    if health is Health.NO_ROOM:
        return _no_room(inputs)
    if health is Health.MOVING:
        return f"Moving files{_describe_route(inputs)}{_amount(inputs)} All of them keep their copies meanwhile."
    if health in (Health.REPAIRING, Health.UNCOPIED):
        return _copying(inputs, _named(concerned), max(entry.most_copies for entry in concerned))
    if inputs.disks_beside_drained:
        drained, in_use = listed(inputs.drained, "and"), listed(inputs.disks_beside_drained, "and")
        return f"Everything on {drained} is safe on other disks. Its machine is still needed for {in_use}."
    if inputs.drained:
        others = "disks" if inputs.is_one_host else "machines"
        return f"Everything on {listed(inputs.drained, 'and')} is safe on other {others}. You can switch it off."
    kinds = {copies for entry in entries for copies in (entry.copies, *entry.other_copies)}
    where = _where(kinds, is_one_host=inputs.is_one_host)
    whole = "All your files are" if len(entries) > 1 else f"Your {'folder' if entries[0].is_folder else 'file'} is"
    return f"{whole} stored {where}." + (" There is no room for more." if health is Health.FULL else "")


def _where(kinds: Set[int], *, is_one_host: bool) -> str:
    """Say on how many machines the files are stored. `kinds` are the numbers of copies that files ask for."""
    if is_one_host and max(kinds) > 1:
        often = "as often as you chose" if len(kinds) > 1 else "twice" if kinds == {2} else f"{max(kinds)} times"
        return f"{often}, but on one machine only"
    return f"on {_machines(max(kinds))}" if len(kinds) == 1 else "on as many machines as you chose"


def _unreadable(inputs: HeadlineInputs) -> str:
    damage, count = inputs.damage, inputs.unreadable_count
    what = (
        f"{'' if inputs.is_count_exact else 'At least '}{count:,} {'file' if count == 1 else 'files'} cannot be opened"
    )
    if not damage.machines:
        text = f"{what}: no known machine has the missing parts."
    elif damage.is_certain:
        are = "are" if damage.needs_all and len(damage.machines) > 1 else "is"
        text = f"{what} until {listed(damage.machines, 'and' if damage.needs_all else 'or')} {are} back online."
    else:
        they = "it" if len(damage.machines) == 1 else "they"
        text = f"{what}. Switch on {listed(damage.machines, 'and')}: {they} may have the missing parts."
    return f"{text} See `ralnode ls --damaged`."


def _no_room(inputs: HeadlineInputs) -> str:
    if inputs.is_crowded:
        return "The planner puts copies of some blocks on disks of one machine. Use one that reads `PlanNode.host`."
    if inputs.faulty_planner_name:
        fault = f"The planner `{inputs.faulty_planner_name}` leaves some copies without a place, although the machines have room"
        return f"{fault}. Choose another planner (`ralnode plan use`)."
    lack = f"There is no room for {format_size(inputs.unplaced_bytes)} of further copies"
    if inputs.full_disks:
        disks = listed(inputs.full_disks, "and")
        whose = f"{disks}'s disk is" if len(inputs.full_disks) == 1 else f"the disks of {disks} are"
        return f"{lack}: {whose} full of other data. Make room there, or add a machine."
    first_step = f"Switch on {listed(inputs.offline, 'or')}, add" if inputs.offline else "Add"
    return f"{lack}. {first_step} a machine, raise a capacity (`ralnode capacity`) or delete files for good (`ralnode rm --now`)."


def _too_few(inputs: HeadlineInputs, concerned: Sequence[EntryStatus]) -> str:
    """Word the headline for a pool in which nothing can be copied until another machine is online."""
    count, copies = inputs.machine_count, max(entry.most_copies for entry in concerned)
    switch_on = f"Switch on {listed(inputs.offline, 'or')}, or add a machine." if inputs.offline else ""
    if count > 1:
        only = f"Only {count} {'disks' if inputs.is_one_host else 'machines'} are online: {_named(concerned)} {'has' if len(concerned) == 1 else 'have'}"
        return f"{only} {count} copies for now, not {copies}. {switch_on}".rstrip()
    if inputs.leaving:
        return f"Add a machine before {listed(inputs.leaving, 'and')} goes, or only one copy is left."
    if not switch_on:
        return f"Add {'a second' if copies == 2 else 'another'} machine to protect your files."
    return f"{_named(concerned) if len(concerned) == 1 else 'Some files'} {'has' if len(concerned) == 1 else 'have'} only one copy left. {switch_on}"


def _checking(checking: Activity | None, awaited: Sequence[str], unanswered: Sequence[str]) -> str:
    if unanswered:
        return f"Waiting for an answer from {listed(unanswered, 'and')}."
    if checking is not None:
        return f"{checking.text}: {checking.done_count:,} of {checking.total_count:,}."
    if not awaited:
        return "Looking for the other machines."
    have = "it has" if len(awaited) == 1 else "they have"
    return f"Waiting to hear from {listed(awaited, 'and')} which files {have}."


def _copying(inputs: HeadlineInputs, what: str, copies: int) -> str:
    amount = _amount(inputs)
    if inputs.away:
        away = f"{listed(inputs.away, 'and')} went offline"
        if inputs.machine_count == 1:
            return (
                f"{away}. Your files can be read, but are on one machine only. Switch on {listed(inputs.away, 'or')}."
            )
        if inputs.repair_in_seconds > 0:
            back = "it comes back" if len(inputs.away) == 1 else "they come back"
            soon = format_duration(max(1, inputs.repair_in_seconds))
            return f"{away}: {what} will be copied again in about {soon}, unless {back}."
        return f"{away}, copying {what} again{amount}"
    if inputs.health is Health.REPAIRING:
        return f"Copying {what} again{amount}"
    if inputs.leaving:
        return f"Copying {what} from {listed(inputs.leaving, 'and')} to other machines{amount}"
    if inputs.machine_count == 1 and not inputs.missing_bytes:  # there is no other machine to copy to
        return f"Counting the copies of {what}."
    kind = "disk" if inputs.is_one_host else "machine"
    return f"Copying {what} to {f'a second {kind}' if copies == 2 else f'other {kind}s'}{amount}"


def _amount(inputs: HeadlineInputs) -> str:
    left = f", about {format_duration(max(1, inputs.seconds_left))} left" if inputs.seconds_left is not None else ""
    return f": {format_size(inputs.missing_bytes)} to copy{left}." if inputs.missing_bytes else "."


def _describe_route(inputs: HeadlineInputs) -> str:
    start = f" from {listed(inputs.leaving, 'and')}" if inputs.leaving else ""
    return start + (f" to {listed(inputs.taking, 'and')}" if inputs.taking else " to other machines")


def _files(entries: Sequence[EntryStatus]) -> str:
    """Count entries in words, such as `1 file`, `3 folders` or `6 files and folders`."""
    folder_count = sum(entry.is_folder for entry in entries)
    if len(entries) == 1:
        return "1 folder" if folder_count else "1 file"
    kind = "folders" if folder_count == len(entries) else "files and folders" if folder_count else "files"
    return f"{len(entries):,} {kind}"


def _machines(count: int) -> str:
    return "1 machine" if count == 1 else f"{count} machines"


def _named(entries: Sequence[EntryStatus]) -> str:
    return entries[0].name if len(entries) == 1 else _files(entries)


def listed(names: Sequence[str], word: str) -> str:
    """Join at least one name with `word`, as in `a`, `a or b`, `a, b or c` and `a, b, c or 4 others`."""
    shown = [*names[:3], f"{len(names) - 3} others"] if len(names) > 4 else list(names)
    return shown[0] if len(shown) == 1 else f"{', '.join(shown[:-1])} {word} {shown[-1]}"
