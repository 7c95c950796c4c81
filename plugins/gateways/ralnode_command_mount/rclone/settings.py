"""Decides which `RCLONE_*` variables of the environment concern the mount, so that only rclone can honour them.

rclone reads each of its flags from such a variable. An unknown one counts as the mount's, because it may be a filter that
hides private files.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

_NATIVE: Final = ("UID", "GID", "UMASK")
"""The settings that the native mount honours too."""
_OF_OTHER_COMMANDS: Final = (
    *("CONFIG", "ASK_PASSWORD", "PASSWORD_COMMAND"),
    *("PROGRESS", "QUIET", "VERBOSE", "HUMAN_READABLE", "STATS"),
    *("CHECKERS", "TRANSFERS", "FAST_LIST"),
)
"""The flags, and beginnings of flags, for a user's own remotes, for rclone's output and for the speed of its transfers."""
_OTHER_BACKENDS: Final = (
    "ACD ALIAS AZUREBLOB AZUREFILES B2 BOX CACHE CHUNKER COMBINE COMPRESS CRYPT DRIVE DROPBOX FICHIER FILEFABRIC FTP GCS "
    "GPHOTOS HASHER HDFS HIDRIVE HTTP INTERNETARCHIVE JOTTACLOUD KOOFR MAILRU MEGA NETSTORAGE ONEDRIVE OPENDRIVE PCLOUD "
    "PREMIUMIZEME PUTIO S3 SEAFILE SFTP SHAREFILE SIA SMB STORJ SUGARSYNC SWIFT UNION UPTOBOX YANDEX ZOHO"
)
"""The prefixes of the flags of rclone's backends, except the two that the mount uses: WebDAV, and local for its cache."""
_UNRELATED: Final = tuple(f"RCLONE_{word}_" for word in (*_NATIVE, *_OF_OTHER_COMMANDS, *_OTHER_BACKENDS.split()))
_OWN_REMOTE: Final = "RCLONE_CONFIG_RALNODE_"


def reason_for_rclone(environ: Mapping[str, str]) -> str:
    """Return a clause that names the settings which only rclone can honour, or ""."""
    names = sorted(filter(_needs_rclone, environ))
    return f"{', '.join(names)} {'is' if len(names) == 1 else 'are'} set" if names else ""


def _needs_rclone(name: str) -> bool:
    return name.startswith(_OWN_REMOTE) or (name.startswith("RCLONE_") and not f"{name}_".startswith(_UNRELATED))
