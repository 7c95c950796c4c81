"""Reads which IP address of the pool root has accepted on this machine. ralnode_address/lease/unit.py writes that unit."""

from __future__ import annotations

import re

from ralnode.internal.system.layout import Layout


def accepted_ip(layout: Layout) -> str:
    """Return the accepted address, or "" if there is none. Raises OSError."""
    try:
        text = layout.lease_unit.read_text(encoding="utf-8", errors="replace")
    except FileNotFoundError:
        return ""
    found = re.search(r"(?m)^ExecStart=.* address lease ([0-9.]+) ", text)
    return found[1] if found else ""
