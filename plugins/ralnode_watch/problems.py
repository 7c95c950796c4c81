"""This module turns the state of the watched folders into the problems that the node reports in its record and
status.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Final
from weakref import WeakKeyDictionary

from ralnode.api.filenames import escape_path
from ralnode.api.problems import LEFT_OUT, NEVER_COPIED, SCANNING, WAITING, WATCH_FAILED, WATCH_MISSING, Problem
from ralnode_watch.folder import FolderWatcher
from ralnode_watch.model import FolderState, LeftOut, Reason

_KINDS: Final = {
    reason: NEVER_COPIED if reason is Reason.NEVER_COPIED else LEFT_OUT for reason in Reason if reason.is_problem
}


class WatchProblems:
    """A callable that yields the problems of all watchers. It caches each watcher's problems until its state changes,
    since finding an example file is costly.
    """

    def __init__(self, watchers: Callable[[], Iterable[FolderWatcher]]) -> None:
        self._watchers = watchers
        self._known = WeakKeyDictionary[FolderWatcher, tuple[FolderState, list[Problem]]]()

    def __call__(self) -> Iterator[Problem]:
        for watcher in self._watchers():
            state = watcher.state()
            if watcher not in self._known or self._known[watcher][0] is not state:
                self._known[watcher] = (state, list(problems_of(watcher)))
            yield from self._known[watcher][1]


def problems_of(watcher: FolderWatcher) -> Iterator[Problem]:
    """Yield the problems that keep one folder from being wholly in the pool."""
    state, folder = watcher.state(), escape_path(watcher.folder.local(b""))
    if state.problem:
        text = state.problem.replace(str(watcher.folder.path), folder)
        yield Problem(WATCH_MISSING if state.is_missing else WATCH_FAILED, text=text)
        return
    for kind in (NEVER_COPIED, LEFT_OUT):
        if count := sum(count for reason, count in state.left_out.items() if _KINDS.get(reason) == kind):
            first = next((each for each in watcher.left_out() if _KINDS.get(each.reason) == kind), None)
            yield Problem(kind, count, _example(first, count, folder) if first else "", state.is_scanning)
    if state.is_scanning:
        yield Problem(SCANNING, is_transient=True)
    if state.waiting_count:
        yield Problem(WAITING, state.waiting_count, is_lower_bound=state.is_scanning, is_transient=True)


def _example(first: LeftOut, count: int, folder: str) -> str:
    """Return a problem's text, which names the first of `count` left-out files and its reason."""
    others = f" and {count - 1:,} more" if count > 1 else ""
    return f"{escape_path(first.path)}{others} in {folder} could not be added: {'as for the first, ' * (count > 1)}{first.detail}"
