"""Loads the extensions of the bundled plugins for one node, and reports those that are broken or missing.

extension.py defines their hooks. The node calls the hooks in the order of the extensions' names.
"""

from __future__ import annotations

import asyncio
import importlib.metadata
import json
from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from typing import Final

from ralnode.api import NodeCommand, RalnodeError, Root, UnavailableError
from ralnode.api.problems import SCANNING, WATCH_FAILED, Problem
from ralnode.core.plugins.finder import OWN_DISTRIBUTION
from ralnode.core.supervision.background import plugin_errors
from ralnode.internal.extension import Importer, NodeAccess, NodeExtension

BUNDLED_COMMANDS: Final = {
    "left_out": "watch",
    "offsite": "offsite",
    "offsite.restore": "offsite",
    "offsite.household": "offsite",
    "offsite.setup": "offsite",
    "offsite.user": "offsite",
    "offsite.key": "offsite",
    "offsite.pool": "offsite",
    "offsite.readers": "offsite",
    "offsite.snapshots": "offsite",
    "unstored": "mount",
    "large_attributes": "mount",
    "files_in_use": "mount",
    "watched_originals": "watch",
    "smb_shares": "smb",
    "smb_register": "smb",
    "smb_withdraw": "smb",
    "smb_accounts": "smb",
    "smb_servers": "smb",
    "smb_send": "smb",
    "smb_pull": "mount",
    "smb_serving": "smb",
    "address_show": "address",
    "address_change": "address",
    "address_candidacy": "address",
    "address_trial": "address",
    "address_key": "address",
    "address_lease": "address",
    "smart.disks": "smart",
    "jobs.list": "jobs",
    "jobs.offer": "jobs",
}
"""The extension of each bundled control command. No third party may provide these, even while the extension is missing."""
BUNDLED_ROUTES: Final = {
    "add-from": "import",
    "import": "import",
    "export": "import",
    "backup": "backup",
    "folders": "watch",
    "offsite": "offsite",
    "mount": "mount",
}
"""The extension of each bundled route of the control socket, by the segment of its path that follows `/v1/`."""
_POLL_SECONDS: Final = 3.0
"""The interval at which a node without the off-site extension checks whether the pool expects an off-site copy."""


@cache
def entry_points() -> list[importlib.metadata.EntryPoint]:
    """Return the extensions of ralnode's own distribution, sorted by name. Other distributions cannot add any."""
    points = importlib.metadata.entry_points(group="ralnode.extensions")
    distributions = {each.dist for each in points if each.dist}
    own = {each for each in distributions if each.name == OWN_DISTRIBUTION}  # reading a name parses a file
    return sorted((each for each in points if each.dist in own), key=lambda each: each.name)


@cache
def extension_commands() -> list[NodeCommand]:
    """Return the control commands of all extensions that can be imported."""
    commands: list[NodeCommand] = []
    for point in entry_points():
        with suppress(RalnodeError), plugin_errors():  # `Extensions.load` reports the failure
            commands += point.load().commands
    return commands


class Extensions:
    """The extensions of one node. The collection is empty until `load` is called."""

    def __init__(self) -> None:
        self.loaded: dict[str, NodeExtension] = {}
        self._refusals: dict[str, str] = {}
        self._missing: dict[str, Problem] = {}
        self.awaits_watchers = False
        """Whether the node is starting, and has folders that it does not watch yet."""

    def __iter__(self) -> Iterator[NodeExtension]:
        return iter(self.loaded.values())

    def load(self, node: NodeAccess) -> None:
        """Import and build every extension. An extension that fails is left out, and `warning` names it."""
        for point in entry_points():
            try:
                with plugin_errors():
                    self.loaded[point.name] = point.load()(node)
            except RalnodeError as error:
                self._refusals[point.name] = f"the plugin {point.name} was refused: {error}"
                node.log_event("warning", self._refusals[point.name])

    def warning(self) -> str:
        """Name the extensions that could not be loaded, for the status."""
        return "; ".join(self._refusals.values())

    def importer(self) -> Importer:
        """Return the extension that fetches from outside the pool. Raise UnavailableError if it is not loaded."""
        if not isinstance(found := self.loaded.get("import"), Importer):
            raise UnavailableError(f"{self.absence('import')}. Nothing was fetched")
        return found

    def problems(self) -> Iterator[Problem]:
        """Yield the extensions' problems, and one for each configured feature whose extension is not loaded."""
        for extension in self:
            yield from extension.problems()
        yield from self._missing.values()
        if self.awaits_watchers:
            yield Problem(SCANNING, is_transient=True)

    async def open_contents(self) -> set[Root]:
        """Return the contents that programs have open through any extension. Raise UnavailableError in doubt."""
        roots: set[Root] = set()
        for extension in self:
            roots.update(await extension.open_contents())
        return roots

    async def check_restore(self, path: str) -> None:
        """Raise the RefusedError of any extension that objects to a restore at a path."""
        for extension in self:
            await extension.check_restore(path)

    async def check_watch(self, node: NodeAccess) -> None:
        """Report a problem if a folder is configured or saved for watching. It lasts while `awaits_watchers` is set, or
        for good if the extension is not loaded.
        """
        if await asyncio.to_thread(_has_watched_folders, node):
            self.awaits_watchers = "watch" in self.loaded
            self.expect_watch()

    def expect_watch(self) -> None:
        """Report a problem if the extension for watching is not loaded. Call this when a folder should be watched."""
        if absence := self.absence("watch"):
            self._missing["watch"] = Problem(WATCH_FAILED, text=absence)

    async def check_offsite(self, node: NodeAccess) -> None:
        """Report a problem for as long as the pool expects an off-site copy but the extension is not loaded."""
        while "offsite" not in self.loaded:
            with suppress(RalnodeError):
                allowed_age = (await node.api.pool_settings("offsite")).get("expect", "0").partition(" ")[0]
                self._missing.pop("offsite", None)
                if allowed_age != "0":
                    text = f"an off-site copy is expected, but {self.absence('offsite')}"
                    self._missing["offsite"] = Problem("plugin missing", text=text)
            await asyncio.sleep(_POLL_SECONDS)

    def absence(self, name: str | None) -> str:
        """Explain why the extension `name` is not loaded. Return an empty string if it is loaded, or `name` is None."""
        return "" if name is None or name in self.loaded else self._refusals.get(name, f"the plugin {name} is missing")


def _has_watched_folders(node: NodeAccess) -> bool:
    """Tell whether a folder is configured or saved for watching. A list that cannot be read counts as one that has some."""
    if node.config.node.sources_dir or node.data.sources():
        return True
    try:
        return bool(json.loads((node.data.path / "watched.json").read_bytes())["folders"])
    except (OSError, ValueError, TypeError, KeyError) as error:
        return not isinstance(error, FileNotFoundError)
