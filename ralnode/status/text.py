"""Divides the words of the status into the short `sentence` and the `details` that follow it.

Whoever has something to say passes *statements*: whole sentences, the most important first. This module alone decides
how many of them the headline takes, so that no combination of faults, names or plugins' words makes it long.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final

from ralnode.api.model import Liveness
from ralnode.api.problems import DISK_LOCKED, Problem
from ralnode.api.status import ClusterStatus, Health, NodeStatus
from ralnode.util.phrases import join_words

_WORDS_MAX: Final = 20
_CHARS_MAX: Final = 160
"""The limits of the headline. Only its first statement may use them up, as when it lists several machines."""
_USUAL_WORDS: Final = 16
_USUAL_CHARS: Final = 120
"""The length up to which the headline takes further statements."""
_CAUSE_WORDS_MAX: Final = 6
"""The headline quotes a problem's text of up to this many words. A longer text is a detail."""
_CUT: Final = "…"


def fits(text: str, words_max: int = _WORDS_MAX, chars_max: int = _CHARS_MAX) -> bool:
    return len(text.split()) <= words_max and len(text) <= chars_max


def shorten(text: str, words_max: int = _WORDS_MAX, chars_max: int = _CHARS_MAX) -> str:
    """Return the text, or its beginning and an ellipsis if it exceeds a limit."""
    if fits(text, words_max, chars_max):
        return text
    words = text.split()[:words_max]
    return " ".join(words)[: chars_max - len(_CUT)] + _CUT


def statements_in(text: str) -> list[str]:
    """Split ralnode's own sentences. The text must not contain names of files, which may look like a sentence's end."""
    return re.split(r"(?<=\.) (?=[A-Z`])", text) if text else []


def divide(statements: Iterable[str]) -> tuple[str, str]:
    """Return the headline and the details. A first statement that must be cut is repeated whole in the details."""
    headline, *rest = [each for each in statements if each] or [""]
    if not fits(headline):
        return shorten(headline), " ".join([headline, *rest])
    while rest and fits(f"{headline} {rest[0]}", _USUAL_WORDS, _USUAL_CHARS):
        headline = f"{headline} {rest.pop(0)}"
    return headline, " ".join(rest)


def with_text(status: ClusterStatus, statements: Iterable[str]) -> ClusterStatus:
    """Return the status with these statements instead of its own."""
    sentence, details = divide(statements)
    return replace(status, sentence=sentence, details=details)


def with_remarks(status: ClusterStatus, remarks: Sequence[str]) -> ClusterStatus:
    """Return the status with statements that follow its own."""
    return with_text(status, [*_statements_of(status), *remarks]) if any(remarks) else status


def with_faults(status: ClusterStatus, faults: Sequence[str]) -> ClusterStatus:
    """Return the status with statements about faults. They come first, unless its health is already alarming."""
    if status.health in (Health.AT_RISK, Health.UNAVAILABLE):
        return with_remarks(status, faults)
    return with_text(status, [*faults, *_statements_of(status)])


def without_findings(status: ClusterStatus, text: str) -> str:
    """Return the text without the statements of the status's findings, for places that list those separately."""
    for finding in status.findings:
        for statement in (finding.found, *statements_in(finding.remedy)):
            text = text.replace(statement, "")
    return text.strip()


def _statements_of(status: ClusterStatus) -> list[str]:
    return [status.details] if status.sentence.endswith(_CUT) else [status.sentence, status.details]


def problem_statement(node: NodeStatus, problem: Problem) -> str:
    """Say what is wrong and on which machine. The problem's text is quoted only if it is very short."""
    whole = node.headline(problem)
    if problem.missed_changes:
        return whole
    is_short = fits(problem.text, _CAUSE_WORDS_MAX) and fits(whole, _USUAL_WORDS, _USUAL_CHARS)
    return whole if is_short else node.headline(replace(problem, text=""))


def problem_remedy(status: ClusterStatus, node: NodeStatus, problem: Problem) -> str:
    """Return what the owner should do about a problem, as a clause."""
    if node.is_locked:
        return f"{_describe_unlocking([node.name])}; then: {problem.advice}"
    if node.liveness is Liveness.DEAD and not node.laptop:
        return f"{describe_absence_remedy([node.name])}; once it is on: {problem.advice}"
    if not problem.machines or problem.kind == DISK_LOCKED:
        return problem.advice
    locked, off = split_locked(status, problem.machines)
    remedy = describe_absence_remedy(off) if off else _describe_unlocking(locked)
    return f"{remedy}; until then, pause any two-way sync program"


def split_locked(status: ClusterStatus, names: Iterable[str]) -> tuple[list[str], list[str]]:
    """Divide the names of absent nodes into the locked ones and the others."""
    absent = set(names)
    locked = absent.intersection(node.name for node in status.nodes if node.is_locked)
    return sorted(locked), sorted(absent - locked)


def _describe_unlocking(names: Sequence[str]) -> str:
    return f"unlock {join_words(names)} with `sudo ralnode disk unlock`"


def advise_unlocking(names: Sequence[str]) -> str:
    """Return the statement that tells the owner what to do about these locked nodes, or "" if there are none."""
    return f"To unlock {join_words(names)}, run `sudo ralnode disk unlock` on that machine." if names else ""


def describe_absence_remedy(names: Sequence[str]) -> str:
    """Return the clause that tells the owner what to do about these absent machines."""
    if len(names) == 1:
        return f"switch on {names[0]}, or run `ralnode forget {shlex.quote(names[0])}` if it is gone for good"
    return f"switch on {join_words(names)}, or run `ralnode forget NAME` for any that is gone for good"


def causes(status: ClusterStatus) -> Iterator[str]:
    """Yield a sentence for each problem's text that `sentence` and `details` leave out.

    These are only the texts that `NodeStatus.headline` quotes. The others may name private files, and must not be sent
    in a notification.
    """
    told = f"{status.sentence} {status.details}"
    for node in status.nodes:
        for problem in node.primary_problems:
            whole = node.headline(problem)
            bare = node.headline(replace(problem, text=""))
            if whole == bare or whole in told:
                continue
            if bare in told:
                yield f"{node.name}: {problem.text.removesuffix('.')}."
            else:
                yield whole


def full_text(status: ClusterStatus) -> str:
    """Return the sentence, the details and the causes in one line, for places that show nothing else of the status."""
    return " ".join(filter(None, (status.sentence, status.details, *causes(status))))
