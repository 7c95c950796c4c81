"""The gateway and ui roles, and what they may ask of the node they live in. IO, optional services."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Mapping, Sequence
from typing import Any, NamedTuple, Protocol, runtime_checkable

from ralnode.api.model import BlockKey, NodeInfo, Root, Source
from ralnode.api.roles.doors import ProgramKey
from ralnode.api.roles.pool_tree import PoolTree
from ralnode.api.status import ClusterStatus, GatewayStatus, Readers
from ralnode.compat.api import restore


class Listed(NamedTuple):
    """An entry of a folder."""

    name: str
    cid: bytes
    """Empty for folders that have none yet, and links."""
    size_bytes: int
    is_folder: bool | None = None
    """None where only its own block would tell."""
    mtime_ms: int = 0
    found: Any = None
    """For `Reading.child`."""


class Reading(Protocol):
    """An open file, directory or symlink of the cluster. It may also have an attribute `mode`, as in `Facts`."""

    name: str
    cid: bytes
    """Empty for folders that have none yet, and links."""
    kind: str
    """file, directory or symlink."""
    size_bytes: int
    target: str
    """Of a symlink; else empty."""
    mtime_ms: int
    """When it was changed; 0 if nobody said."""
    is_executable: bool

    def read(self, offset: int = 0, length: int | None = None) -> AsyncIterator[bytes]:
        """Verified bytes in order, memory bounded. Raises UnavailableError when no live node has a block."""
        ...

    def entries(self) -> AsyncIterator[Listed]:
        """Of a directory, in the order of names."""
        ...

    async def child(self, listed: Listed) -> Reading:
        """What `entries` has named, opened without walking the path to it again."""
        ...


class NodeApi(Protocol):
    """What a gateway, ui or service may ask of the node it lives in."""

    @property
    def tree(self) -> PoolTree:
        """Files and folders by name. Once the node is open: from a gateway's `start` on, not when it is built."""
        ...

    def status(self) -> ClusterStatus: ...

    def readers(self) -> Readers:
        """Who may read files without being a member, on this machine at this moment. A gateway asks every second, since it may change
        while it runs. Cheap; never raises once the node is open."""
        ...

    def program_keys(self) -> Mapping[str, ProgramKey]:
        """All keys for programs that are valid now, by name. Cheap; never raises once the node is open."""
        ...

    def find(self, root: Root) -> Source | None:
        """The content that a file or folder has, by either version of its CID; `entries` is empty when it is only in the trash."""
        ...

    async def roots(self) -> Sequence[Root]:
        """The CIDs that people use: of all files, and of the folders whose CID somebody has asked this node for."""
        ...

    def nodes(self) -> Sequence[NodeInfo]:
        """This node first, then the peers that are believed alive."""
        ...

    async def holders(self, root: Root) -> Sequence[NodeInfo] | None:
        """Those of `nodes` that have a file of one block, or can serve a larger one; `root` in either version of its CID. None: there
        is no such file."""
        ...

    async def block_holders(self, key: BlockKey) -> Sequence[NodeInfo]:
        """Those of `nodes` that hold this block of any source; they are asked, all at once."""
        ...

    def changes(self) -> AsyncIterator[None]:
        """Yields when the status has changed, at most twice a second."""
        ...

    async def block(self, key: BlockKey, *, local_only: bool = False) -> bytes | None: ...

    async def blocks(
        self, keys: Sequence[BlockKey], *, root: bytes | None = None, local_only: bool = False
    ) -> Sequence[bytes]:
        """All of them in this order, verified, 16 MiB at most. `root` is a hint: the source that they are part of, whose
        holders are asked first. Raises UnavailableError when one of them cannot be had."""
        ...

    async def held(self, keys: Sequence[BlockKey]) -> Sequence[bool]:
        """Which of these blocks this node can send by itself. An index look-up, no data is read."""
        ...

    def pooled(self, keys: Sequence[BlockKey]) -> Sequence[bool]:
        """Which of them belong to files of the pool, whichever machines have them."""
        ...

    async def stored(self, keys: Sequence[BlockKey]) -> Sequence[bytes | None]:
        """Verified blocks of this node, without asking others; None for what is not here."""
        ...

    async def open(self, reference: str) -> Reading:
        """`NAME`, `NAME/path`, `CID`, `CID/path`. Raises NotFoundError or UnavailableError."""
        ...

    async def open_link(self, secret: str, path: str = "") -> Reading:
        """Open what a shared link opens, or `path` below it. Raises NotFoundError, also for a link that has ended.

        Other errors name paths and machines of the pool: do not show them to the visitor."""
        ...

    async def command(self, name: str, params: Mapping[str, Any], node: str | None = None) -> Mapping[str, Any]:
        """Runs a control command here or on the node named. Raises RalnodeError."""
        ...

    async def add(self, content: Content, pieces: AsyncIterator[bytes]) -> Mapping[str, Any]:
        """Adds a file that is streamed in, or a new version of it: `pieces` from `content.offset` on, in pieces of any size, memory bounded. Returns
        root (CID as text), name, size_bytes, leaf_count. Raises StorageFullError before the first piece is taken,
        UsageError when the length is not what was said; what came by then stays for `resume_offset`."""
        ...

    async def resume_offset(self, content: Content) -> int:
        """How many bytes of it, from its beginning, are here of an `add` that was cut off."""
        ...

    async def name(self, root: Root, path: str, *, replace: bool = False) -> bool:
        """Gives content that is in the pool, or in its trash, one more name; with `replace` as a new version of what has it. False: there is no such content. Raises RefusedError when
        something else has the name, UnavailableError when a block of it is on no machine that is online."""
        ...

    async def pull(
        self,
        places: Sequence[str],
        cid: bytes,
        path: str,
        *,
        address: str = "",
        replace: bool = False,
        size_bytes: int | None = None,
    ) -> Mapping[str, Any]:
        """Adds the file or folder `cid` under this path, verified; what has come when it fails stays, and the next pull goes on from
        there. `places`: the URL of a trustless gateway, or `kubo+` and that of a Kubo's RPC; or multiaddrs of IPFS nodes, ending in
        /p2p/PEER-ID; or `ipfs`, whoever has it.
        Answers as `add` does. `address`: when somebody else chose the URL, the IP address that was found harmless; no
        other machine is dialled. With `replace` it becomes a new version of what has the path. With `size_bytes`,
        content of another size is refused. Raises RalnodeError."""
        ...

    async def contents(self, folder: str) -> Mapping[str, Root]:
        """Map every path below a folder to its CID, which is empty for links and plain folders.

        A folder that came by its CID and is unchanged counts as one path. A folder that does not exist has none."""
        ...

    async def download(self, url: str, headers: Mapping[str, str], bytes_max: int) -> Document | None:
        """GET a small document, within the node's limits on time and redirects. None: 304. Raises RalnodeError."""
        ...

    async def load_state(self, owner: str, prefix: bytes = b"") -> Mapping[bytes, bytes]:
        """Read what `owner`, a provider's name, has saved on this node under keys that begin with `prefix`."""
        ...

    async def save_state(self, owner: str, changes: Mapping[bytes, bytes | None]) -> None:
        """Save small values durably on this node, all or none; None deletes a key. Raises StorageError."""
        ...

    async def load_cached(self, owner: str, name: bytes) -> bytes | None:
        """Return what `save_cached` has saved, or None if it is gone."""
        ...

    async def save_cached(self, owner: str, name: bytes, data: bytes) -> None:
        """Cache up to 512 KiB that can be made again, on this node. It counts against the capacity and is evicted for files.

        A full or failing store saves nothing. Raises UsageError if `data` is too large."""
        ...

    async def pool_settings(self, owner: str) -> Mapping[str, str]:
        """Read what `owner`, a provider's name, has set for the whole pool, as far as this node has heard.

        Cheap enough to ask every second. Raises RalnodeError."""
        ...

    async def change_pool_settings(self, owner: str, changes: Mapping[str, str | None]) -> None:
        """Set values for the whole pool, all or none; None deletes a key. Durable on this node on return.

        Keys have letters, digits, `.`, `-` and `_`; a value has up to 2,000 bytes. Of concurrent values the latest
        counts, and a value outlives a concurrent deletion. Only members and backups hold them. Raises RalnodeError."""
        ...

    def note(self, level: str, text: str) -> None:
        """A line for the event log; `level` is info, warning or error."""
        ...

    def metrics(self) -> Sequence[Metric]: ...


class Content(NamedTuple):
    """A file that somebody brings. `origin` and `mtime_ns` are how it is known again when the upload was cut off."""

    name: str
    """In its folder."""
    size_bytes: int
    origin: str = ""
    mtime_ns: int = 0
    offset: int = 0
    """0, or what `resume_offset` said."""
    copies: int | None = None
    """None: as many as the node's configuration says."""
    folder: str = ""
    """The path of the folder that it goes into; empty is the top."""
    keeps_both: bool = False
    """If another file has its name in the end, it gets the first free one of `numbered_paths`. Else it replaces that file."""


class Document(NamedTuple):
    """The body of an HTTP response, with its `ETag` and `Last-Modified` if it had them."""

    data: bytes
    etag: str
    modified: str


class Metric(NamedTuple):
    """One sample for /metrics. Names end in their unit; `kind` is gauge, counter or histogram (a histogram's samples have
    `_bucket`, `_sum` and `_count` behind its name, buckets the label `le`)."""

    name: str
    kind: str
    help: str
    value: float
    labels: Mapping[str, str] = {}


class Gateway(Protocol):
    """A listener for others (IPFS tools). Optional service: restarts with a delay when it fails."""

    async def start(self) -> None: ...

    async def wait(self) -> None: ...

    async def stop(self) -> None: ...

    @property
    def url(self) -> str: ...


@runtime_checkable
class Listening(Protocol):
    """A gateway that says where it listens. The node then tells the others, in its record."""

    def listening(self) -> GatewayStatus:
        """Now; without ports while it cannot listen."""
        ...


class BlockClient(Protocol):
    """Blocks of one DAG from elsewhere. May be used by many tasks at once."""

    at_once: int
    """How many calls of `block` are worth having under way; each may bring 2 MiB."""

    async def block(self, key: BlockKey) -> bytes:
        """Verified. Looks for it until it is cancelled, or raises NotFoundError, UnavailableError, BadBlockError, PeerError."""
        ...

    def car(self, root: BlockKey) -> AsyncGenerator[bytes, None] | None:
        """Pieces of a CAR of all below the root, unverified, 4 MiB at most. It may end early, or raise PeerError: what is missing is
        asked for again. None: this client makes no CARs."""
        ...

    async def close(self) -> None:
        """Calls that still wait end with an error."""
        ...


@runtime_checkable
class BlockSource(Protocol):
    """A gateway that can also bring blocks from other IPFS nodes (`ralnode add --from ipfs`)."""

    def client(self, root: bytes, places: Sequence[str]) -> BlockClient:
        """`places`: multiaddrs that end in /p2p/PEER-ID; empty: whoever has it. Raises UsageError for one that it cannot read or dial,
        UnavailableError when the service is not running."""
        ...


class Ui(Gateway, Protocol):
    """The status page."""


@runtime_checkable
class ManagedUi(Protocol):
    """A status page that people and programs sign in to."""

    async def administer(self, action: str, params: Mapping[str, Any]) -> Mapping[str, Any]:
        """What only the owner of the machine may say, over the control socket. Actions: show, link, password (role,
        password), remove_password (role), add_token (name, scopes, days), remove_token (name). Answers with what it has of
        link, link_seconds, token, accounts, tokens (of id, name, scopes, expires_unix_ms). Raises RalnodeError."""
        ...


restore(__name__)
