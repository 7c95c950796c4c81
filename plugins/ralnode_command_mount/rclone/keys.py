"""The access key with which rclone signs in to the node's WebDAV gateway. Each mount point has its own."""

from __future__ import annotations

import hashlib
import os
import re
import socket
from pathlib import Path

from ralnode.api import UnavailableError
from ralnode.cliapi.node import NodeClient


def key_name(mount_point: Path) -> str:
    """Return a key name that shows the machine and the folder. A hash distinguishes `/mnt/a-b` from `/mnt/a/b`."""
    name = f"mount-{socket.gethostname()}{mount_point}"
    return f"{re.sub(r'[^A-Za-z0-9.]+', '-', name)[:55]}-{hashlib.sha256(os.fsencode(name)).hexdigest()[:8]}"


def add_key(client: NodeClient, mount_point: Path, folder: str, scope: str) -> dict[str, str]:
    """Create the key, replacing one that a killed mount left, and return its WebDAV sign-in. Raise RalnodeError."""
    remove_key(client, mount_point)
    params = {"action": "add", "name": key_name(mount_point), "scopes": [scope], "folder": folder}
    for each in client.command("token", params)["sign_in"]:
        if "Password" in each["fields"]:
            return dict(each["fields"])
    raise UnavailableError('this node has no WebDAV: add "webdav" to [use] gateway in its configuration')


def remove_key(client: NodeClient, mount_point: Path) -> None:
    """Remove the key if it exists. Raise RalnodeError."""
    name = key_name(mount_point)
    if any(token["name"] == name for token in client.command("token")["tokens"]):
        client.command("token", {"action": "remove", "name": name})
