"""Builds the advice for a failed connection that the systemd unit's address filter may have caused.

The units allow only private addresses. The filter drops other packets without an error, so the user would see only a
timeout.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path


def lift_command(unit: str) -> str:
    """Return the command that writes a drop-in which allows `unit` every address."""
    return f"sudo systemctl set-property {unit} IPAddressAllow=any"


def connect_hint(host: str, environ: Mapping[str, str]) -> str:
    """Return a sentence to append to a connection error, or an empty string if the filter cannot be the cause."""
    unit = Path(environ.get("RUNTIME_DIRECTORY", "")).name.replace("-", "@", 1)
    if unit.partition("@")[0] != "ralnode":
        return ""
    with suppress(ValueError):
        if not ip_address(host).is_global:
            return ""
    return f". By default the service reaches only private addresses; to allow all: {lift_command(unit)}"
