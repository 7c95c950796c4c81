"""Edits the texts of Samba's configuration: the shares' own file, and the line of smb.conf that includes it.

Samba reads an included file as if it stood in place of that line. The line therefore gets a `[global]` header, and each share
ends with one. No setting of ours can then reach another share, and no later line of smb.conf can reach ours.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

from ralnode_command_mount.smb.share import Share

VFS_MODULES: Final = ("shadow_copy2", "catia", "fruit", "streams_xattr")

# It also states defaults, because a share would otherwise inherit what the administrator has set in [global].
_SECTION: Final = """\
# Begin of {id}, from `ralnode smb add`. Changes stay until `ralnode smb remove`.
[{name}]
   path = {path}
   read only = no
   valid users = "{user}"
   force user = {user}
   force group =
   admin users =
   guest ok = no
   guest only = no
   wide links = no
   map archive = no
   vfs objects = {modules}
   fruit:metadata = stream
   fruit:resource = file
   shadow:mountpoint = {path}
   shadow:snapdir = .snapshots
   shadow:format = @GMT-%Y.%m.%d-%H.%M.%S
   shadow:localtime = no
   shadow:sort = desc
   shadow:fixinodes = yes
[global]
# End of {id}.
"""
_INCLUDE: Final = "\n# The shares of `ralnode smb`.\n[global]\n   include = {path}\n"


def with_share(text: str, share: Share, mount_point: Path) -> str:
    """Return the shares' file with the section of one more share."""
    section = _SECTION.format(
        id=share.id, name=share.name, user=share.user, path=mount_point, modules=" ".join(VFS_MODULES)
    )
    return text + ("\n" if text and not text.endswith("\n") else "") + section


def without_share(text: str, share: Share) -> str:
    """Return the shares' file without the section of a share."""
    return re.sub(rf"(?ms)^# Begin of {share.id},.*?^# End of {share.id}\.$\n?", "", text)


def with_include(text: str, path: Path) -> str:
    """Return smb.conf with a line that includes `path`, which is added at the end unless there is one."""
    return text if _include_line(path).search(text) else text + _INCLUDE.format(path=path)


def without_include(text: str, path: Path) -> str:
    """Return smb.conf without the line that includes `path`. Its header stays if other lines have come to depend on it."""
    addition = re.escape(_INCLUDE.format(path=path))
    return _include_line(path).sub("", re.sub(rf"{addition}\Z|(?<=\n){addition}(?=\s*\[)", "", text))


def with_include_of_other(text: str, path: Path, other: Path) -> str:
    """Return smb.conf as it would be if it included `other` in place of `path`."""
    return _include_line(path).sub(lambda _: f"include = {other}\n", text)


def _include_line(path: Path) -> re.Pattern[str]:
    return re.compile(rf"(?m)^[ \t]*(?i:include)[ \t]*=[ \t]*{re.escape(str(path))}[ \t\r]*$\n?")
