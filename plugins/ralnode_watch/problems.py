"""This module turns the state of the watched folders into the problems that the node reports in its record and
status.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from ralnode.api.filenames import escape_path
from ralnode.api.problems import LEFT_OUT, NEVER_COPIED, SCANNING, WAITING, WATCH_FAILED, WATCH_MISSING, Problem
from ralnode_watch.model import LeftOut, Reason

if TYPE_CHECKING:
    from ralnode_watch.folder import FolderWatcher

_KINDS: Final = {
    reason: NEVER_COPIED if reason is Reason.NEVER_COPIED else LEFT_OUT for reason in Reason if reason.is_problem
}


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
