"""Handles the read-only control commands that describe a node and its pool. `status` returns the pool's status as this
node sees it, `nodes` only the list of nodes, `plugins` the loaded and refused plugins, and `config` every effective
setting with its origin. registry.py runs the handlers.
"""

from __future__ import annotations

from ralnode.api import ClusterStatus
from ralnode.control.access import ControlAccess
from ralnode.control.commands.declaration import command
from ralnode.control.protocol import answers, parameters
from ralnode.core.plugins.host import PluginsAnswer
from ralnode.core.plugins.selection import effective
from ralnode.monitoring.recorder import UsageAnswer


@command("status", from_page=True)
async def status(node: ControlAccess, _params: parameters.Nothing) -> ClusterStatus:
    return node.status()


@command("nodes", from_page=True)
async def nodes(node: ControlAccess, _params: parameters.Nothing) -> answers.NodesAnswer:
    return answers.NodesAnswer(node.status().nodes)


@command("usage_history", from_page=True)
async def usage_history(node: ControlAccess, _params: parameters.Nothing) -> UsageAnswer:
    """Show the pool's daily usage, and when the pool will be full."""
    return node.history.usage()


@command("plugins", from_page=True)
async def plugins(node: ControlAccess, _params: parameters.Nothing) -> PluginsAnswer:
    return node.plugins.report(node.chosen.active)


@command("config")
async def config(node: ControlAccess, _params: parameters.Nothing) -> answers.ConfigAnswer:
    found = node.config
    rows = tuple(
        answers.ConfigRow(
            key, answers.format_value(value), _planner_origin(node, origin) if key == "use.planner" else origin
        )
        for key, value, origin in effective(found, node.chosen)
    )
    return answers.ConfigAnswer(rows, str(found.path or ""), found.warnings)


def _planner_origin(node: ControlAccess, configured: str) -> str:
    """Say where the running planner comes from. The pool's choice overrules the default, but not a pin."""
    chosen = node.engine.planner_choice.name
    if node.planners.pin or not chosen:
        return configured
    if chosen == node.chosen.one("planner").provider.name:
        return "ralnode plan use"
    return f"in place of the pool's choice, {chosen}"
