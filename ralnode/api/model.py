"""The values that travel between the parts: frozen, small, no behaviour beyond simple arithmetic."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from importlib import import_module
from typing import TYPE_CHECKING, Any, NamedTuple, TypeAlias

from ralnode.api.problems import Problem
from ralnode.compat.api import restore

NodeId: TypeAlias = bytes
"""32 bytes: the node's Ed25519 public key."""

BlockKey: TypeAlias = bytes
"""Binary CIDv1 of a block (a CIDv0 is lifted to v1 dag-pb): what the store and the wire know a block by."""

if TYPE_CHECKING:
    import numpy as np
    import numpy.typing as npt

    Keys: TypeAlias = npt.NDArray[np.uint64]
    """Short keys: the first 8 bytes of each block's digest as a number (`ralnode.dag.cid.short_keys`). Plans, and what nodes ask
    each other about blocks, are made of these. Two blocks with one short key are treated alike, and hardly ever exist."""
else:

    class _LateModule:
        """Imports on first use, as by `get_type_hints`: numpy would take a quarter of the time of a short command."""

        def __init__(self, name: str) -> None:
            self._name = name

        def __getattr__(self, name: str) -> Any:
            return getattr(import_module(self._name), name)

    np, npt = _LateModule("numpy"), _LateModule("numpy.typing")

Root: TypeAlias = bytes
"""Binary CID of a source's root, in the version (0 or 1) that it was made with."""


class Block(NamedTuple):
    """One content-addressed block. `data` is at most limits.BLOCK_BYTES_MAX long."""

    key: BlockKey
    data: bytes


class FileSlice(NamedTuple):
    """A block that lies in a file of the user's: `length` bytes at `offset`."""

    key: BlockKey
    offset: int
    length: int


class Instant(NamedTuple):
    """The time, handed in: `seconds` is monotonic, `unix_ms` is the wall clock."""

    seconds: float
    unix_ms: int


class Address(NamedTuple):
    """Where something listens: IP literal or host name, and port."""

    host: str
    port: int

    def check_host(self) -> None:
        """Raises ValueError for a host that cannot be looked up: `getaddrinfo` would raise UnicodeError, no OSError."""
        host = self.host
        if len(host) < 64 and host.isascii() and ".." not in host and not host.startswith("."):
            return  # nearly all; the codec takes ten times as long, and a table has thousands
        try:
            host.encode("idna")
        except UnicodeError:
            raise ValueError(
                f"{host[:80]!r} is not a host name: between its dots it must have 1 to 63 characters"
            ) from None

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @classmethod
    def parse(cls, text: str) -> Address:
        """From `host:port` or `[v6]:port`. Raises ValueError."""
        host, separator, port = text.rpartition(":")
        host = host.removeprefix("[").removesuffix("]")
        if not separator or not host or not port.isascii() or not port.isdigit() or not 0 < int(port) < 65536:
            raise ValueError(f"{text!r} is not an address such as 192.168.1.5:10090")
        address = cls(host, int(port))
        address.check_host()
        return address


@dataclass(frozen=True, slots=True)
class Peer:
    """Whom to talk to. `id` is None only before the first handshake; the transport checks it otherwise."""

    id: NodeId | None
    addresses: tuple[Address, ...]


class Liveness(StrEnum):
    """What membership believes of a node, in seconds. Not the same as being in the placement view (minutes)."""

    ALIVE = "alive"
    SUSPECT = "suspect"
    DEAD = "dead"
    LEFT = "left"


@dataclass(frozen=True, slots=True)
class Source:
    """The content of a file, or of a folder that came by its CID: a DAG that the cluster keeps, once for all files and versions that
    have it. Leaves are numbered depth first, repeats counted each time."""

    root: Root
    name: str
    """The path of one of these files."""
    size_bytes: int
    """Bytes of content: the sum of the file sizes."""
    leaf_count: int
    leaf_bytes: int
    """Bytes of all leaf blocks as stored (equals size_bytes for raw leaves)."""
    interior_count: int
    interior_bytes: int
    """Interior nodes, kept by every node of the cluster."""
    copies: int = 2
    priority: int = 0
    """Higher is kept first when space is short."""
    is_directory: bool = False
    author: NodeId = b""
    """The node that has added it last, and has the blocks that others do not have yet."""
    added_unix_ms: int = 0
    entries: tuple[str, ...] = ()
    """Names at the top of the pool under which it can be found now; none when it is only in the trash."""
    file_count: int = field(default=1, compare=False)
    """How many files have this content now."""

    @property
    def block_bytes(self) -> int:
        """Mean bytes of a leaf, rounded up; 1 for empty ones."""
        return max(1, -(-self.leaf_bytes // max(1, self.leaf_count)))


@dataclass(frozen=True, slots=True)
class Entry:
    """A name at the top of the pool: a file, or a folder with all that is in it."""

    name: str
    size_bytes: int
    file_count: int
    copies: int
    changed_unix_ms: int
    is_folder: bool
    root: Root = b""
    """Of a single file, or of a folder that came by its CID; a CID for others is made when somebody asks."""
    priority: int = 0
    other_copies: tuple[int, ...] = ()
    """Other numbers of copies that files or folders in it ask for."""


@dataclass(frozen=True, slots=True)
class Report:
    """How far a node is from the plan that it has made: all that others hear of its blocks."""

    digest: bytes = b""
    """16 bytes of what the plan was made from; equal on nodes that agree. Empty while there is no plan."""
    planned_count: int = 0
    planned_bytes: int = 0
    missing_count: int = 0
    """Of the planned blocks."""
    missing_bytes: int = 0
    nowhere_count: int = 0
    """Of the missing ones, those that nobody has who can be reached."""
    sums: tuple[int, ...] = ()
    """For first copies, second ones and so on: a sum over the keys planned here. When the sums of all nodes come to that of all
    blocks, each copy is planned somewhere, whatever the planner. Empty if the planner does not tell them apart."""
    missing_files: tuple[Root, ...] = ()
    """Some of the files that have missing blocks, those that nobody has first."""
    nowhere_files: int = 0
    """So many of `missing_files`, from the first on, have blocks that nobody has."""


@dataclass(frozen=True, slots=True)
class NodeInfo:
    """What a node says of itself in its signed record."""

    id: NodeId
    name: str
    capacity_bytes: int
    used_bytes: int = 0
    zone: str = ""
    addresses: tuple[Address, ...] = ()
    """Where its transport listens."""
    gossip_port: int = 0
    page_url: str = ""
    version: str = ""
    planner: str = ""
    """Name and version, as `rendezvous/1`."""
    activity: str = ""
    """One of checking files, looking for others, fetching metadata, picking blocks, downloading, online, full, disk full, draining, drained."""
    draining: bool = False
    away_until_ms: int = 0
    """Wall clock up to which an announced absence (a reboot) moves nothing."""
    room_bytes: int = 0
    """For planned blocks: what plans reckon with."""
    copy_bytes: int = 0
    cache_bytes: int = 0
    """Of `used_bytes`; the rest is what every node keeps, and the index."""
    replaces: NodeId = b""
    """The old or dead node whose share it has taken over."""
    report: Report = Report()
    disk_total_bytes: int = 0
    """Of the disk that the store lies on; 0 from a node that does not say."""
    disk_free_bytes: int = 0
    """What it may still take of that disk; followed in coarse steps, since others write there too."""
    started_unix_ms: int = 0
    """By that node's clock."""
    copied_unix_ms: int = 0
    """When it last met another machine that runs with a copy of its key; 0 if it has not since its start."""
    gateway_port: int = 0
    """Where its addresses serve IPFS tools over plain HTTP; 0 if they do not, or for that machine alone."""
    problems: tuple[Problem, ...] = ()
    host: str = ""
    """Equal for the nodes of one machine. Empty from release 0.1.0: such a node is a machine of its own."""
    boot_id: str = ""
    """Equal for nodes on one running kernel. Empty if the owner has chosen `host`."""
    upload_bytes: int = 0
    """The size of its unfinished uploads whose programs have paused; 0 from a release before 0.3.0."""
    unreachable: tuple[NodeId, ...] = ()
    """Live peers to which this node cannot open a connection."""


@dataclass(frozen=True, slots=True)
class PlanNode:
    """A node as planners see it."""

    id: NodeId
    room_bytes: int
    """For the blocks of the view, and nothing else: a plan may use all of it."""
    zone: str = ""
    host: str = ""
    """Equal for nodes on one machine, whose copies of a block count as one. Empty: it counts as a machine of its own."""


@dataclass(frozen=True, slots=True, eq=False)
class Blocks:
    """Every distinct block that is planned, ascending by key: element i of each array belongs to block i. Read-only.

    A block that is in several files is here once, with the largest number of copies and priority that one of them asks for."""

    keys: npt.NDArray[np.uint64]
    sizes: npt.NDArray[np.uint32]
    """Bytes, each at least 1."""
    copies: npt.NDArray[np.uint8]
    priority: npt.NDArray[np.int8]

    def __len__(self) -> int:
        return len(self.keys)


@dataclass(frozen=True, slots=True)
class Demand:
    """What the blocks of a pool ask for, summed up."""

    block_count: int = 0
    size_bytes: Mapping[tuple[int, int], int] = field(default_factory=dict)
    """Of the distinct blocks, by copies and priority."""

    def wanted_bytes(self, machine_count: int) -> int:
        """Return what all copies take, as far as there are machines for them."""
        return sum(min(copies, machine_count) * size_bytes for (copies, _), size_bytes in self.size_bytes.items())


@dataclass(frozen=True, slots=True, eq=False)
class View:
    """Everything that a plan depends on. Equal views give equal plans on every machine. `nodes` is sorted by id."""

    me: NodeId
    nodes: tuple[PlanNode, ...]
    blocks: Blocks
    files: tuple[tuple[Source, npt.NDArray[np.uint64]], ...] = ()
    """Each content with the ascending keys of its blocks. A node fills it for a planner that sets `needs_files`."""


@dataclass(frozen=True, slots=True, eq=False)
class Plan:
    """A planner's answer for `view.me`. The core fetches what is lacking, and lets go of the rest once others have it."""

    mine: npt.NDArray[np.uint8]
    """Element i, of block i: 0 this node does not keep it; 1 it keeps its first copy, 2 its second, …; 255 it keeps a copy, no
    matter which. First copies are fetched first."""
    owners: npt.NDArray[np.int16] | None = None
    """From planners that know it: row c, element i is the position in `view.nodes` of the node that keeps copy c of block i, -1
    for nobody. With it reads go straight to who has a block; without it everybody is asked first."""


class Held(StrEnum):
    """How a store has a block."""

    NO = "no"
    CACHED = "cached"
    """It may go at any time, when there is no room otherwise; counts as no copy."""
    LINKED = "linked"
    """In a file of the user's; counts as no copy, since the file may change or vanish."""
    COPY = "copy"


@dataclass(frozen=True, slots=True)
class Usage:
    """Bytes on this node's disk. `used_bytes + reserved_bytes <= capacity_bytes` at every instant, but after the capacity was set
    to less than the copies take: then nothing new is stored, and it shrinks as they are let go."""

    capacity_bytes: int
    used_bytes: int
    """Segments, index, WAL and metadata together, copies and cache."""
    reserved_bytes: int = 0
    cache_bytes: int = 0
    """Of `used_bytes`: content of blocks that go when room is needed."""
    room_bytes: int = 0
    """How much content of blocks fits under the capacity in all, what is here included. It holds as the store fills up: what the
    index and the framing will take by then is taken off."""
    linked_bytes: int = 0
    """Bytes served from users' files by reference; not part of `used_bytes`."""
    block_count: int = 0
    disk_free_bytes: int = 0
    """What this node may still take of the disk: free now, less what always stays free ([node] disk_floor)."""
    disk_total_bytes: int = 0
    """0 when it is not known; then the free bytes are not, either."""
    read_only_reason: str = ""
    """Not empty when the store refuses writes (an fsync failed); it still serves."""
    unreadable_reason: str = ""
    """Not empty while the disk refuses reads."""
    full_reason: str = ""
    """Not empty while writes fail because the disk, or a quota on it, has no space. Deleting still works."""


restore(__name__)

if not TYPE_CHECKING:  # or type checkers would take any name
    _find_former = globals()["__getattr__"]

    def __getattr__(name: str) -> object:
        return npt.NDArray[np.uint64] if name == "Keys" else _find_former(name)
