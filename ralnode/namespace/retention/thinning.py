"""Shortens the history of files that programs rewrite (rules 2 and 3 of this package)."""

from __future__ import annotations

from ralnode.namespace.model.policy import Policies


def has_user_keep(policies: Policies, path: str) -> bool:
    """Tell whether a user has set a `keep` that applies to this path."""
    return "keep_seconds" in policies.at(path).set_at
