"""Opens the folders of `ralnode watch add` to a service, read-only, and closes them again. For root."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from ralnode.api import LocalError, RefusedError
from ralnode.cli.install import access, account, acl, datafolder, units
from ralnode.cli.install.layout import USER, Layout


@dataclass(frozen=True, slots=True)
class Service:
    layout: Layout
    config: Path

    @classmethod
    def with_pid(cls, layout: Layout, pid: int) -> Service | None:
        """Find the installed service whose node is this process."""
        for config in layout.configs if layout.is_running_system and account.exists(layout) else ():
            if units.show(layout.unit_of(config), "MainPID") == str(pid):
                return cls(layout, config)
        return None

    def has_grant(self, folder: Path) -> bool:
        return folder in access.read_grants(self.config)

    def grant(self, folder: Path) -> list[str]:
        """Record a resolved folder and set its ACLs. Return notes for the user. Raises RalnodeError."""
        if not str(folder).isprintable():
            raise RefusedError(f"systemd cannot take the name {str(folder)!r}. Nothing was changed. Rename the folder")
        grants, uid = access.read_grants(self.config), account.owner(self.layout).uid
        shared = {each for above in grants.values() for each in above if each in folder.parents}
        try:
            closed = access.closed_parents(self.layout, folder)
            access.write_grants(self.config, grants | {folder: sorted({*shared, *closed})})
            for parent in closed:
                with suppress(OSError):  # tested below
                    acl.grant_entry(parent, uid)
            acl.grant_tree(folder, uid)
        except OSError as error:
            raise LocalError(f"cannot open {folder} to the service: {error}") from error
        if access.is_readable(self.layout, folder):
            return []
        return [
            f"the user {USER} cannot read all of {folder}: it has keys or other users' files, or its disk takes no ACLs and "
            "needs other mount options. See: ralnode watch left-out"
        ]

    def revoke(self, folder: Path) -> list[str]:
        """Undo `grant`, keeping the ACLs that another folder or unit needs. Return notes for the user."""
        grants = access.read_grants(self.config)
        if (parents := grants.pop(folder, None)) is None:
            return []
        access.write_grants(self.config, grants)
        uid, configs = account.owner(self.layout).uid, self.layout.configs
        needed = [path for each in configs for path in (*access.read_grants(each), *access.watched_paths(each))]
        needed += filter(None, (access.configured_path(each, "data_dir") for each in configs))
        if shared := [each for each in needed if each.is_relative_to(folder) or folder.is_relative_to(each)]:
            return [f"the user {USER} keeps its ACLs in {folder}, since a node uses {shared[0]}"]
        try:
            for parent in parents:
                if not any(each.is_relative_to(parent) for each in needed):
                    acl.revoke_entry(parent, uid)
            acl.revoke_tree(folder, uid)
        except OSError as error:
            return [f"the ACLs for the user {USER} were not removed from {folder}: {error.strerror}"]
        return []

    def update_sandbox(self, missing: Path | None = None) -> None:
        """Restart the service if its bind mounts have changed, or if only a new one shows it the folder `missing`."""
        step = datafolder.grants_step(self.layout, self.config)
        if not step.is_done():
            step.do()
        elif not (missing and access.is_hidden(missing)):
            return
        if self.layout.is_running_system:
            units.reload_units()
            units.restart(self.layout.unit_of(self.config))
