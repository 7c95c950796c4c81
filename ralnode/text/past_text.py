"""The sentences about a past moment that is not whole, which the node and the command line share.
They have no full stop, since they may end in a path.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from datetime import datetime
from typing import Final

from ralnode.api.past import Mixture, PastState
from ralnode.util.phrases import counted

_PATHS_SHOWN: Final = 5
NOT_KEPT: Final = "not kept"


def describe_past(past: PastState | None) -> list[str]:
    """Say what a moment lacks, and which whole ones are nearest. The present and a whole moment need no sentence."""
    return [*_describe_lack(past), *name_nearest(past), *describe_unheard(past)] if past else []


def describe_unheard(past: PastState | None) -> list[str]:
    """Warn if the moment may lack the changes of other machines. There is no sentence otherwise."""
    if past is None or not past.unheard_since:
        return []
    return [f"This machine may lack changes made since {past.unheard_since}, so later states may not be whole"]


def _describe_lack(past: PastState) -> list[str]:
    sentences = []
    if past.missing_count:
        files = counted(past.missing_count, "file of that time is", "files of that time are")
        sentences.append(f"{files} no longer kept: {_examples(past.missing_paths, past.missing_count)}")
    if past.is_beyond_keep:
        sentences.append(describe_beyond_keep(past))
    return sentences


def describe_beyond_keep(past: PastState) -> str:
    """Say that files may be gone without a trace, and where, if that concerns only some paths in the folder."""
    too_far = "That time is further back than versions are kept"
    if not past.beyond_keep_count:
        return f"{too_far}: files changed or deleted since may be missing"
    paths = _examples(past.beyond_keep_paths, past.beyond_keep_count)
    return f"{too_far} for {paths}: files changed or deleted since may be missing there"


def name_nearest(past: PastState) -> list[str]:
    """Name the nearest whole moments as a command takes them. There is no sentence if there are no such moments."""
    times = [time_ms for time_ms in (past.earlier_unix_ms, past.later_unix_ms) if time_ms]
    references = [shlex.quote(f"{past.path}@{_format_moment(time_ms)}") for time_ms in times]
    if not references:
        return []
    subject = "The nearest whole moments are" if len(references) > 1 else "The nearest whole moment is"
    return [f"{subject} {' and '.join(references)}"]


def describe_mixture(mixture: Mixture) -> str:
    """Word the refusal of a restore that would mix two moments."""
    past = mixture.past
    sentences = [f"restoring {past.path!r} would mix two moments", *_describe_lack(past)]
    if mixture.unreadable_count:
        files = counted(mixture.unreadable_count, "file")
        examples = _examples(mixture.unreadable_paths, mixture.unreadable_count)
        sentences.append(f"{files} of that time cannot be read now: {examples}")
    if mixture.later_count:
        files = counted(mixture.later_count, "later file")
        sentences.append(
            f"{files} would stay among the older ones: {_examples(mixture.later_paths, mixture.later_count)}"
        )
    sentences.append("Nothing was changed")
    if mixture.needs_partial:
        sentences.append("Add --partial to restore the rest anyway, and --trash-later to move later files to the trash")
    else:
        sentences.append("Add --trash-later to move later files to the trash, or --partial to leave them in place")
    return ". ".join([*sentences, *name_nearest(past)])


def _examples(paths: Sequence[str], count: int) -> str:
    shown = paths[:_PATHS_SHOWN]
    more = f" and {count - len(shown):,} more" if count > len(shown) else ""
    return ", ".join(shown) + more


def _format_moment(time_ms: int) -> str:
    """Format a full second in local time. With its offset, it means exactly that instant on every machine."""
    moment = datetime.fromtimestamp(time_ms // 1000).astimezone()
    return moment.isoformat(timespec="seconds" if moment.second else "minutes").replace("+00:00", "Z")
