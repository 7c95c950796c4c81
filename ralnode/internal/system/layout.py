"""The paths of a system-wide installation: the program, configuration files, systemd units and data folders. The
install, doctor and watch plugins find a service's files through `Layout`.
"""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from ralnode.core.config.disk_host import DISK_HEAD
from ralnode.protocol.socket_path import FILE_NAME

USER: Final = "ralnode"
GRANTS_SUFFIX: Final = ".grants"
"""The suffix of the file that lists the folders which the reader may open for a unit."""


@dataclass(frozen=True, slots=True)
class Layout:
    """The paths of an installation below `root`, which is `/` or the tree of a disk image that is being built."""

    root: Path = Path("/")

    def at(self, path: str) -> Path:
        """Return the location of an absolute path below `root`."""
        return self.root / path.lstrip("/")

    @property
    def is_image(self) -> bool:
        return self.root != Path("/")

    @property
    def is_running_system(self) -> bool:
        """Tell whether `root` is this machine's own root and systemd is running."""
        return not self.is_image and Path("/run/systemd/system").is_dir()

    @property
    def program_dir(self) -> Path:
        return self.at("/opt/ralnode")

    @property
    def program(self) -> Path:
        return self.program_dir / "ralnode"

    @property
    def installed_share_dir(self) -> Path:
        """Return the folder with the unit files and other text files of the installed program."""
        return self.program_dir / "_internal/share"

    @property
    def link(self) -> Path:
        return self.at("/usr/local/bin/ralnode")

    @property
    def config_dir(self) -> Path:
        return self.at("/etc/ralnode")

    @property
    def config(self) -> Path:
        return self.config_dir / "ralnode.toml"

    @property
    def plugins_dir(self) -> Path:
        return self.config_dir / "plugins"

    @property
    def offsite_drop_in(self) -> Path:
        """Return the drop-in with which `offsite setup` opens the nightly unit's sandbox for a local repository."""
        return self.drop_in_dir("ralnode-offsite") / "50-repository.conf"

    @property
    def offsite_timer_link(self) -> Path:
        """Return the link that exists while the timer of the off-site copy is enabled."""
        return self.at("/etc/systemd/system/timers.target.wants/ralnode-offsite.timer")

    @property
    def lease_unit(self) -> Path:
        """Return the unit with which root has accepted the pool's IP address; `ralnode address set --ip` writes it."""
        return self.at("/etc/systemd/system/ralnode-address.service")

    @property
    def reader_socket(self) -> Path:
        return self.at("/run/ralnode.reader")

    @property
    def smart_dir(self) -> Path:
        """Return root's folder with the reports on the disks' health. No node's state folder can have this name."""
        return self.at("/var/lib/ralnode.smart")

    @property
    def record_dir(self) -> Path:
        """Return the folder whose record names the node in /var/lib/ralnode, in case a mount hides that node."""
        return self.at("/var/lib/ralnode.record")

    @property
    def disk_key(self) -> Path:
        """Return the file with the key of the encrypted disks, or the link to it. No purge deletes its folder."""
        return self.at("/var/lib/ralnode.key")

    def smart_report(self, config: Path) -> Path:
        """Return the report on the health of the disks of the node with this configuration."""
        return self.smart_dir / f"{self.unit_of(config)}.json"

    @property
    def debian_program(self) -> Path:
        """Return the path of the Debian package's executable, which exists while that package is installed."""
        return self.at("/usr/lib/ralnode/ralnode")

    @property
    def debian_share_dir(self) -> Path:
        return self.debian_program.parent / "_internal/share"

    @property
    def configs(self) -> list[Path]:
        """List the service's configuration, which may not exist yet, and those of the template's instances."""
        return sorted({self.config, *self.config_dir.glob("*.toml")})

    @property
    def instances(self) -> list[Path]:
        """List the configurations of the template's instances."""
        return [config for config in self.configs if config != self.config]

    @property
    def disk_configs(self) -> list[Path]:
        """List the configurations that `ralnode disk add` has made, as far as this user can read them."""
        readable = (config for config in self.instances if os.access(config, os.R_OK))
        return [config for config in readable if config.read_bytes().startswith(DISK_HEAD.encode())]

    def unit_of(self, config: Path) -> str:
        return "ralnode" if config == self.config else f"ralnode@{config.stem}"

    def config_of(self, unit: str) -> Path:
        return self.config_dir / f"{unit.removeprefix('ralnode@')}.toml"

    def state_dir(self, unit: str) -> Path:
        return self.at("/var/lib") / unit.replace("@", "-", 1)

    def control_socket(self, config: Path) -> Path:
        return self.at("/run") / self.unit_of(config).replace("@", "-", 1) / FILE_NAME

    def reader_grants(self, config: Path) -> Path:
        """Return the file with the folders that the reader opens for a unit."""
        return self.config_dir / f"{self.unit_of(config)}{GRANTS_SUFFIX}"

    def drop_in_dir(self, unit: str) -> Path:
        return self.at(f"/etc/systemd/system/{unit}.service.d")

    @property
    def data_dirs(self) -> list[Path]:
        """List the existing state folders in /var/lib of the main unit and of the template's instances."""
        state = self.at("/var/lib")
        return [path for path in (state / "ralnode", *sorted(state.glob("ralnode-*"))) if path.is_dir()]

    def texts(self) -> dict[str, Path]:
        """Map the name of each shipped text file to its installed path. The configuration is left out, because it
        belongs to the administrator.
        """
        units = ["ralnode.service", "ralnode@.service", "ralnode-notify.socket", "ralnode-notify@.service"]
        units += ["ralnode-waker.service"]
        units += ["ralnode-reader.socket", "ralnode-reader.service", "ralnode-watch-upgrade.service"]
        units += ["ralnode-offsite.service", "ralnode-offsite.timer", "ralnode-smart.service", "ralnode-smart.timer"]
        return {
            **{name: self.at("/etc/systemd/system") / name for name in units},
            "ralnode.tmpfiles": self.at("/etc/tmpfiles.d/ralnode.conf"),
            "ralnode.1": self.at("/usr/local/share/man/man1/ralnode.1"),
            "ralnode.bash": self.at("/usr/local/share/bash-completion/completions/ralnode"),
            "_ralnode": self.at("/usr/local/share/zsh/site-functions/_ralnode"),
            "ralnode.fish": self.at("/usr/local/share/fish/vendor_completions.d/ralnode.fish"),
        }
