"""This module recognises large files that only seem to have changed, so that they are not copied into the pool a second
time. The publisher calls it for folders whose files cannot be linked.

A rename, a chmod or the removal of an ACL gives a file a new change time, and so it is read again. It is hashed first,
and stored only if its content is new. `LocalMeasurer` cannot replace this: it only decides whether an add fits, and the
add would still store the blocks that the pool keeps on other machines, and need room for them here.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from ralnode.api import LocalError
from ralnode.dag.profile import V1_2025
from ralnode.files.ingest.file_index import FileIndex
from ralnode.files.write.commit import content_of
from ralnode.localfs.dag_assembly import DagAssembler
from ralnode.localfs.hashing import JOB_BYTES, Hasher, Span
from ralnode.localfs.model import FILE, Item
from ralnode.namespace.model.rows import Content


def find_unchanged(items: Sequence[Item], index: FileIndex, key: str) -> dict[Item, Content]:
    """Return the files that still have the content that the index has for their inode. This blocks while it hashes
    them.
    """
    files = [item for item in items if item.kind == FILE]
    indexed = index.with_inodes(key, {item.stamp.inode for item in files})
    digests = {entry.stamp[:3]: entry.digest for entry in indexed}  # by size, modification time and inode
    found = {}
    for item in (each for each in files if each.stamp[:3] in digests):
        with suppress(LocalError):  # storing it fails too, and reports why
            if (content := _hash(item)).root == digests[item.stamp[:3]]:
                found[item] = content
    return found


def _hash(item: Item) -> Content:
    """Chunk and hash a file without storing it, and return its content."""
    hasher, assembly, size = Hasher(V1_2025, link=True), DagAssembler(V1_2025), item.stamp.size_bytes
    for start in range(0, size, JOB_BYTES):
        length = min(JOB_BYTES, size - start)
        output = assembly.take(hasher.run([Span(item, start, length, start + length == size)]))
    (ingested,) = output.ingested
    assert ingested.built is not None and ingested.dag is not None
    return content_of(ingested.built, ingested.dag)
