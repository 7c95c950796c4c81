"""Recognises the objects that plugins written for the first release provide, and adapts or refuses them.
core/plugins/construction.py calls this module when it builds a provider.

Plugins do not declare a version, so each role is recognised by something that only its old interface required.
"""

from __future__ import annotations

import inspect
import sys
from dataclasses import replace
from types import ModuleType
from typing import Any, Final

from ralnode.api.errors import PluginError
from ralnode.api.roles.context import Context
from ralnode.compat.api import REMOVED_MEMBERS

_STATUS_CLASSES: Final = ("ClusterStatus", "NodeStatus", "PlanChange")
_NEW_IN_STORAGE: Final = ("copies", "find", "keep", "measure", "release")


def check_supported(role: str, made: Any) -> None:
    """Raise PluginError, naming what to implement, for an old storage or transport: no adapter can stand in."""
    if role == "storage" and hasattr(made, "put") and not any(hasattr(made, name) for name in _NEW_IN_STORAGE):
        raise PluginError(
            "it was written for a release whose stores had no cache. Implement "
            f"{', '.join(_NEW_IN_STORAGE)}, put(staged=), verify(after=) and Usage.room_bytes of ralnode.api.Storage"
        )
    if role == "transport" and len(_required(made, "fetch_blocks")) == 3:
        raise PluginError(
            "it was written for a release that asked for blocks by root and index. Implement fetch_blocks(peer, keys) "
            "of ralnode.api.Transport, and answer it with PeerService.blocks(keys)"
        )


def adapt(role: str, made: Any) -> Any:
    """Wrap an old planner or gossip in its adapter; return anything else as it is."""
    if role == "planner" and hasattr(made, "needs_holdings"):
        from ralnode.compat.api import planner  # noqa: PLC0415  # only old plugins pay for adapters

        return planner.ExplainingAdapter(made) if hasattr(made, "explain") else planner.PlannerAdapter(made)
    if role == "gossip" and _is_old_gossip(made):
        from ralnode.compat.api.gossip import GossipAdapter  # noqa: PLC0415

        return GossipAdapter(made)
    return made


def adapt_context(role: str, context: Context, module: str) -> Context:
    """Give the plugin in `module` the node that it expects. Raises PluginError if it reads a status field that is gone."""
    if role in ("gossip", "planner"):  # these roles never call the node
        return context
    from ralnode.compat.api.node import NodeAdapter  # noqa: PLC0415
    from ralnode.compat.api.usage import PluginCode  # noqa: PLC0415

    code = PluginCode(_modules_of(module))
    fields = code.foreign_fields() if code.mentions("node") and code.mentions("status") else set()
    classes = (*_STATUS_CLASSES, "SourceStatus") if code.reads_status_sources() else _STATUS_CLASSES
    gone = [
        f"{name} (use {replacement})"
        for name, replacement in REMOVED_MEMBERS.items()
        if name.partition(".")[0] in classes and name.partition(".")[2] in fields
    ]
    if gone:
        raise PluginError(f"it reads what the status no longer has: {', '.join(gone)}")
    if not code.mentions("entries", "holders", "pull", "was_removed"):
        return context
    node: Any = NodeAdapter(context.node, code)
    return replace(context, node=node)


def _modules_of(name: str) -> list[ModuleType]:
    """List the imported modules of the top-level package that the module `name` is in."""
    top = name.partition(".")[0]
    return [module for each, module in list(sys.modules.items()) if module and each.partition(".")[0] == top]


def _is_old_gossip(made: Any) -> bool:
    imported = {name for module in _modules_of(made.announce.__module__) for name in vars(module)}
    return "VersionHeard" not in imported and ("VersionsHeard" in imported or "versions" in _required(made, "announce"))


def _required(made: Any, method: str) -> list[str]:
    """Return the names of a method's required parameters, or an empty list if there is no such method."""
    function = getattr(made, method, None)
    parameters = inspect.signature(function).parameters.values() if callable(function) else ()
    return [each.name for each in parameters if each.default is each.empty and each.kind < each.VAR_POSITIONAL]
