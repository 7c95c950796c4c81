"""`ralnode add --from` and `ralnode import --from-kubo`: several pulls by the node at one time, with one bar for all of them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from queue import SimpleQueue
from threading import Thread
from typing import Any, Final

import typer

from ralnode.api import RalnodeError, UsageError
from ralnode.api.credentials import redacted, with_escaped_commas
from ralnode.cli.client import NodeClient
from ralnode.cli.progress import Meter, results
from ralnode.control.protocol.answers import AddedAnswer, AddProgress
from ralnode.core.limits import SILENT_SECONDS
from ralnode.dag import cid
from ralnode.dag.profile import V1_2025

AT_ONCE: Final = 3
"""Each makes several requests at one time."""
_CUT: Final = ("chunk_size", "max_links", "raw_leaves")


def refuse_with_from(given: Mapping[str, Any], *, link: bool, hidden: bool) -> None:
    """What says how files are cut has no meaning for a DAG that is there already. Raises UsageError."""
    named = [f"--{name.replace('_', '-')}" for name in _CUT if name in given]
    named += ["--profile"] if given.get("profile") != V1_2025.name else []
    named += ["--link"] * link + ["--hidden"] * hidden
    if named:
        raise UsageError(f"with --from everything is as it was made there; leave {', '.join(named)} out")


def pull(
    ctx: typer.Context, client: NodeClient, places: Sequence[str], roots: Sequence[str], params: Mapping[str, Any]
) -> Iterator[AddedAnswer]:
    """Each as soon as it is there. The first failure is raised after the others have ended."""
    for root in roots:
        try:
            cid.parse(cid.from_address(root))
        except ValueError as error:
            raise UsageError(f"{error}. Nothing was fetched") from None
    failure: RalnodeError | None = None
    looking = f"looking for {roots[0] if len(roots) == 1 else f'{len(roots)} CIDs'}, for up to {SILENT_SECONDS:.0f} s"
    with Meter(ctx, looking, None) as meter:
        pulls = Pulls(
            client, places, meter, f"from {redacted(places[0]) if len(places) == 1 else f'{len(places)} IPFS nodes'}"
        )
        for root in roots:
            pulls.add(Job(root, params))
        for _, outcome in pulls.run():
            if isinstance(outcome, AddedAnswer):
                yield outcome
            else:
                failure = failure or outcome
    if failure is not None:
        raise failure


@dataclass
class Job:
    """One pull."""

    root: str
    params: Mapping[str, Any]
    total_bytes: int = 0
    """0: not known yet."""
    done_bytes: int = field(default=0, init=False)


class Pulls:
    """In daemon threads: Ctrl-C must not wait for them. The node stops a pull when its connection goes."""

    def __init__(self, client: NodeClient, places: Sequence[str], meter: Meter, what: str) -> None:
        """`what`: the meter's words once something has come."""
        self._client = client
        self._places = ",".join(map(with_escaped_commas, places))
        self._meter = meter
        self._what = what
        self._jobs: list[Job] = []
        self._waiting: SimpleQueue[Job] = SimpleQueue()
        self._outcomes: SimpleQueue[tuple[Job, AddedAnswer | RalnodeError]] = SimpleQueue()

    def add(self, job: Job) -> None:
        """Also while `run` hands out what has ended."""
        self._jobs.append(job)
        self._waiting.put(job)

    def run(self) -> Iterator[tuple[Job, AddedAnswer | RalnodeError]]:
        """Each as soon as it has ended."""
        for _ in range(AT_ONCE):
            Thread(target=self._work, daemon=True).start()
        ended = 0
        while ended < len(self._jobs):
            yield self._outcomes.get()
            ended += 1

    def _work(self) -> None:
        while True:
            job = self._waiting.get()
            try:
                self._outcomes.put((job, self._pull(job)))
            except RalnodeError as error:
                self._outcomes.put((job, error))
            except Exception as error:
                self._outcomes.put((job, RalnodeError(f"this is a bug in ralnode ({type(error).__name__}: {error})")))

    def _pull(self, job: Job) -> AddedAnswer:
        def told(progress: AddProgress) -> None:
            job.done_bytes, job.total_bytes = progress.bytes_done, progress.bytes_total or job.total_bytes
            done_bytes, totals = sum(each.done_bytes for each in self._jobs), [each.total_bytes for each in self._jobs]
            self._meter.at(done_bytes, max(done_bytes, sum(totals)) or None, self._what if done_bytes else None)

        params = {**job.params, "places": self._places, "cid": job.root}
        return next(results(self._client.lines("POST", "/v1/add-from", params), told))
