"""Translates control requests of the first release into the current form. The registry passes every request through
`translate_request`, by way of adapter.py.

That release managed keys with the command `page`, named a top-level entry by the parameter `source`, which could be a
CID, and numbered the blocks of a folder as one sequence.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from ralnode.api import UsageError
from ralnode.compat.node.roots import resolve_source
from ralnode.namespace.model.rows import Kind
from ralnode.namespace.query.queries import ReadTransaction

if TYPE_CHECKING:
    from ralnode.compat.node.adapter import CompatAccess


async def translate_request(node: CompatAccess, name: str, params: Mapping[str, Any]) -> tuple[str, Mapping[str, Any]]:
    """Return the current name and parameters of a request. Malformed parameters pass through, for the command to
    refuse.
    """
    if name == "page" and params.get("action") in ("add_token", "remove_token"):
        return "token", {**params, "action": params["action"].removesuffix("_token")}
    if name not in ("rm", "plan_why") or params.get("now"):
        return name, params
    params = dict(params)
    if "source" in params and "path" not in params:
        params["path"] = params.pop("source")
    if isinstance(params.get("path"), str):
        params["path"] = await resolve_source(node, params["path"])
        entry, index = node.engine.content_set.entries.get(params["path"]), params.get("index")
        if name == "plan_why" and entry and entry.is_folder and type(index) is int and index >= 0:
            params["path"], params["index"] = await node.namespace.read(
                partial(_find_block, folder=entry.name, index=index)
            )
    return name, params


def _find_block(txn: ReadTransaction, folder: str, index: int) -> tuple[str, int]:
    """Find the file that has a folder's block number `index`, counted depth first, and the number within that file."""
    start = 0
    for path, row in sorted(txn.below(folder), key=lambda each: each[0].encode().split(b"/")):
        if row.content.kind is not Kind.FOLDER and index < start + row.content.leaf_count:
            return path, index - start
        start += row.content.leaf_count
    raise UsageError(f"{folder} has {start:,} blocks, counted from 0; there is no block {index}")
