"""Decides when a node may conclude from its own names that a file has left the pool."""

from __future__ import annotations

from ralnode.catch_up.gate import CatchUp
from ralnode.engine.pool_view import PoolView
from ralnode.namespace.service.database import NamespaceDb


def are_names_reliable(namespace_db: NamespaceDb, engine: PoolView, catch_up: CatchUp) -> bool:
    """Tell whether this node's names are neither under repair nor possibly behind those of its pool."""
    is_under_repair = namespace_db.is_damaged.is_set() or engine.content_set.is_lost
    may_be_behind = catch_up.is_behind() or catch_up.contact.is_in_doubt or engine.is_away()
    return not (is_under_repair or may_be_behind)
