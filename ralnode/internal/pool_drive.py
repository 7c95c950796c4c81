"""What the address plugin and the SMB plugin know of each other.

The *drive* is the set of the users' SMB shares at the pool's address. The SMB plugin says whether this machine could
serve it, and the address plugin elects the machine that does.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, Protocol, runtime_checkable

ADDRESS_OWNER: Final = "address"
"""The owner of the pool settings `name` and `ip`; see ralnode_address/record.py."""
SMB_PORT: Final = 445
REFUSAL_SECONDS: Final = 600.0
"""The time for which a write mark outlasts its writer. Clients reconnect within a few minutes, or give up."""


@dataclass(frozen=True, slots=True)
class Drive:
    """One machine's ability to serve the drive."""

    pool_has_smb: bool = False
    """Whether any member of the pool has SMB enabled for the users."""
    closed_because: str = ""
    """The reason why this machine's shares are not open, with the remedy. It is empty while they are open."""
    users: tuple[str, ...] = ()
    """The names of the users who can sign in here."""
    conflict: str = ""
    """The way in which this machine's share names differ from the pool's, with the remedy. It is empty if they agree."""
    refused_ip: str = ""
    """The address at which Samba refuses all clients because of `conflict`."""


@runtime_checkable
class DriveServer(Protocol):
    """The extension that serves SMB."""

    async def describe_drive(self, *, needs_all_addresses: bool) -> Drive:
        """Return the present state. With `needs_all_addresses`, Samba must also answer at an address that is added later."""


@runtime_checkable
class DriveElection(Protocol):
    """The extension that elects the holder of the pool's address."""

    def is_drive_served(self) -> bool:
        """Tell whether a machine that is online serves the drive."""
