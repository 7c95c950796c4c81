"""Formats the steps that set up the jobs of a forgotten or replaced machine again."""

from __future__ import annotations

from collections.abc import Sequence

from ralnode.cli.advice import with_sudo
from ralnode.cli.text import clean


def format_steps(heading: str, steps: Sequence[str]) -> list[str]:
    """Return the heading and a line for each step, or nothing without steps."""
    return [heading, *(with_sudo(f"  {clean(step)}") for step in steps)] if steps else []
