"""Writes the settings of the pool's files and folders as a shell script, which run.py puts into every snapshot.

A file system cannot show these settings. The script restores them with `ralnode set`, once the files are in a new pool.
`ralnode offsite restore` parses the script instead, and never executes it.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from ralnode.api import ClusterStatus, NotFoundError
from ralnode.api.limits import RESERVED_PREFIX
from ralnode.api.policy import RANGES, Policy
from ralnode.api.tree_answers import PolicyAnswer

if TYPE_CHECKING:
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
_FIXED_OPTIONS: Final = {"--keep=0": ("keep_seconds", 0), "--sync": ("sync", 1), "--no-sync": ("sync", 0)}


def settings_script(client: NodeClient, status: ClusterStatus) -> str:
    """Return the script for the top-level names in `status`. Raises RalnodeError."""
    return _HEAD + "".join(set_command(path, values) + "\n" for path, values in _settings(client, status) if values)


def _settings(client: NodeClient, status: ClusterStatus) -> Iterator[tuple[str, Mapping[str, int]]]:
    """Yield paths with their own settings, each folder before its contents."""
    for entry in status.entries:
        with suppress(NotFoundError):  # it was removed meanwhile
            answer = client.ask(PolicyAnswer, "set", {"path": entry.name, "settings": {}})
            own = own_settings(answer, status.default_copies)
            if answer.policy.copies != Policy().copies:  # a new pool does not have this pool's default
                own["copies"] = answer.policy.copies
            yield entry.name, own
            yield from answer.below.items()


def own_settings(answer: PolicyAnswer, default_copies: int) -> dict[str, int]:
    """Return the settings that a path does not inherit."""
    policy, depth = answer.policy, answer.path.count("/")  # a conflict copy has the settings of its plain name
    own = {name: getattr(policy, name) for name, path in policy.set_at.items() if path.count("/") == depth}
    if "/" not in answer.path:  # a top-level name also has the copies and the priority with which it was created
        usual = {"copies": default_copies, "priority": 0}
        own |= {name: value for name in usual if (value := getattr(policy, name)) != usual[name]}
    return own


def set_command(path: str, values: Mapping[str, int]) -> str:
    """Return the shell command that gives a path these settings."""
    words = [option.format(values[name]) for name, option in _OPTIONS.items() if name in values]
    words = ["--keep=0" if word == "--keep=0s" else word for word in words]  # a duration with a unit must be above 0
    if "sync" in values:
        words.append("--sync" if values["sync"] else "--no-sync")
    return shlex.join(["ralnode", "set", *words, "--", path])


def parse_script(script: str) -> dict[str, dict[str, int]]:
    """Return the settings in a script by path. Raises ValueError for a line that `settings_script` does not write."""
    settings = {}
    for number, line in enumerate(script.split("\n"), 1):  # the pool stores a line feed in a name as an escape
        if not line or line.startswith("#"):
            continue
        match shlex.split(line):
            case ["ralnode", "set", *options, "--", path] as words if path and shlex.join(words) == line:
                settings[path] = dict(map(_parse_option, options))
            case _:
                raise ValueError(f"line {number} of its script is not a setting")
    return settings


def _parse_option(word: str) -> tuple[str, int]:
    if word in _FIXED_OPTIONS:
        return _FIXED_OPTIONS[word]
    for name, option in _OPTIONS.items():
        if (found := re.fullmatch(option.format("(-?[0-9]{1,19})"), word)) and int(found[1]) in RANGES[name]:
            return name, int(found[1])
    raise ValueError(f"{word[:40]!r} is not a setting that this release knows")
