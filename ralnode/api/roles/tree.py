"""Files and folders by name: what gateways such as S3 and WebDAV need. A node's tree is a `PoolTree`, which has more.

Doors translate names, dates, conditions and errors; they hold no files. Paths are `entry/folder/file`, "" is the top. Bytes count as
written, and case matters.
"""

from __future__ import annotations

import hashlib
import itertools
from collections.abc import AsyncGenerator, AsyncIterator, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple, Protocol

from ralnode.api.limits import FILE_NAME_BYTES_MAX


@dataclass(frozen=True, slots=True)
class Facts:
    """What a writer says about a file; 2 KiB together."""

    mtime_ms: int = 0
    """0: nobody said."""
    is_executable: bool = False
    target: str = ""
    """Of a link."""
    content_type: str = ""
    etag: str = ""
    """Without quotes. Empty: made from the content."""
    meta: Mapping[str, str] = field(default_factory=dict)
    mode: int | None = None
    """Permission bits, up to 0o777. None: the usual 644 or 755; in a write, those of the file that is replaced."""


NO_FACTS: Final = Facts()


@dataclass(frozen=True, slots=True)
class Item:
    """A file or folder as it was when somebody asked."""

    path: str
    is_folder: bool
    size_bytes: int = 0
    facts: Facts = NO_FACTS
    """Of a file always with a time of change, else when it was written, and an ETag: the MD5 in hex when it came in one part, else some
    text with a dash."""
    cid: bytes = b""
    """Of a file."""
    version: str = ""
    """Of a file: changes whenever the file does. Letters, digits, `-` and `_`."""
    is_marked: bool = field(default=False, compare=False)
    """Of a folder: see `Tree.mark_folder`."""
    is_vacant: bool = field(default=False, compare=False)
    """Of a folder: nobody made it or any folder in it, and its files have gone. Object stores do not show it, it counts
    as empty, and `put` may give its name to a file."""
    written_ms: int = field(default=0, compare=False)
    """Of a file: when this version got this name. 0 if the tree does not know."""

    @property
    def name(self) -> str:
        return self.path.rpartition("/")[2]


@dataclass(frozen=True, slots=True)
class Staged:
    """Content that has no name yet."""

    cid: bytes
    size_bytes: int
    md5: str
    """In hex."""
    id: str = ""
    """Tells it from others with the same content."""
    content: bytes | None = field(default=None, repr=False, compare=False)
    """For the tree alone: of a small file, which is stored only when it gets its name."""


@dataclass(frozen=True, slots=True)
class Condition:
    """What must be at a path for it to be changed; looked at in the moment of the change. Without either: anything, or nothing."""

    is_absent: bool = False
    """Nothing (`If-None-Match: *`)."""
    etags: frozenset[str] = frozenset()
    """A file with one of these (`If-Match`); `*` is any file."""

    def allows(self, there: Item | None) -> bool:
        if self.is_absent:
            return there is None or there.is_vacant
        return not self.etags or (there is not None and ("*" in self.etags or there.facts.etag in self.etags))


ANY: Final = Condition()


class Room(NamedTuple):
    """Of the whole pool, in content: copies are counted once."""

    used_bytes: int
    free_bytes: int


def joined_etag(parts: Sequence[Staged]) -> str:
    """As S3 makes it for an upload in parts, also for a single one."""
    digest = hashlib.md5(b"".join(bytes.fromhex(part.md5) for part in parts), usedforsecurity=False)
    return f"{digest.hexdigest()}-{len(parts)}"


def numbered_paths(path: str) -> Iterator[str]:
    """`image.jpg`, `image (2).jpg`, `image (3).jpg` and so on."""
    yield path
    for number in itertools.count(2):
        yield with_remark(path, str(number))


def with_remark(path: str, remark: str) -> str:
    """`plan (remark).odt`. A long name is shortened to make room for it."""
    folder, slash, name = path.rpartition("/")
    stem, _, ending = name.rpartition(".")
    added = f" ({remark.replace('/', '-')})"
    if stem and len(f"{added}.{ending}".encode()) < FILE_NAME_BYTES_MAX:
        name, added = stem, f"{added}.{ending}"
    room = FILE_NAME_BYTES_MAX - len(added.encode())
    return folder + slash + name.encode()[: max(1, room)].decode("utf-8", "ignore") + added


class Tree(Protocol):
    """What was answered is durable, and seen here at once.

    Raises NotFoundError, BadNameError, OccupiedError (a file is where a folder is needed, or the reverse), ChangedError (a condition does
    not hold), NotEmptyError, StorageFullError, UnavailableError (a machine is off that has what is needed), UsageError (more facts than
    allowed), and RefusedError when this machine's clock is wrong. Then nothing was changed."""

    async def stat(self, path: str, version: str = "") -> Item:
        """With a version, also one that was replaced or deleted and is still kept."""
        ...

    async def resolve(self, path: str) -> str:
        """Return a path as it is stored: a name without an exact match becomes its only equivalent spelling (NFC, NFD).

        The other methods of this protocol compare bytes. Check a key's rights on the result."""
        ...

    async def is_folder(self, path: str) -> bool:
        """False also where nothing is. Quicker than `stat` at the top of the pool."""
        ...

    async def list(self, folder: str, start: str = "", limit: int = 1000) -> Sequence[Item]:
        """What is in a folder, from `start` on, itself included, in the byte order of `name` for files and `name/` for folders: so a
        walk in depth gives S3's order. A page costs what it returns, not what the folder holds."""
        ...

    async def open(self, file: Item, start: int = 0, end: int | None = None) -> AsyncGenerator[bytes, None]:
        """Verified pieces of 1 MiB at most, up to `end`, itself left out; of this very version, whatever is written meanwhile. Close
        the generator if you stop early."""
        ...

    async def stage(
        self,
        source: AsyncIterator[bytes],
        *,
        is_part: bool = False,
        path: str = "",
        size_bytes: int | None = None,
        earlier_bytes: int = 0,
        upload_id: str = "",
    ) -> Staged:
        """Takes content that has no name yet, in pieces of any size. If `source` raises, nothing is left. It may be larger than this
        node. Less than 1 MiB may stay in memory until `put`, unless it `is_part` of an upload that other requests go on with.

        Give the `path` that it is meant for and its size, where they are known. Then room is found for that path's copies,
        and content that cannot fit a quota is refused before `source` is read. `earlier_bytes` is
        the size of the upload's other parts so far, which count against quotas together with this one.

        Give all parts of an upload one `upload_id`; without it, the parts for one path count as one upload."""
        ...

    def was_discarded(self, staged: Staged) -> bool:
        """Tell whether the node has ended the upload of this content, which `put` then refuses with NotFoundError.

        An upload that has been idle for an hour gives way to other writes, and the pool's owner can end any."""
        ...

    async def forget(self, staged: Staged) -> None:
        """Of aborted uploads. What nobody names or forgets goes after a day."""
        ...

    async def put(self, path: str, parts: Sequence[Staged], facts: Facts = NO_FACTS, only_if: Condition = ANY) -> Item:
        """Names the parts, joined, as one file; replaces what was there. Makes the folders above."""
        ...

    async def set_facts(self, path: str, facts: Facts) -> Item:
        """The ETag stays if none is given. Of a folder it sets only the time of change."""
        ...

    async def make_folder(self, path: str) -> Item:
        """Make a folder, or keep the one that is there. Every folder stays until it is deleted."""
        ...

    async def mark_folder(self, path: str, *, is_marked: bool = True, facts: Facts = NO_FACTS) -> None:
        """Write or remove the key `folder/` of an object store. Writing makes the folder; removing leaves it there.

        The folder has the `mtime_ms` and `meta` of `facts` for as long as it has this mark."""
        ...

    async def delete(self, path: str, only_if: Condition = ANY, *, with_content: bool = True) -> None:
        """Move a file or folder to the trash, for the `keep` of its path."""
        ...

    async def copy(
        self,
        source: Item,
        new: str,
        facts: Facts | None = None,
        only_if: Condition = ANY,
        *,
        is_deep: bool = True,
        replaces: bool = False,
    ) -> Item:
        """No byte is written again. A file, which may be an old version, replaces a file; where a folder is, or a folder would replace something,
        it raises OccupiedError, unless it `replaces` whatever is there, in the same change. Without `facts` they are copied too. `is_deep`:
        a folder with all that is in it."""
        ...

    async def move(self, old: str, new: str, only_if: Condition = ANY, *, replaces: bool = False) -> Item:
        """Replaces what `copy` does. `only_if`: of what is at `new`."""
        ...

    async def versions(self, path: str) -> Sequence[Item]:
        """Of a file, the newest first, also those that were deleted and are still kept."""
        ...

    async def room(self) -> Room:
        """Estimate the room for display; trash that would give way counts as free. Leave refusing to `stage`."""
        ...
