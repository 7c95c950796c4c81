"""Runs Samba's own programs, to check a configuration and to tell the running server about a change."""

from __future__ import annotations

import os
import re
import shutil
from pathlib import Path
from typing import Final

from ralnode.api import ConfigError, UnavailableError
from ralnode.cliapi import process
from ralnode_command_mount.smb.configuration import VFS_MODULES

INSTALL_COMMAND: Final = "sudo apt install samba samba-vfs-modules fuse3"

Sections = dict[str, dict[str, str]]
"""The settings of each section that differ from their defaults, by the section's name."""


def program(name: str) -> str:
    """Return the path of one of Samba's programs. Raise UnavailableError if it is not installed."""
    if found := shutil.which(name) or shutil.which(name, path=os.pathsep.join(("/usr/sbin", "/sbin"))):
        return found
    raise _missing(f"Samba's program {name}")


def check_installed(config: Path) -> None:
    """Raise UnavailableError unless Samba is installed with its configuration file and the modules that a share needs."""
    build = process.run([program("smbd"), "--build-options"]).stdout
    if found := re.search(r"(?m)^\s*MODULESDIR: (.+)$", build):
        for module in VFS_MODULES:
            if not Path(found[1], "vfs", f"{module}.so").exists() and f"vfs_{module}_init" not in build:
                raise _missing(f"Samba's module {module}")
    if not config.is_file():
        raise _missing(f"Samba's configuration {config}")


def read_sections(config: Path, what: str) -> Sections:
    """Return a configuration as Samba understands it. Raise ConfigError, which calls it `what`, if Samba rejects it."""
    done = process.run([program("testparm"), "--suppress-prompt", config])
    if done.returncode:
        raise ConfigError(f"testparm rejects {what}: {' '.join(done.stderr.split())[-400:]} Nothing was changed")
    sections: Sections = {}
    settings: dict[str, str] = {}
    for line in done.stdout.split("\n"):
        key, equals, value = line.partition("=")
        if line.startswith("["):
            settings = sections.setdefault(line[1:-1], {})
        elif equals and key.strip() != "include":
            settings[key.strip()] = value.strip()
    return sections


def control_command(config: Path, *message: str) -> list[str]:
    """Return the command line that sends a message to the server. Raise UnavailableError without Samba."""
    return [program("smbcontrol"), f"--configfile={config}", "smbd", *message]


def tell_server(config: Path, *message: str) -> bool:
    """Send a message to the server, and return whether one is running."""
    try:
        return process.run(control_command(config, *message)).returncode == 0
    except UnavailableError:
        return False


def _missing(what: str) -> UnavailableError:
    return UnavailableError(
        f"this needs {what}, which this machine does not have. Nothing was changed. "
        f"On Debian and Ubuntu: {INSTALL_COMMAND}"
    )
