"""Lists what the owner must do by hand after a restore: the things that depended on the old pool's secret, and those
that root had set up on each machine. Nothing here runs a command.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterator, Mapping
from typing import Final

from ralnode.cli.advice import as_typed
from ralnode.core.clock import clock
from ralnode.core.plugins.planners import DEFAULT_PLANNER
from ralnode.internal.jobs import (
    MOUNT,
    OFFSITE,
    SMB_SHARE,
    SMB_USERS,
    WATCH,
    Job,
    describe_steps,
    spell_command,
    watch_job,
)
from ralnode_offsite.configuration import Configuration, Household, LocalSetup, SavedMachine, SavedWatch
from ralnode_offsite.variables import SetupFiles

_WITHOUT_RECORD: Final = (
    "The snapshot records no users, access keys, links or notifications. Add them again.",
    "On each machine, set up its shares, watched folders and mounts again.",
)


def remaining_steps(configuration: Configuration, files: SetupFiles) -> list[str]:
    """Return a line for each step. The lines contain users' text, so clean them for a terminal."""
    saved = configuration.household
    if saved is None:
        return [*_WITHOUT_RECORD, _timer_step(files)]
    settings = configuration.settings or {}
    steps = [f"On {machine.name}, {step}" for machine in saved.machines for step in _machine_steps(machine, settings)]
    if any(machine.makes_offsite_copy for machine in saved.machines):
        steps.append(_timer_step(files))
    return [*steps, *_pool_steps(saved), *_link_steps(saved, clock().unix_ms)]


def _timer_step(files: SetupFiles) -> str:
    contents = {
        files.settings: "RESTIC_REPOSITORY and any keys of its provider",
        files.password: "the repository's password",
    }
    missing = [f"{content} into {file}" for file, content in contents.items() if not os.path.lexists(file)]
    start = as_typed("systemctl enable --now ralnode-offsite.timer", needs_root=True)
    if missing:
        return f"Write {', and '.join(missing)}, for root alone to read. Then resume the off-site copy here: {start}"
    return f"Resume the off-site copy here: {start}"


def _machine_steps(machine: SavedMachine, settings: Mapping[str, Mapping[str, int]]) -> Iterator[str]:
    if machine.is_laptop:
        yield f"join as a laptop: {as_typed('ralnode join --no-storage')}"
    if machine.zone:
        yield f'set zone = "{machine.zone}" in ralnode.toml.'
    recorded = [job for job in machine.jobs if job.kind != OFFSITE]  # `_timer_step` covers that
    yield from describe_steps(recorded, as_typed)
    yield from _unrecorded_steps(machine, settings)
    if machine.setup is None:
        unknown = "access keys of its page" if machine.jobs else "watched folders, mounts and access keys of its page"
        yield f"check for {unknown}. It did not report them to the snapshot."
        return
    for name, scopes in machine.setup.page_keys.items():
        yield f"add an access key of its page: {_command('key add', name, *(f'--scope={each}' for each in scopes))}"
    for where, folder in machine.setup.lists.items():
        yield f"follow the list {where} into {folder}."


def _unrecorded_steps(machine: SavedMachine, settings: Mapping[str, Mapping[str, int]]) -> Iterator[str]:
    """Yield the steps for what the pool's record of jobs lacked. A snapshot may record no jobs at all."""
    recorded = {(job.kind, job.name or job.subject) for job in machine.jobs}
    if machine.serves_smb and (SMB_USERS, "") not in recorded:
        yield from describe_steps([Job(SMB_USERS)], as_typed)
    for name, folder in machine.shares.items():
        if (SMB_SHARE, name) not in recorded:
            yield _share_step(name, folder, settings.get(folder, {}))
    setup = machine.setup or LocalSetup()
    yield from describe_steps([_as_job(each) for each in setup.watches if (WATCH, each.path) not in recorded], as_typed)
    for unit, mount_point in setup.mounts.items():
        if not unit.startswith("ralnode-smb") and (MOUNT, unit) not in recorded:  # `ralnode smb` makes its own mounts
            yield f"make the unit {unit}, which mounted {mount_point}. See: ralnode mount --help"


def _share_step(name: str, folder: str, settings: Mapping[str, int]) -> str:
    hint = ""
    if settings.get("keep_seconds") == 0 and settings.get("quota_bytes"):  # a folder for Time Machine has both
        hint = f", with `--time-machine --quota={settings['quota_bytes']}B` if it held a Mac's backups"
    return (
        f"add a share{hint}: {_command('smb add', folder or '/', f'--name={name}', '--user=ACCOUNT', needs_root=True)}"
    )


def _as_job(watch: SavedWatch) -> Job:
    return watch_job(
        watch.path,
        watch.to,
        watch.excludes,
        has_hidden=watch.includes_hidden,
        has_private_keys=watch.includes_private_keys,
        has_other_users=watch.includes_other_users,
    )


def _pool_steps(saved: Household) -> Iterator[str]:
    if saved.address:
        yield f"Name the pool: {_command('address set', saved.address.removesuffix('.local'))}"
    if saved.has_https:
        yield f"Turn HTTPS on, and replace the old root certificate on every device: {_command('https', 'enable')}"
    for role in saved.password_roles:
        yield f"Set the page's shared password: {as_typed(f'ralnode password --role {shlex.quote(role)}')}"
    if saved.planner not in ("", DEFAULT_PLANNER):
        yield f"Install the pool's planner on every machine, and choose it: {_command('plan use', saved.planner)}"


def _link_steps(saved: Household, now_ms: int) -> Iterator[str]:
    for link in saved.links:
        if link.expires_unix_ms <= now_ms:
            continue
        if link.user:  # a link that root made would not end with this user's rights
            yield f"Ask {link.user} to make the link to {link.path} again{', with a password' * link.has_password}."
        else:
            hours = -((now_ms - link.expires_unix_ms) // 3_600_000)
            options = [f"--expires={hours}h", *["--password"] * link.has_password]
            yield f"Make a link again: {_command('link add', link.path, *options)}"


def _command(name: str, argument: str, *options: str, needs_root: bool = False) -> str:
    return as_typed(spell_command(name, argument, *options), needs_root=needs_root)
