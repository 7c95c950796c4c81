"""The problems that the machines of the pool report of themselves."""

from __future__ import annotations

from collections.abc import Iterator

from ralnode.api import Liveness
from ralnode.cli.doctor.finding import Finding, Target, ok, warning


def look(target: Target) -> Iterator[Finding]:
    for node in target.status.nodes if target.status else ():
        for problem in node.problems:
            found = f"on {node.name}, {problem.summary}" + (problem.text and f": {problem.text}")
            if node.liveness is Liveness.DEAD:
                yield warning(
                    problem.kind, found, f"switch on {node.name}, or `ralnode forget` it if it is gone for good"
                )
            elif problem.is_transient:
                yield ok(problem.kind, found)
            else:
                yield warning(problem.kind, found, problem.advice)
