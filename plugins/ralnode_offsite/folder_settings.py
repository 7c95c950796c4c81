"""Writes the settings of the pool's files and folders as a shell script, which run.py puts into every snapshot.

A file system cannot show these settings. The script restores them with `ralnode set`, once the files are in a new pool.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Final

from ralnode.api import ClusterStatus, NotFoundError
from ralnode.api.limits import RESERVED_PREFIX
from ralnode.api.tree_answers import PolicyAnswer
from ralnode.cli.client import NodeClient

SCRIPT_NAME: Final = f"{RESERVED_PREFIX}settings.sh"
"""The script's name at the top of a snapshot. No file of the pool can have this name."""
_HEAD: Final = "# Restores the settings of the pool's files and folders. Run it with sh after adding the files.\n"
_OPTIONS: Final = {
    "copies": "--copies={}",
    "priority": "--priority={}",
    "keep_seconds": "--keep={}s",
    "quota_bytes": "--quota={}B",
}


def settings_script(client: NodeClient, status: ClusterStatus) -> str:
    """Return the script for the top-level names in `status`. Raises RalnodeError."""
    return _HEAD + "".join(_command(path, values) for path, values in _settings(client, status) if values)


def _settings(client: NodeClient, status: ClusterStatus) -> Iterator[tuple[str, Mapping[str, int]]]:
    """Yield paths with their own settings, each folder before its contents."""
    for entry in status.entries:
        with suppress(NotFoundError):  # it was removed meanwhile
            answer = client.ask(PolicyAnswer, "set", {"path": entry.name, "settings": {}})
            own = {name: getattr(answer.policy, name) for name in answer.policy.set_at}
            # A top-level name also has the copies and the priority with which it was created.
            usual = {"copies": status.default_copies, "priority": 0}
            own |= {name: value for name in usual if (value := getattr(answer.policy, name)) != usual[name]}
            yield entry.name, own
            yield from answer.below.items()


def _command(path: str, values: Mapping[str, int]) -> str:
    words = [option.format(values[name]) for name, option in _OPTIONS.items() if name in values]
    words = ["--keep=0" if word == "--keep=0s" else word for word in words]  # a duration with a unit must be above 0
    if "sync" in values:
        words.append("--sync" if values["sync"] else "--no-sync")
    return shlex.join(["ralnode", "set", *words, "--", path]) + "\n"
