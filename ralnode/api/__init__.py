"""The public interface for plugins, versioned by `API_VERSION`. Plugins may also import `ralnode.dag` for IPFS data and
`ralnode.cliapi` for commands.

This module re-exports the errors, data types, roles and hooks of the package. Roles and hooks are imported when one of
their names is first used, because a short command needs none of them. `restore` adds the names that earlier releases
exported here.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from ralnode.api import limits as limits
from ralnode.api.errors import (
    BadBlockError,
    BadNameError,
    ChangedError,
    ConfigError,
    LocalError,
    NotEmptyError,
    NotFoundError,
    OccupiedError,
    PeerError,
    PluginError,
    RalnodeError,
    RefusedError,
    StorageError,
    StorageFullError,
    UnavailableError,
    UsageError,
)
from ralnode.api.model import (
    Address,
    Block,
    BlockKey,
    Blocks,
    Demand,
    Entry,
    FileSlice,
    Held,
    Instant,
    Liveness,
    NodeId,
    NodeInfo,
    Peer,
    Plan,
    PlanNode,
    Report,
    Root,
    Source,
    Usage,
    View,
)
from ralnode.api.status import (
    READERS_SENTENCES,
    READERS_SHORT,
    Activity,
    CheckStatus,
    ClusterStatus,
    EntryStatus,
    EventLine,
    GatewayStatus,
    Health,
    NodeStatus,
    PlanChange,
    Readers,
)
from ralnode.compat.api import restore

if TYPE_CHECKING:
    from ralnode.api.hooks import API_VERSION, ENTRY_POINT_GROUP, NodeCommand, NoOptions, Provider, hookimpl, hookspec
    from ralnode.api.model import Keys
    from ralnode.api.roles import (
        ANY,
        NO_FACTS,
        BlockClient,
        BlockSource,
        Condition,
        Content,
        Context,
        Discovery,
        Document,
        Door,
        ExplainingPlanner,
        Facts,
        Gateway,
        GaugingGossip,
        Gossip,
        GossipOutput,
        Hint,
        Identity,
        Item,
        KeyScope,
        Listed,
        Listening,
        ListsHeld,
        ManagedUi,
        Member,
        MemberChanged,
        Metric,
        NodeApi,
        PeerService,
        Planner,
        ProgramKey,
        Reading,
        Reservation,
        Room,
        ScalingPlanner,
        SendDatagram,
        Service,
        Settings,
        SignIn,
        Staged,
        Storage,
        Transport,
        Tree,
        Ui,
        VerifyProgress,
        VersionHeard,
        joined_etag,
        numbered_paths,
        with_remark,
    )
    from ralnode.api.roles.pool_tree import PoolTree
    from ralnode.api.roles.versioned_tree import FileVersion, VersionedTree

__all__ = [
    "ANY",
    "API_VERSION",
    "ENTRY_POINT_GROUP",
    "NO_FACTS",
    "READERS_SENTENCES",
    "READERS_SHORT",
    "Activity",
    "Address",
    "BadBlockError",
    "BadNameError",
    "Block",
    "BlockClient",
    "BlockKey",
    "BlockSource",
    "Blocks",
    "ChangedError",
    "CheckStatus",
    "ClusterStatus",
    "Condition",
    "ConfigError",
    "Content",
    "Context",
    "Demand",
    "Discovery",
    "Document",
    "Door",
    "Entry",
    "EntryStatus",
    "EventLine",
    "ExplainingPlanner",
    "Facts",
    "FileSlice",
    "FileVersion",
    "Gateway",
    "GatewayStatus",
    "GaugingGossip",
    "Gossip",
    "GossipOutput",
    "Health",
    "Held",
    "Hint",
    "Identity",
    "Instant",
    "Item",
    "KeyScope",
    "Keys",
    "Listed",
    "Listening",
    "ListsHeld",
    "Liveness",
    "LocalError",
    "ManagedUi",
    "Member",
    "MemberChanged",
    "Metric",
    "NoOptions",
    "NodeApi",
    "NodeCommand",
    "NodeId",
    "NodeInfo",
    "NodeStatus",
    "NotEmptyError",
    "NotFoundError",
    "OccupiedError",
    "Peer",
    "PeerError",
    "PeerService",
    "Plan",
    "PlanChange",
    "PlanNode",
    "Planner",
    "PluginError",
    "PoolTree",
    "ProgramKey",
    "Provider",
    "RalnodeError",
    "Readers",
    "Reading",
    "RefusedError",
    "Report",
    "Reservation",
    "Room",
    "Root",
    "ScalingPlanner",
    "SendDatagram",
    "Service",
    "Settings",
    "SignIn",
    "Source",
    "Staged",
    "Storage",
    "StorageError",
    "StorageFullError",
    "Transport",
    "Tree",
    "Ui",
    "UnavailableError",
    "Usage",
    "UsageError",
    "VerifyProgress",
    "VersionHeard",
    "VersionedTree",
    "View",
    "hookimpl",
    "hookspec",
    "joined_etag",
    "numbered_paths",
    "with_remark",
]


_LATER = frozenset(__all__).difference(globals())
_LATER_MODULES = ("hooks", "roles", "roles.pool_tree", "roles.versioned_tree")

restore(__name__)

if not TYPE_CHECKING:  # or type checkers would take any name
    _find_former = globals()["__getattr__"]

    def __getattr__(name: str) -> object:
        if name in _LATER_MODULES:
            return import_module(f"{__name__}.{name}")
        if name == "Keys":
            return import_module(f"{__name__}.model").Keys
        if name not in _LATER:
            return _find_former(name)
        modules = (vars(import_module(f"{__name__}.{each}")) for each in _LATER_MODULES)
        return globals().setdefault(name, next(module[name] for module in modules if name in module))

    def __dir__() -> list[str]:
        return sorted({*globals(), *_LATER})
