"""Helps the bundled plugins that import part of their code on first use."""

from __future__ import annotations

from importlib.util import find_spec


def check_installed(package: str) -> None:
    """Raise ModuleNotFoundError if a package is missing, without importing it.

    A plugin calls this while it is loaded, so that a missing library refuses the plugin at the start.
    """
    if find_spec(package) is None:
        raise ModuleNotFoundError(f"No module named {package!r}", name=package)
