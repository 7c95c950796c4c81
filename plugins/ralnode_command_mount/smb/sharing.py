"""Adds and removes a share: its unit, its mount point and its section of Samba's configuration.

A new configuration is checked in a temporary folder first, and Samba gets it only when the mount is up. A failure undoes the
steps before it.
"""

from __future__ import annotations

import os
import pwd
import stat
from contextlib import ExitStack, suppress
from pathlib import Path

from ralnode.api import ConfigError, LocalError, OccupiedError, RefusedError, UnavailableError
from ralnode_command_mount import guard
from ralnode_command_mount.fuse import device
from ralnode_command_mount.smb import configuration, samba
from ralnode_command_mount.smb.machine import exclusive, read_text, remove_mount_point, replace_text, try_out
from ralnode_command_mount.smb.places import Places
from ralnode_command_mount.smb.share import Share, comparable
from ralnode_command_mount.smb.units import installed_shares, systemctl, unit_text
from ralnode_command_mount.unit import mended


def add_share(places: Places, share: Share, account: pwd.struct_passwd, socket: Path) -> bool:
    """Set a share up, and return whether Samba is running. Raise RalnodeError, after which nothing has changed."""
    unit, mount_point = places.unit(share), places.mount_point(share)
    with exclusive(places), ExitStack() as undo:
        before = samba.read_sections(places.samba_config, f"{places.samba_config} as it is")
        _check_name_is_free(places, share, before)
        main_text = configuration.with_include(read_text(places.samba_config), places.shares_config)
        shares_text = configuration.without_share(read_text(places.shares_config), share)
        shares_text = configuration.with_share(shares_text, share, mount_point)
        _check_effect(places, share, before, try_out(places, main_text, shares_text))
        undo.callback(systemctl, "daemon-reload", may_fail=True)
        _write(unit, unit_text(places, share, account, socket), undo)
        undo.callback(remove_mount_point, mount_point)
        _make_mount_point(places, mount_point)
        undo.callback(_stop, places, share, may_fail=True)
        try:
            systemctl("daemon-reload")
            systemctl("enable", "--now", unit.name)
        except LocalError as error:
            raise LocalError(f"{error} Nothing was changed. See: journalctl -u {unit.name} -n 20") from None
        _write(places.shares_config, shares_text, undo)
        _write(places.samba_config, main_text, undo)
        undo.pop_all()
    return samba.tell_server(places.samba_config, "reload-config")


def remove_share(places: Places, share: Share) -> None:
    """Disconnect a share's clients, and remove all that `add_share` has made. It works without Samba or the node.

    Raise RalnodeError; the call can then be repeated.
    """
    unit = places.unit(share)
    with exclusive(places):
        shares_text = configuration.without_share(read_text(places.shares_config), share)
        if f"path = {places.mount_point(share)}\n" in shares_text:
            raise ConfigError(
                f"the comments around the share {share.name!r} in {places.shares_config} were changed. Nothing was "
                f"changed. Delete its section there, and try again"
            )
        if shares_text.strip():
            replace_text(places.shares_config, shares_text)
        else:
            replace_text(
                places.samba_config, configuration.without_include(read_text(places.samba_config), places.shares_config)
            )
            places.shares_config.unlink(missing_ok=True)
        samba.tell_server(places.samba_config, "reload-config")
        samba.tell_server(places.samba_config, "close-share", share.name)
        if places.has_systemd:
            _stop(places, share)
        remove_mount_point(places.mount_point(share))
        (places.units_dir / "multi-user.target.wants" / unit.name).unlink(missing_ok=True)
        unit.unlink(missing_ok=True)
        if places.has_systemd:
            systemctl("daemon-reload")


def mend_shares(places: Places) -> None:
    """Bring the units that an earlier release has written up to date. Raise LocalError."""
    with exclusive(places):
        for unit in map(places.unit, installed_shares(places)):
            replace_text(unit, mended(read_text(unit)))
        if places.has_systemd:
            systemctl("daemon-reload")


def _check_name_is_free(places: Places, share: Share, sections: samba.Sections) -> None:
    taken = {comparable(name) for name in (*sections, *(each.name for each in installed_shares(places)))}
    if comparable(share.name) in taken:
        reason = f"there is a share {share.name!r} already"
    elif os.path.lexists(places.unit(share)):
        reason = f"there is a unit {places.unit(share)} already"
    elif "homes" in taken and _is_user(share.name):
        reason = f"a share {share.name!r} would hide the home folder that Samba shares for the user of that name"
    else:
        return
    raise OccupiedError(f"{reason}. Nothing was changed. Choose another name with --name")


def _is_user(name: str) -> bool:
    for spelling in (name, name.lower()):
        with suppress(KeyError):
            return bool(pwd.getpwnam(spelling))
    return False


def _check_effect(places: Places, share: Share, before: samba.Sections, after: samba.Sections) -> None:
    """Raise ConfigError unless the share has appeared, and all that was there before has kept its meaning."""
    if after.get(share.name, {}).get("path") != str(places.mount_point(share)):
        raise ConfigError(
            f"Samba would not read the share from {places.shares_config}; it may take its configuration from its "
            f"registry. Nothing was changed"
        )
    if changed := [name for name in before if before[name] != after.get(name)]:
        raise ConfigError(
            f"including {places.shares_config} would change the section [{changed[0]}] of {places.samba_config}. "
            f"Nothing was changed"
        )


def _make_mount_point(places: Places, mount_point: Path) -> None:
    """Make a folder that only root may enter, so that clients get an error whenever nothing is mounted on it."""
    guard.release(mount_point)  # a unit that was deleted by hand has left its guard
    for folder, mode in ((places.mounts_dir.parent, 0o755), (places.mounts_dir, 0o755), (mount_point, 0o700)):
        if not folder.exists():
            folder.mkdir(mode)
            folder.chmod(mode)  # whatever the umask is
        if folder != mount_point and not folder.stat().st_mode & stat.S_IXOTH:
            raise RefusedError(
                f"users cannot reach a mount below {folder}. Nothing was changed. Run: chmod o+x {folder}"
            )
    if mount_point.is_mount() or any(mount_point.iterdir()):
        raise OccupiedError(f"{mount_point} is in use. Nothing was changed. Choose another name with --name")
    os.chown(mount_point, os.geteuid(), os.getegid())
    mount_point.chmod(0o700)


def _stop(places: Places, share: Share, *, may_fail: bool = False) -> None:
    unit = places.unit(share)
    systemctl("disable", "--now", unit.name, may_fail=may_fail)
    systemctl("reset-failed", unit.name, may_fail=True)
    with suppress(UnavailableError):  # without fuse3
        device.unmount(places.mount_point(share))  # a mount that was killed is still there


def _write(path: Path, text: str, undo: ExitStack) -> None:
    if path.exists():
        undo.callback(replace_text, path, read_text(path))
    else:
        undo.callback(path.unlink, missing_ok=True)
    replace_text(path, text)
