"""Builds the UnixFS DAG of a whole folder from a depth-first stream of its entries, for ingest.

A directory is built as soon as the stream leaves it, so only the entries of the open directories are in memory.
"""

from __future__ import annotations

from ralnode.api.limits import ADD_DEPTH_MAX
from ralnode.api.model import Block
from ralnode.dag.build import Built
from ralnode.dag.directory import build_directory, check_name
from ralnode.dag.errors import DagError
from ralnode.dag.pb import Link
from ralnode.dag.profile import Profile

DEPTH_MAX = ADD_DEPTH_MAX


class _Open:
    """A directory that is still receiving entries."""

    __slots__ = ("content_bytes", "links", "name")

    def __init__(self, name: bytes) -> None:
        self.name = name
        self.links: list[Link] = []
        self.content_bytes = 0


class TreeBuilder:
    """The builder of one folder. Paths are tuples of names below that folder.

    All entries below a directory must come together, as in a depth-first scan; siblings may come in any order. Only
    empty directories need `add_directory`.
    """

    def __init__(self, profile: Profile, depth_max: int = DEPTH_MAX) -> None:
        self._depth_max = depth_max
        self._profile = profile
        self._open = [_Open(b"")]

    def add(self, path: tuple[bytes, ...], built: Built) -> list[Block]:
        """Add a finished file or symlink, and return the blocks of the directories that this closed.

        Raises DagError for an invalid name. A directory that is entered twice raises it when its parent is closed, at
        the latest.
        """
        blocks = self._enter(path[:-1])
        self._link(path[-1], built)
        return blocks

    def add_directory(self, path: tuple[bytes, ...]) -> list[Block]:
        """Add a directory, which may stay empty, and return blocks as `add` does. The empty path is the folder
        itself.
        """
        return self._enter(path)

    def finish(self) -> tuple[Built, list[Block]]:
        """Close all directories, and return the folder's root and the remaining blocks."""
        blocks: list[Block] = []
        while len(self._open) > 1:
            self._close(blocks)
        root = self._open[0]
        built, last = build_directory(self._profile, root.links, root.content_bytes)
        return built, blocks + last

    def _enter(self, path: tuple[bytes, ...]) -> list[Block]:
        """Close and open directories until `path` is the innermost open one. Return the closed directories' blocks."""
        if len(path) > self._depth_max:
            raise DagError(f"a path has more than {self._depth_max} components")
        blocks: list[Block] = []
        common = 0
        while common < min(len(path), len(self._open) - 1) and self._open[common + 1].name == path[common]:
            common += 1
        while len(self._open) - 1 > common:
            self._close(blocks)
        for name in path[common:]:
            check_name(name)
            self._open.append(_Open(name))
        return blocks

    def _close(self, blocks: list[Block]) -> None:
        done = self._open.pop()
        built, new_blocks = build_directory(self._profile, done.links, done.content_bytes)
        blocks += new_blocks
        self._link(done.name, built)

    def _link(self, name: bytes, built: Built) -> None:
        check_name(name)
        parent = self._open[-1]
        parent.links.append(Link(built.cid, name, built.tsize))
        parent.content_bytes += built.content_bytes
