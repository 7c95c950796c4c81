"""Finds the paths that a system service must read outside its data folder, and tests as the service's user whether it
can read them. It also keeps the list of folders that release 0.2.0 opened to the service with ACLs. The install and
watch plugins call it, as root.
"""

from __future__ import annotations

import json
import os
import shlex
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from ralnode.api import ConfigError
from ralnode.api.files import atomic_write
from ralnode.cli import system
from ralnode.identity.data_dir import NODE_FILE
from ralnode.internal import account
from ralnode.internal.config_file import read_settings
from ralnode.internal.grants import read_grants
from ralnode.internal.layout import USER, Layout

_HIDDEN: Final = ("/home", "/root", "/run/user", "/tmp", "/var/tmp")  # noqa: S108
"""The folders that the units' ProtectHome= and PrivateTmp= hide from the service."""


def is_hidden(path: Path) -> bool:
    """Tell whether the service sees this path only through a bind mount."""
    return any(path.is_relative_to(each) for each in _HIDDEN)


def configured_path(config: Path, name: str) -> Path | None:
    """Read a path from the `[node]` table. Return None if it is missing, unreadable, relative or not printable; the
    node reports such faults itself.
    """
    try:
        return _plain_path(read_settings(config).get(("node", name)))
    except (OSError, ConfigError):
        return None


def _plain_path(value: object) -> Path | None:
    return Path(value) if isinstance(value, str) and value.startswith("/") and value.isprintable() else None


def remembered_folder(data_dir: Path) -> Path | None:
    """Read the folder of an earlier `run --sources` from node.json. A service can write its own node.json, so never
    grant access to a folder that was read from there.
    """
    try:
        return _plain_path(json.loads((data_dir / NODE_FILE).read_bytes()).get("sources"))
    except (OSError, ValueError, AttributeError):
        return None


def read_acl_grants(config: Path) -> dict[Path, list[Path]]:
    """Read the folders that 0.2.0 opened to a unit with ACLs, each with its opened parents. Raises ConfigError.

    They are kept beside the configuration, since the service can write its own list of watched folders.
    """
    file = config.with_suffix(".folders")
    try:
        return {Path(folder): list(map(Path, above)) for folder, above in json.loads(file.read_bytes()).items()}
    except FileNotFoundError:
        return {}
    except (OSError, ValueError, TypeError, AttributeError) as error:
        raise ConfigError(f"cannot read {file}: {error}. Delete it, and repeat `sudo ralnode watch add`") from error


def write_acl_grants(config: Path, grants: dict[Path, list[Path]]) -> None:
    """Replace the list of folders with ACLs. An empty list is deleted, so that ralnode-watch-upgrade.service no longer
    starts.
    """
    file, table = config.with_suffix(".folders"), {str(each): list(map(str, above)) for each, above in grants.items()}
    if grants:
        atomic_write(file, json.dumps(table, indent=1).encode(), 0o644)
    else:
        file.unlink(missing_ok=True)


def forget_acl_grant(config: Path, folder: Path) -> None:
    write_acl_grants(config, {each: above for each, above in read_acl_grants(config).items() if each != folder})


def watched_paths(config: Path) -> list[Path]:
    """List a unit's watched folder and the targets of the links at its top, which the node follows."""
    folder = configured_path(config, "sources_dir")
    if folder is None:
        return []
    paths = [folder]
    with suppress(OSError):
        paths.append(folder.resolve())
        paths += sorted(target for link, target in _links_in(folder).items() if _may_expose(link, target))
    return [path for path in dict.fromkeys(paths) if str(path).isprintable()]


def has_links(folder: Path) -> bool:
    """Tell whether a `sources_dir` is or has symbolic links that the node follows. The reader would follow none."""
    return folder != folder.resolve() or any(each.is_symlink() for each in folder.glob("[!.]*"))


def _links_in(folder: Path) -> dict[Path, Path]:
    """Map the links at the top of a folder to their targets, leaving out dangling ones."""
    return {path: path.resolve() for path in folder.glob("[!.]*") if path.is_symlink() and os.access(path, os.F_OK)}


def _may_expose(link: Path, target: Path) -> bool:
    """Tell whether a link may show its target to the service. A bind mount skips the permissions of folders above."""
    return not is_hidden(target) or link.lstat().st_uid in (0, target.stat().st_uid)


def unreadable_notes(layout: Layout) -> Iterator[str]:
    """Yield a note for each watched folder that the service cannot read completely, with the command that helps. The
    caller must be root.
    """
    for config in layout.configs:
        paths, granted = watched_paths(config), read_grants(layout.reader_grants(config))
        data_dir = configured_path(config, "data_dir") or layout.state_dir(layout.unit_of(config))
        if not paths and (folder := remembered_folder(data_dir)) and is_hidden(folder):
            yield f"the node watches {folder}, which is hidden from it. If you want that stored, set sources_dir in {config}"
        for link, target in _links_in(paths[0]).items() if paths else ():
            if not _may_expose(link, target):
                yield (
                    f"{target} stays hidden from the service: another user made the link to it. To store it: "
                    f"sudo chown -h root {shlex.quote(str(link))} && sudo ralnode install"
                )
        for path in paths:
            if not path.exists():
                yield f"the watched folder {path} does not exist. Once it does, restart {layout.unit_of(config)}"
            elif path in granted or not (commands := [*entry_commands(layout, path), *_read_commands(layout, path)]):
                continue
            elif not has_links(paths[0]):
                socket = f" --socket {layout.control_socket(config)}" if config != layout.config else ""
                yield (
                    f"the service cannot read all of {path}, and stores only what it can read. To have it read as its "
                    f"owner, run this while the service runs: sudo ralnode{socket} watch add {shlex.quote(str(path))}"
                )
            else:
                yield (
                    f"the service cannot read all of {path}, and stores only what it can read. To let it (setfacl is "
                    f"in the package acl): {' && '.join(commands)} && sudo systemctl restart {layout.unit_of(config)}"
                )


def entry_commands(layout: Layout, path: Path) -> list[str]:
    """List the commands that let the service pass through the folders above `path`. The list is empty if the service
    already can.
    """
    return [f"sudo setfacl -m u:{USER}:x {shlex.quote(str(each))}" for each in closed_parents(layout, path)]


def closed_parents(layout: Layout, path: Path) -> list[Path]:
    """List the folders above `path` that the service must pass and cannot."""
    above = [] if is_hidden(path) else [each for each in reversed(path.parents) if each.is_dir()]
    return [each for each in above if not _passes(layout, each, ["test", "-x", "."])]


def _read_commands(layout: Layout, path: Path) -> list[str]:
    """List the command that lets the service read all of `path`. The list is empty if the service already can."""
    if path.is_dir():
        find = ["find", ".", "-name", ".?*", "-prune", "-o", "!", "-type", "l", "!", "-readable", "-print", "-quit"]
        can_read, rights = _passes(layout, path, find), f"-R -m u:{USER}:rX,d:u:{USER}:rX"
    else:
        can_read, rights = _passes(layout, path.parent, ["test", "-r", f"./{path.name}"]), f"-m u:{USER}:r"
    return [] if can_read else [f"sudo setfacl {rights} {shlex.quote(str(path))}"]


def _passes(layout: Layout, folder: Path, command: list[str]) -> bool:
    """Tell whether a command succeeds silently as the service's user. Root enters `folder`, as for a bind mount."""
    uid, gid = account.owner(layout)
    try:
        done = system.run(command, cwd=folder, user=uid, group=gid, extra_groups=os.getgrouplist(USER, gid))
    except PermissionError:
        return False
    return done.returncode == 0 and not done.stdout
