"""Names the optional parts that this machine lacks, for the output of `ralnode smb enable` and `add`.

Samba announces itself and its Time Machine shares through Avahi, and wsdd announces the machine to Windows. Neither needs
any configuration, so they only have to run.
"""

from __future__ import annotations

from typing import Final

from ralnode_command_mount.smb import samba
from ralnode_command_mount.smb.places import Places
from ralnode_command_mount.smb.units import is_active

_ANNOUNCERS: Final = (
    (("avahi-daemon",), "Macs and Linux desktops will not list this machine until avahi-daemon is installed and runs."),
    (("wsdd", "wsdd2", "wsdd-server"), "Windows will not list this machine until wsdd or wsdd2 is installed and runs."),
)


def missing_parts(places: Places) -> list[str]:
    """Return a sentence for each part that is missing."""
    lines = [line for units, line in _ANNOUNCERS if not is_active(*units)]
    if not samba.has_lookup_module():
        lines.append("Large folders will be slow. Run: sudo apt install samba-vfs-glusterfs && sudo ralnode smb mend")
    if not samba.tell_server(places.samba_config, "ping"):
        lines.append("Samba is not running. On Debian and Ubuntu: sudo systemctl enable --now smbd")
    return lines
