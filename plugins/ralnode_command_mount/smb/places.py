"""Names the files and folders of this machine that belong to shares."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from ralnode_command_mount.smb.share import Share


@dataclass(frozen=True, slots=True)
class Places:
    """The paths below the root of a system."""

    root: Path = Path("/")

    @property
    def samba_config(self) -> Path:
        return self.root / "etc/samba/smb.conf"

    @property
    def shares_config(self) -> Path:
        """The file with the sections of all shares. It is beside smb.conf, where AppArmor and SELinux let Samba read."""
        return self.root / "etc/samba/ralnode.conf"

    @property
    def units_dir(self) -> Path:
        return self.root / "etc/systemd/system"

    @property
    def mounts_dir(self) -> Path:
        """The parent of the mount points. It is outside /var/lib/ralnode*, because a purge deletes all that is there."""
        return self.root / "mnt/ralnode-smb"

    @property
    def has_systemd(self) -> bool:
        return (self.root / "run/systemd/system").is_dir()

    def unit(self, share: Share) -> Path:
        return self.units_dir / f"ralnode-smb-{share.id}.service"

    def mount_point(self, share: Share) -> Path:
        return self.mounts_dir / share.id
