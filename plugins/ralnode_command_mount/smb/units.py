"""Writes, finds and controls the systemd units that mount the shared folders.

A unit's first line records its share. The unit is written first and removed last, so `ralnode smb remove` finds whatever an
interrupted command or a purge of Samba has left.
"""

from __future__ import annotations

import json
import pwd
from dataclasses import asdict
from pathlib import Path
from typing import Final

from ralnode.api import LocalError
from ralnode.cliapi import process
from ralnode_command_mount.smb import samba
from ralnode_command_mount.smb.places import Places
from ralnode_command_mount.smb.share import Share
from ralnode_command_mount.unit import mount_unit, quoted

_RECORD: Final = "# The share of `ralnode smb`: "
_CLOSE_CONNECTIONS: Final = """
[Service]
# A connection stays in the mount that it began in, so clients of an earlier mount must connect again.
ExecStartPost=-{command}
"""


def unit_text(places: Places, share: Share, account: pwd.struct_passwd, socket: Path) -> str:
    """Return the unit that mounts a share's folder for its user alone, from the node at `socket`."""
    arguments = [f"--folder={share.folder}", f"--uid={account.pw_uid}", f"--gid={account.pw_gid}", f"--socket={socket}"]
    close = samba.control_command(places.samba_config, "close-share", share.name)
    return (
        f"{_RECORD}{json.dumps(asdict(share))}\n"
        + mount_unit(places.mount_point(share), arguments)
        + _CLOSE_CONNECTIONS.format(command=" ".join(map(quoted, close)))
    )


def installed_shares(places: Places) -> list[Share]:
    """Return the shares of this machine, sorted by name. Raise LocalError if the record in a unit is damaged."""
    shares = []
    for unit in places.units_dir.glob("ralnode-smb-*.service"):
        try:
            lines = unit.read_text(encoding="utf-8").split("\n")
            for record in (json.loads(line.removeprefix(_RECORD)) for line in lines if line.startswith(_RECORD)):
                share = Share(str(record["name"]), str(record["folder"]), str(record["user"]))
                if places.unit(share) == unit:  # otherwise it is the administrator's own copy
                    shares.append(share)
        except (OSError, ValueError, KeyError, TypeError) as error:
            raise LocalError(f"cannot read the share in {unit}: {error}. Repair or delete that file") from None
    return sorted(shares, key=lambda share: share.name)


def systemctl(*arguments: str, may_fail: bool = False) -> None:
    """Run `systemctl`. Raise LocalError with its message, unless `may_fail` is set."""
    done = process.run(["systemctl", *arguments])
    if done.returncode and not may_fail:
        raise LocalError(f"systemctl {' '.join(arguments)} failed: {' '.join(done.stderr.split())}")
