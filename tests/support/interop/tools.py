"""Helpers that find and run the third-party programs which the interoperability tests use."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest
from command_line import cli_fork
from waits import LIMIT_SECONDS

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
TOOLS = Path(os.environ.get("RALNODE_INTEROP") or CACHE / "ralnode-check")
"""Where packaging/support/tools.sh puts what it fetches and builds."""


def tool(name: str, remedy: str = "`sh packaging/interop` fetches it") -> Path:
    """The program, from packaging/interop's folder or the machine. Skips the test where there is none."""
    own = TOOLS / "bin" / name
    found = str(own) if own.exists() else shutil.which(name)
    if found is None:
        pytest.skip(f"no {name} on this machine: {remedy}")
    return Path(found)


def run(
    arguments: Sequence[str | Path], *, seconds: float = LIMIT_SECONDS, code: int = 0, **options: Any
) -> subprocess.CompletedProcess[Any]:
    """A program that must end with this code."""
    done = cli_fork.run([str(part) for part in arguments], capture_output=True, timeout=seconds, check=False, **options)
    assert done.returncode == code, f"{arguments}: {done.returncode}\n{done.stdout[-2000:]!r}\n{done.stderr[-4000:]!r}"
    return done
