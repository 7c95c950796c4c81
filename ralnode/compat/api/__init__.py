"""Restores the names that the Python interface of the first release had and later ones lack. A public module calls
`restore(__name__)` in its last line, and an adapter is imported only when a program uses it. plugins.py adapts the role
objects that old plugins build.
"""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple, NoReturn

_BLOCKSET: Final = {"api.blockset": "BlockSet Range"}
_GOSSIP: Final = {"api.gossip": "Versions VersionsHeard"}
_NODE: Final = {"api.node": "NodeControl"}
_STORAGE: Final = {"api.values": "ListingStorage"}

_NAMES: Final = {
    "ralnode.api": {**_BLOCKSET, **_GOSSIP, **_NODE, "api.values": "Holding ListingStorage SourceStatus"},
    "ralnode.api.limits": {"api.values": "RECORDS_PER_AUTHOR_MAX SYNC_RECORDS_BYTES TOMBSTONE_DAYS"},
    "ralnode.api.mixing": {"api.planning": "block_key block_keys"},
    "ralnode.api.model": {"api.values": "Holding"},
    "ralnode.api.planning": {
        "api.planning": "MARGIN_PARTS Batch Marks Run batches held_blocks leaf_budget_bytes my_budget_bytes "
        "planned_bytes take united view_digest"
    },
    "ralnode.api.roles": {**_GOSSIP, **_NODE, **_STORAGE},
    "ralnode.api.roles.gossip": _GOSSIP,
    "ralnode.api.roles.storage": _STORAGE,
    "ralnode.api.roles.surface": _NODE,
    "ralnode.api.status": {"api.values": "SourceStatus"},
    "ralnode.testing.planner_views": {"testing.planner_views": "make_source seen_by source_root with_holdings"},
}
"""The modules below `ralnode.compat` that supply each public module's former names, with those names."""


class RemovedError(AttributeError):
    """A member that cannot be computed any more was read. The message names its replacement."""


def removed(name: str) -> property:
    """Return a property for the removed member `name`, which raises RemovedError when it is read."""

    def refuse(_self: object) -> NoReturn:
        raise RemovedError(f"{name} is no longer available; use {REMOVED_MEMBERS[name]}")

    return property(refuse)


def _load(module: str, name: str) -> Any:
    return getattr(__import__(f"ralnode.compat.{module}", fromlist=[name]), name)


class _Lazy:
    """A method or property that is imported on first use."""

    def __init__(self, module: str, name: str) -> None:
        self._place = module, name

    def __get__(self, instance: object, owner: type) -> Any:
        return _load(*self._place).__get__(instance, owner)


REMOVED_MEMBERS: Final = {
    "ClusterStatus.histogram": "ClusterStatus.health and deficit_bytes",
    "NodeStatus.linked_count": "NodeStatus.copy_bytes",
    "PlanChange.gained_bytes": "PlanChange.missing_bytes",
    "PlanChange.gained_count": "PlanChange.missing_count",
    "PlanChange.released_count": "PlanChange.planned_count",
    "SourceStatus.histogram": "EntryStatus.health",
    "SourceStatus.leaf_count": "Source.leaf_count",
    "SourceStatus.stored": "NodeStatus.missing_count",
    "SourceStatus.unreachable_count": "EntryStatus.health",
    "SourceStatus.wanted": "NodeStatus.planned_count",
    "Plan.digest": "ClusterStatus.plan_digest",
    "Plan.urgent": "Plan.mine",
    "Plan.want": "Plan.mine",
    "Asked.streams": "Asked.streams_begun",
}
"""The removed members of public classes, each with its replacement. A plan made with `want` is a `SourcePlan`, which
has all its members.
"""

_MEMBERS: Final[dict[str, object]] = {
    "ClusterStatus.leftover_bytes": property(lambda _status: 0),  # blocks of no file become cache by themselves
    "ClusterStatus.sources": _Lazy("api.values", "sources"),
    "KeyList.find": _Lazy("dag", "find_key"),
    "KeyList.fingerprints": _Lazy("dag", "fingerprints"),
    "LeafKeys.find": _Lazy("dag", "find_leaf"),
    "LeafKeys.sizes_known": _Lazy("dag", "sizes_known"),
    "MemoryStorage.owned_blocks": _Lazy("testing.storage", "owned_blocks"),
    "NodeInfo.gateway_tls_port": property(lambda _info: 0),  # "not announced", which no node does any more
    "NodeInfo.plan_digest": property(lambda info: info.report.digest),
    "NodeInfo.wanted_count": property(lambda info: info.report.planned_count),
    "NodeStatus.stored_count": property(lambda node: node.planned_count - node.missing_count),
    "NodeStatus.wanted_count": property(lambda node: node.planned_count),
    "PlanChange.wanted_count": property(lambda change: change.planned_count),
    "PlanNode.capacity_bytes": property(lambda node: node.room_bytes),
    "View.holdings": property(lambda _view: {}),
    "View.sources": _Lazy("api.views", "sources"),
    **{name: removed(name) for name in REMOVED_MEMBERS},
}
"""The former members of public classes, as `Class.member`, each with the descriptor that stands in for it."""

_ARGUMENTS: Final = {
    "Asked": {"streams": "streams_begun"},
    "ClusterStatus": {"sources": "entries", "histogram": "deficit_bytes", "leftover_bytes": "trash_bytes"},
    "NodeInfo": {"plan_digest": "report", "wanted_count": "report", "gateway_tls_port": "gateway_port"},
    "NodeStatus": {"wanted_count": "planned_count", "stored_count": "missing_count", "linked_count": "copy_bytes"},
    "PlanChange": {"gained_count": "missing_count", "gained_bytes": "missing_bytes", "wanted_count": "planned_count"},
}
"""The removed constructor arguments of classes that plugins only read, each with its replacement for the error
message.
"""


class _Overload(NamedTuple):
    """The former version of a function or class, found at `place` (module, name). It serves the calls that pass
    `keyword`, or an argument of the type `kind` at `position`.
    """

    place: tuple[str, str]
    keyword: str
    position: int
    kind: type

    def matches(self, args: Sequence[Any], kwargs: Mapping[str, Any]) -> bool:
        return self.keyword in kwargs or (len(args) > self.position and isinstance(args[self.position], self.kind))


_OVERLOADS: Final = {
    "Plan": _Overload(("api.views", "SourcePlan"), "want", 0, Mapping),
    "View": _Overload(("api.views", "SourceView"), "sources", 2, Sequence),
    "make_nodes": _Overload(("testing.planner_views", "make_nodes"), "total_bytes", 1, int),
    "make_view": _Overload(("testing.planner_views", "make_view"), "sources", 1, Sequence),
}


def restore(module_name: str) -> None:
    """Give a public module, and the classes that it defines, their former names and members."""
    space = vars(sys.modules[module_name])
    places = {name: place for place, names in _NAMES.get(module_name, {}).items() for name in names.split()}

    def find(name: str) -> Any:
        if name not in places:
            raise AttributeError(f"module {module_name!r} has no attribute {name!r}")
        return _load(places[name], name)

    space["__getattr__"] = find
    space.get("__all__", []).extend(places)
    for name, value in space.items():
        if getattr(value, "__module__", None) != module_name:
            continue
        if isinstance(value, type):
            _restore_class(value)
        elif name in _OVERLOADS:
            space[name] = _diverted(value, _OVERLOADS[name])


def _restore_class(cls: Any) -> None:
    name = cls.__name__
    for path, member in _MEMBERS.items():
        if path.startswith(f"{name}."):
            setattr(cls, path.partition(".")[2], member)
    if name in _ARGUMENTS:
        cls.__init__ = _refusing(cls.__init__, name)
    elif name == "PlanNode":
        cls.__init__ = _taking_capacity(cls.__init__)
    elif name in _OVERLOADS:
        cls.__new__ = staticmethod(_diverted_new(cls.__init__, _OVERLOADS[name]))
    elif name == "Held":
        cls.OWNED = cls.COPY
        cls._missing_ = {"owned": cls.COPY}.get


def _refusing(init: Callable[..., None], class_name: str) -> Callable[..., None]:
    """Wrap a constructor so that a removed argument raises a TypeError which names its replacement."""

    @functools.wraps(init)
    def checked(*args: Any, **kwargs: Any) -> None:
        for old, new in _ARGUMENTS[class_name].items():
            if old in kwargs:
                raise TypeError(f"{class_name}({old}=) is no longer available; use {new}")
        init(*args, **kwargs)

    return checked


def _taking_capacity(init: Callable[..., None]) -> Callable[..., None]:
    """Wrap the constructor of `PlanNode` so that it accepts `capacity_bytes` for `room_bytes`."""

    @functools.wraps(init)
    def renamed(*args: Any, **kwargs: Any) -> None:
        if "capacity_bytes" in kwargs:
            kwargs["room_bytes"] = kwargs.pop("capacity_bytes")
        init(*args, **kwargs)

    return renamed


def _diverted(current: Callable[..., Any], overload: _Overload) -> Callable[..., Any]:
    """Wrap a function so that calls in the old form go to its former version."""

    @functools.wraps(current)
    def call(*args: Any, **kwargs: Any) -> Any:
        return (_load(*overload.place) if overload.matches(args, kwargs) else current)(*args, **kwargs)

    return call


def _diverted_new(init: Callable[..., None], overload: _Overload) -> Callable[..., Any]:
    """Return a `__new__` that builds the former class for calls in the old form."""

    @functools.wraps(init)
    def new(cls: type[Any], *args: Any, **kwargs: Any) -> Any:
        return _load(*overload.place)(*args, **kwargs) if overload.matches(args, kwargs) else object.__new__(cls)

    return new
