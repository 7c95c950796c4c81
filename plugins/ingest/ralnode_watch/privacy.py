"""This module decides which entries of a watched folder are withheld unless the user asks for them: private keys and
other users' files. A node's data folder is always withheld. Both direct access (files.py) and the reader apply these
checks.
"""

from __future__ import annotations

import os
import stat
from dataclasses import dataclass
from typing import Final

from ralnode.api import LocalError
from ralnode.localfs.excludes import is_data_folder
from ralnode.localfs.withheld import is_key_name, is_pem_key
from ralnode.util import disk_key_file
from ralnode_watch.model import Reason

_KEYS_REMEDY: Final = "`ralnode watch add --private-keys` stores it"


class WithheldError(LocalError):
    """An entry is left out, for privacy or for any other `reason`. The message says why, and gives the remedy if there is one."""

    def __init__(self, reason: Reason, detail: str) -> None:
        super().__init__(detail)
        self.reason = reason


@dataclass(frozen=True, slots=True)
class Privacy:
    """The privacy settings of one folder. Each check raises WithheldError for an entry that must not be stored."""

    includes_private_keys: bool
    includes_other_users: bool

    def check_name(self, name: bytes) -> None:
        if not self.includes_private_keys and is_key_name(name):
            raise WithheldError(Reason.PRIVATE_KEY, f"it holds private keys or passwords; {_KEYS_REMEDY}")

    def check_owner(self, uid: int, folder_uid: int) -> None:
        if not self.includes_other_users and uid != folder_uid:
            raise WithheldError(
                Reason.OTHER_USER,
                f"its owner (uid {uid}) is not the folder's owner; `ralnode watch add --other-users` stores it",
            )

    def check_content(self, descriptor: int) -> None:
        """Withhold an open file that is a PEM key, unless everybody may read it. A disk key is always withheld. This
        reads from the disk, and may raise OSError.
        """
        if disk_key_file.is_key_file(descriptor):
            raise WithheldError(Reason.PRIVATE_KEY, "it is the disk key, which is never stored")
        if self.includes_private_keys:
            return
        mode = os.fstat(descriptor).st_mode
        if stat.S_ISREG(mode) and not mode & stat.S_IROTH and is_pem_key(descriptor):
            raise WithheldError(Reason.PRIVATE_KEY, f"it is a private key; {_KEYS_REMEDY}")


def check_not_data_folder(place: bytes) -> None:
    """Raise WithheldError for the folder with a node's keys and blocks, which is never stored. This blocks on
    the disk.
    """
    if is_data_folder(place):
        raise WithheldError(Reason.EXCLUDED, "it is the data folder of a node")
