"""Deletes, moves or copies several entries of a folder, for `selection_views.py`.

Each entry is one change of the tree. Predictable errors are raised before the first change. If a later change fails,
the work stops there, and the outcome says which entries were done.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from unicodedata import normalize

from ralnode.api import Condition, NodeApi, PoolTree, RalnodeError, RefusedError, numbered_paths
from ralnode.api.errors import for_people
from ralnode.api.tree_answers import RemovedAnswer
from ralnode.text.policy_text import undo_sentence
from ralnode.util.folders import is_within, joined
from ralnode.util.phrases import listed
from ralnode_ui_web.side_effects import SideEffects, move_params, preview_moves
from ralnode_ui_web.text_format import sentence

type Progress = Callable[[int, int], None]
"""Is told how many entries are done and how many there are, and two zeros at the end."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """A report for the user and the event log, and the error that ended the work halfway, if any."""

    text: str
    error: RalnodeError | None = None
    removals: Sequence[RemovedAnswer] = ()
    """What a deletion has removed."""

    def with_remark(self, remark: str) -> Outcome:
        return replace(self, text=f"{self.text.removesuffix('.')}. {remark}")


async def delete_all(tree: PoolTree, folder: str, names: Sequence[str], progress: Progress) -> Outcome:
    """Move entries to the trash. Nobody has confirmed this, so a deletion that could not be undone is refused."""
    for name in names:
        found = await tree.policy(joined(folder, name))
        if 0 in (found.policy.keep_seconds, *(each.get("keep_seconds") for each in found.below.values())):
            raise RefusedError(
                f"deleting {joined(folder, name)} could not be undone, because keep is 0 there. Open it and delete it "
                "on its own page. Nothing was changed"
            )
    removals: list[RemovedAnswer] = []

    async def delete(name: str) -> None:
        removals.append(await tree.remove(joined(folder, name)))

    outcome = replace(await apply_each(names, delete, progress, "deleted"), removals=removals)
    return outcome.with_remark(undo_sentence({seconds for each in removals for seconds in each.keep_seconds}))


@dataclass(frozen=True, slots=True)
class Transfer:
    """A move or copy of entries from one folder to another. It never replaces anything."""

    folder: str
    names: Sequence[str]
    destination: str
    is_copy: bool
    keeps_both: bool
    """Whether an entry whose name is taken gets a number, instead of the transfer being refused."""
    taken: frozenset[str]
    """The names in the destination, in NFC."""
    erases_history: bool
    """Whether a move erases the history that would stay readable for those who lose an entry."""

    async def preview(self, node: NodeApi) -> SideEffects:
        """Return the side effects of a move."""
        moves = {joined(self.folder, name): joined(self.destination, new) for name, new in self._plan().items()}
        return await preview_moves(node, moves, into_folder=False)

    async def perform(self, node: NodeApi, progress: Progress) -> Outcome:
        tree, new_names, fewer, renamed = node.tree, self._plan(), list[str](), list[str]()
        to_erase = (await self.preview(node)).exposed if self.erases_history else ()
        erased: list[str] = []

        async def transfer(name: str) -> None:
            old, new = joined(self.folder, name), joined(self.destination, new_names[name])
            if self.is_copy:
                await tree.copy(await tree.stat(old), new, only_if=Condition(is_absent=True))
            elif (await node.command("mv", move_params(old, new, erases=old in to_erase)))["warning"]:
                fewer.append(new)
            if old in to_erase:
                erased.append(old)
            if new_names[name] != name.rpartition("/")[2]:
                renamed.append(new_names[name])

        verb = "copied" if self.is_copy else "moved"
        outcome = await apply_each(self.names, transfer, progress, verb, f" to {self.destination or 'the top'}")
        if renamed:
            outcome = outcome.with_remark(f"Where a name was taken, both were kept: see {listed(renamed)}")
        if erased:
            outcome = outcome.with_remark(f"The history of {listed(erased)} was erased")
        if fewer:
            outcome = outcome.with_remark(f"Fewer copies are now kept of {listed(fewer)}: see the settings there")
        return outcome

    def _plan(self) -> dict[str, str]:
        """Return each entry's name in the destination. Raises RefusedError for a transfer that cannot succeed."""
        wanted = {name: name.rpartition("/")[2] for name in self.names}
        candidates = {last: numbered_paths(last) for last in wanted.values()}
        new_names, taken = dict[str, str](), set(self.taken)
        for name, last in wanted.items():
            old = joined(self.folder, name)
            if is_within(self.destination, old):
                raise RefusedError(f"the folder {name} cannot be put into itself. Nothing was changed")
            if not self.is_copy and old == joined(self.destination, last):
                raise RefusedError(f"this folder already holds {last}. Choose another folder. Nothing was changed")
            new_names[name] = next(each for each in candidates[last] if normalize("NFC", each) not in taken)
            taken.add(normalize("NFC", new_names[name]))
        if not self.keeps_both and (clashes := [last for name, last in wanted.items() if new_names[name] != last]):
            raise RefusedError(
                f"there would be two of {listed(clashes)} in {self.destination or 'the top folder'}. Nothing was "
                "changed. Tick “Keep both”, or choose another folder"
            )
        return new_names


async def apply_each(
    names: Sequence[str], change: Callable[[str], Awaitable[None]], progress: Progress, verb: str, where: str = ""
) -> Outcome:
    """Change each entry in turn, until one fails. If the first fails, raise its error, since nothing was done."""
    for count, name in enumerate(names):
        progress(count, len(names))
        try:
            await change(name)
        except RalnodeError as error:
            if not count:
                raise
            reason = sentence(for_people(error).without_outcome)
            done = f"{verb} only {count:,} of {len(names):,}{where}: {listed(names[:count])}"
            return Outcome(f"{done}. Stopped at {name}: {reason} Left to do: {listed(names[count:])}", error)
        finally:
            progress(0, 0)
    return Outcome(f"{verb} {listed(names)}{where}")
