"""Imports modules on demand, so that short commands start quickly. Elsewhere imports stand at the top of a module. The
command line uses `load` for the command that was asked for, and for heavy code that only one branch of a command needs.
"""

from __future__ import annotations

from importlib import import_module
from typing import Any


def load(module: str, name: str = "") -> Any:
    """Import a module and return it, or its attribute `name`. The result is untyped, so callers annotate it."""
    loaded = import_module(module)
    return getattr(loaded, name) if name else loaded
