"""Runs Samba's own programs, to check a configuration and to tell the running server about a change."""

from __future__ import annotations

import os
import pwd
import re
import shlex
import shutil
import signal
import subprocess
import time
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from typing import Final

import typer

from ralnode.api import ConfigError, LocalError, UnavailableError
from ralnode.cliapi import process
from ralnode_smb.options import LOOKUP_MODULE, VFS_MODULES

_PACKAGES: Final = ("samba", "fuse3", "^samba-vfs-(modules|glusterfs)$")
"""The pattern also matches the package into which Debian 13 has moved `LOOKUP_MODULE`."""
INSTALL_COMMAND: Final = f"sudo apt install {shlex.join(_PACKAGES)}"
_PROGRAM_SECONDS_MAX: Final = 8.0
"""The time after which a program counts as hung, so that the helper can still close the shares within ten seconds."""
_EXIT_SECONDS_MAX: Final = 2.0
"""The time that a session's process gets to close its files before it is killed."""

Sections = dict[str, dict[str, str]]
"""The settings of each section that differ from their defaults, by the section's name."""


class HungError(LocalError):
    """A program has not finished in time."""


def program(name: str) -> str:
    """Return the path of one of Samba's programs. Raise UnavailableError if it is not installed."""
    if found := shutil.which(name) or shutil.which(name, path=os.pathsep.join(("/usr/sbin", "/sbin"))):
        return found
    raise _missing(f"the program {name}")


def check_installed(config: Path) -> None:
    """Raise UnavailableError unless Samba is installed with its configuration file and the modules that a share needs."""
    if missing := _missing_modules(VFS_MODULES):
        raise _missing(f"Samba's module {missing[0]}")
    if not config.is_file():
        raise _missing(f"Samba's configuration {config}")


def install(config: Path) -> None:
    """Install Samba and FUSE with apt if a part is missing, or finish an interrupted installation. Raise LocalError."""
    if not shutil.which("apt-get"):
        return  # `check_installed` names what is missing
    with suppress(UnavailableError):
        check_installed(config)
        program("fusermount3")
        if "samba" not in process.run(["dpkg", "--audit"]).stdout:
            return
    options = ("--yes", "--no-install-recommends", "--no-remove", "-oDPkg::Lock::Timeout=300")
    command = ("apt-get", "install", *options, *_PACKAGES)
    typer.echo("installing Samba with apt", err=True)
    if _run_packager(*command).returncode:  # the lists may be old, or an earlier run was interrupted
        _run_packager("dpkg", "--configure", "--pending")
        _run_packager("apt-get", "update")
        if (done := _run_packager(*command)).returncode:
            reason = " ".join(done.stderr.split())[-400:]
            raise LocalError(f"apt cannot install Samba: {reason} Run `{INSTALL_COMMAND}`, and repeat this command")


def _run_packager(*words: str) -> subprocess.CompletedProcess[str]:
    return process.run(["env", "DEBIAN_FRONTEND=noninteractive", *words], stdin=subprocess.DEVNULL)


def has_lookup_module() -> bool:
    return not _missing_modules([LOOKUP_MODULE])


def _missing_modules(modules: Collection[str]) -> list[str]:
    build = _run("smbd", "--build-options").stdout
    if not (found := re.search(r"(?m)^\s*MODULESDIR: (.+)$", build)):
        return []
    folder, built_in = Path(found[1], "vfs"), build.partition("Builtin modules:")[2].split()
    return [name for name in modules if not (folder / f"{name}.so").exists() and f"vfs_{name}" not in built_in]


def read_sections(config: Path, what: str) -> Sections:
    """Return a configuration as Samba understands it. Raise ConfigError, which calls it `what`, if Samba rejects it."""
    done = _run("testparm", "--suppress-prompt", str(config))
    if done.returncode:
        raise ConfigError(f"testparm rejects {what}: {' '.join(done.stderr.split())[-400:]} Nothing was changed")
    return _parse_sections(done.stdout)


def read_registry(config: Path) -> Sections:
    """Return the sections in Samba's registry, with the settings that they state. Raise RalnodeError."""
    return _parse_sections(run("net", f"--configfile={config}", "conf", "list"))


def _parse_sections(text: str) -> Sections:
    sections: Sections = {}
    settings: dict[str, str] = {}
    for line in text.split("\n"):
        key, equals, value = line.partition("=")
        if line.startswith("["):
            settings = sections.setdefault(line[1:-1], {})
        elif equals and key.strip() != "include":
            settings[key.strip()] = value.strip(" ")  # Samba keeps all other kinds of spaces
    return sections


def requires_encryption(config: Path) -> bool:
    return _read_encryption(config) == "required"


def forbids_encryption(config: Path) -> bool:
    return _read_encryption(config) == "No"


def _read_encryption(config: Path) -> str:
    """Return the setting of [global]. `read_sections` omits it if it is written as `smb encrypt`."""
    return _run("testparm", "--suppress-prompt", str(config), "--parameter-name=smb encrypt").stdout.strip()


def control_command(config: Path, *message: str) -> list[str]:
    """Return the command line that sends a message to the server. Raise UnavailableError without Samba."""
    return [program("smbcontrol"), f"--configfile={config}", "smbd", *message]


def tell_server(config: Path, *message: str) -> bool:
    """Send a message to the server, and return whether one is running."""
    try:
        return _run(*control_command(config, *message)).returncode == 0
    except UnavailableError, LocalError:
        return False


def reload(config: Path) -> None:
    """Have all of Samba's processes read the configuration again, if any run. Raise RalnodeError."""
    run("smbcontrol", f"--configfile={config}", "all", "reload-config")


def end_sessions(config: Path, uids: Collection[int]) -> None:
    """End the sessions of some system accounts. Each client has a process of its own. Raise RalnodeError."""
    ending = _processes_of(config, uids)
    _signal(ending, signal.SIGTERM)
    deadline = time.monotonic() + _EXIT_SECONDS_MAX
    while ending and time.monotonic() < deadline:
        time.sleep(0.1)
        ending &= _processes_of(config, uids)
    _signal(ending, signal.SIGKILL)


def end_sessions_in(config: Path, uids: Collection[int], shares: Collection[str]) -> None:
    """End those sessions of some system accounts that use one of `shares`. Raise RalnodeError."""
    listing = run("smbstatus", f"--configfile={config}", "--shares")
    inside: set[int] = set()
    for name in shares:
        inside.update(map(int, re.findall(rf"(?mi)^{re.escape(name)} +(\d+) ", listing)))
    if inside:
        _signal(inside & _processes_of(config, uids), signal.SIGTERM)


def end_idle_guests(config: Path) -> None:
    """End the sessions of the account `nobody` that use no share. Raise RalnodeError.

    While the map of names is missing, Samba may take a user for a guest. Linux's client would keep that session for good.
    """
    with suppress(KeyError):  # there is no such account
        guests = _processes_of(config, [pwd.getpwnam("nobody").pw_uid])
        listing = run("smbstatus", f"--configfile={config}", "--shares") if guests else ""
        lines = [line for line in listing.split("\n") if not line.startswith("IPC$ ")]
        busy = {int(word) for line in lines for word in line.split() if word.isascii() and word.isdecimal()}
        _signal(guests - busy, signal.SIGTERM)


def _processes_of(config: Path, uids: Collection[int]) -> set[int]:
    listing = run("smbstatus", f"--configfile={config}", "--processes", "--numeric")
    return {int(pid) for pid, uid in re.findall(r"(?m)^([1-9]\d*) +(\d+) ", listing) if int(uid) in uids}


def _signal(pids: Collection[int], number: signal.Signals) -> None:
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)


def run(name: str, *arguments: str) -> str:
    """Run a program, and return its output. Raise UnavailableError if it is missing, and LocalError if it fails."""
    done = _run(name, *arguments)
    if done.returncode:
        raise LocalError(f"{name} failed: {' '.join(done.stderr.split())[-400:] or f'exit code {done.returncode}'}")
    return done.stdout


def _run(name: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    try:
        return process.run([program(name), *arguments], encoding="utf-8", timeout=_PROGRAM_SECONDS_MAX)
    except subprocess.TimeoutExpired:
        raise HungError(f"{name} has not finished within {_PROGRAM_SECONDS_MAX:.0f} s") from None


def _missing(what: str) -> UnavailableError:
    return UnavailableError(
        f"this needs {what}, which this machine does not have. Nothing was changed. "
        f"On Debian and Ubuntu: {INSTALL_COMMAND}"
    )
