"""The yes-or-no answer to "are my files safe?", the same for `status --check`, /safez and notifications."""

from __future__ import annotations

from typing import Final

from ralnode.api.status import Health

_SAFE: Final = frozenset({Health.HEALTHY, Health.FULL, Health.MOVING})


def is_safe(health: Health) -> bool:
    """Tell whether every file is known to have all its copies. What is still being checked or copied is not safe."""
    return health in _SAFE
