"""Computes the CID of a local file or folder without a node. It chunks and hashes as an add does, but stores
nothing.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Final

from ralnode.dag.build import Built, make_symlink
from ralnode.dag.profile import Profile
from ralnode.dag.tree import TreeBuilder
from ralnode.localfs.dag_assembly import DagAssembler
from ralnode.localfs.hashing import JOB_BYTES, JOB_ITEMS, Hasher, Part, Span
from ralnode.localfs.model import DIRECTORY, FILE, IngestedFile, Item
from ralnode.localfs.walk import Selection, resolve, scan

_THREADS: Final = 4
_JOBS_AHEAD: Final = 8
"""The most hashing jobs, of JOB_BYTES each, that are in flight at once."""


def built_of(
    path: Path, profile: Profile, advanced: Callable[[int], None], *, hidden: bool, selection: Selection | None = None
) -> Built:
    """Hash a path and return the root of its DAG, calling `advanced` with each count of bytes done. Raise LocalError,
    NotFoundError or UsageError if it cannot be read.
    """
    assembly, hasher, tree = DagAssembler(profile), Hasher(profile, link=profile.raw_leaves), _Tree(profile)
    with ThreadPoolExecutor(_THREADS, thread_name_prefix="hash") as pool:
        waiting: deque[Future[list[Part]]] = deque()
        try:
            for job in _jobs(scan(resolve(path), hidden=hidden, selection=selection), profile):
                waiting.append(pool.submit(hasher.run, job))
                if len(waiting) >= _JOBS_AHEAD:
                    _take(assembly, tree, waiting.popleft().result(), advanced)
            while waiting:
                _take(assembly, tree, waiting.popleft().result(), advanced)
        finally:
            for left in waiting:
                left.cancel()
    return tree.finish()


class _Tree:
    """Collects hashed entries into the DAG of a folder, or keeps the single file."""

    def __init__(self, profile: Profile) -> None:
        self._profile = profile
        self._builder = TreeBuilder(profile)
        self._file: Built | None = None

    def take(self, ingested: IngestedFile) -> None:
        item = ingested.item
        if item.kind == DIRECTORY:
            self._builder.add_directory(item.path)
            return
        built = ingested.built or make_symlink(self._profile, item.target)[0]
        if item.path:
            self._builder.add(item.path, built)
        else:
            self._file = built

    def finish(self) -> Built:
        return self._file or self._builder.finish()[0]


def _take(assembly: DagAssembler, tree: _Tree, parts: Sequence[Part], advanced: Callable[[int], None]) -> None:
    for ingested in assembly.take(parts).ingested:
        tree.take(ingested)
    advanced(sum(part.content_bytes for part in parts))


def _jobs(items: Iterator[Item], profile: Profile) -> Iterator[list[Span]]:
    """Split the items into spans of whole chunks, and group the spans into hashing jobs."""
    job_bytes = max(1, JOB_BYTES // profile.chunk_bytes) * profile.chunk_bytes
    job: list[Span] = []
    size_bytes = 0
    for item in items:
        for span in _spans(item, job_bytes):
            job.append(span)
            size_bytes += span.length
            if size_bytes >= job_bytes or len(job) >= JOB_ITEMS:
                yield job
                job, size_bytes = [], 0
    if job:
        yield job


def _spans(item: Item, job_bytes: int) -> Iterator[Span]:
    size = item.stamp.size_bytes
    if item.kind != FILE or not size:
        yield Span(item)
        return
    for start in range(0, size, job_bytes):
        length = min(job_bytes, size - start)
        yield Span(item, start, length, start + length == size)
