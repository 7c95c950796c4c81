"""`SettingsCache` remembers the pool-wide settings of plugins, since several plugins ask for theirs every second."""

from __future__ import annotations

from functools import partial
from typing import Final

from ralnode.namespace.model.pool_settings import read_settings
from ralnode.namespace.service.database import NamespaceDb

_OWNERS_MAX: Final = 64
"""The most owners whose settings are cached. Each plugin has one or two."""


class SettingsCache:
    """A cache of settings by their owner, which every change of the namespace empties."""

    def __init__(self, db: NamespaceDb) -> None:
        self._db = db
        self._settings: dict[str, dict[str, str]] = {}
        self._change_count = db.change_count

    async def read(self, owner: str) -> dict[str, str]:
        """Return a copy of an owner's settings. It includes every completed change. Raises RalnodeError."""
        if self._change_count != self._db.change_count or len(self._settings) >= _OWNERS_MAX:
            self._settings = {}
            self._change_count = self._db.change_count
        known = self._settings  # if a change comes during the read, the stale result is dropped with this dict
        if owner not in known:
            known[owner] = await self._db.read(partial(read_settings, owner=owner))
        return dict(known[owner])
