"""Explains the address filter of the systemd units, which drops packets to and from the internet without an error."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path


def lift_command(unit: str) -> str:
    """Return the command that writes a drop-in which allows `unit` every address."""
    return f"sudo systemctl set-property {unit} IPAddressAllow=any"


def connect_hint(host: str, environ: Mapping[str, str]) -> str:
    """Return a sentence to append to a failure to connect; empty where the filter cannot be the cause."""
    unit = Path(environ.get("RUNTIME_DIRECTORY", "")).name.replace("-", "@", 1)
    if unit.partition("@")[0] != "ralnode":
        return ""
    with suppress(ValueError):
        if not ip_address(host).is_global:
            return ""
    return f". By default the service reaches only private addresses; to allow all: {lift_command(unit)}"
