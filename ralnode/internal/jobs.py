"""The pool's record of each machine's jobs, and the commands that set a job up again.

A *job* is something that one machine does apart from keeping copies, and that stops with it. Extensions describe their
jobs, the plugin `ralnode_jobs` records them, and `forget`, `replace` and the off-site copy read them.

Each job is a pool setting without secrets. Any member can write it, so its kind alone decides the command and the
options that it may have, and its arguments are always quoted.
"""

from __future__ import annotations

import hashlib
import json
import re
import shlex
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final

from ralnode.access.smb_passwords import KEYS_OWNER
from ralnode.api import NodeId, PeerError
from ralnode.internal.pool_drive import ADDRESS_OWNER
from ralnode.namespace.model.pool_settings import VALUE_BYTES_MAX, read_settings, write_settings
from ralnode.namespace.model.shares import shares_in
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.write.batch import WriteBatch
from ralnode.protocol.jsonable import from_jsonable, to_jsonable

OWNER: Final = "jobs"
SMB_USERS: Final = "smb users"
SMB_SHARE: Final = "smb share"
WATCH: Final = "watch"
MOUNT: Final = "mount"
OFFSITE: Final = "offsite"
LEASE: Final = "lease"
STANDBY_KINDS: Final = (LEASE, SMB_USERS)
_OPTIONS: Final = {
    SMB_USERS: "--encrypt",
    SMB_SHARE: "--user --time-machine --quota",
    WATCH: "--to --exclude --no-hidden --private-keys --other-users",
    MOUNT: "--folder --read-only --all-users --shared --uid --gid --umask --hard-links",
    OFFSITE: "",
    LEASE: "--ip",
}


@dataclass(frozen=True, slots=True)
class Job:
    kind: str
    subject: str = ""
    """The command's argument, such as the watched folder."""
    options: tuple[str, ...] = ()
    """The command's options, each as one word."""
    name: str = ""
    """The name of a share, or of a mount's unit."""
    lacks_options: bool = False
    """Whether the options were left out because they did not fit the record."""


@dataclass(frozen=True, slots=True)
class JobOffer:
    """The jobs that `ralnode install` offers to a member."""

    is_behind: bool
    """Whether the node is still catching up, so that jobs may be missing."""
    is_alone: bool
    standby: tuple[Job, ...]
    """The jobs that a standby needs."""
    inherited: tuple[Job, ...]
    """The other jobs of the replaced machine, unless this one has them."""
    page_port: int
    """The port in the pool's address, or 0 if the pool has no name."""


def watch_job(
    path: str, to: str, excludes: Sequence[str], *, has_hidden: bool, has_private_keys: bool, has_other_users: bool
) -> Job:
    """Return the job of a watched folder. The flags say which files it includes."""
    flags = {"--no-hidden": not has_hidden, "--private-keys": has_private_keys, "--other-users": has_other_users}
    options = [f"--to={to or '/'}", *(f"--exclude={pattern}" for pattern in excludes)]
    return Job(WATCH, path, (*options, *(flag for flag, is_set in flags.items() if is_set)))


def write_jobs(batch: WriteBatch, node: NodeId, jobs: Iterable[Job]) -> None:
    """Replace the recorded jobs of a node. Only the rows that differ are written."""
    prefix = f"{node.hex()}."
    values = map(_encode, jobs)
    wanted = {prefix + hashlib.sha256(value.encode()).hexdigest()[:16]: value for value in values}
    stored = {key for key in read_settings(ReadTransaction(batch.table), OWNER) if key.startswith(prefix)}
    changes: dict[str, str | None] = dict.fromkeys(stored - wanted.keys())
    changes |= {key: value for key, value in wanted.items() if key not in stored}
    write_settings(batch, OWNER, changes)


def _encode(job: Job) -> str:
    text = json.dumps(to_jsonable(job))
    if len(text) <= VALUE_BYTES_MAX:
        return text
    shorter = replace(job, options=(), lacks_options=True)
    if job.lacks_options:
        shorter = Job(job.kind, "FOLDER", lacks_options=True)
    return _encode(shorter)


def read_jobs(txn: ReadTransaction) -> dict[str, list[Job]]:
    """Return the recorded jobs by their node's id in hexadecimal. A row that cannot be read is left out."""
    jobs = defaultdict(list)
    for key, value in read_settings(txn, OWNER).items():
        with suppress(ValueError, RecursionError, PeerError):
            jobs[key.partition(".")[0]].append(from_jsonable(Job, json.loads(value)))
    return {node: sorted(each, key=lambda job: (job.kind, job.subject, job.name)) for node, each in jobs.items()}


def read_jobs_to_repeat(txn: ReadTransaction, node: NodeId) -> list[Job]:
    """Return a node's jobs as another machine must set them up. Shares and the address may have changed since."""
    folders = {share.name: share.folder for share in shares_in(txn.table).values() if share.node == node.hex()}
    jobs = []
    for job in read_jobs(txn).get(node.hex(), ()):
        if job.kind == SMB_SHARE and job.name in folders:
            jobs.append(replace(job, subject=folders[job.name] or "/"))
        elif job.kind != LEASE:
            jobs.append(job)
        else:
            jobs += _read_lease_job(txn)
    return jobs


def read_standby_jobs(txn: ReadTransaction, members: Iterable[NodeId]) -> list[Job]:
    """Return the jobs with which a machine would serve all that the members serve at the pool's address."""
    recorded = read_jobs(txn)
    servers = [job for member in members for job in recorded.get(member.hex(), ()) if job.kind == SMB_USERS]
    jobs = _read_lease_job(txn)
    if servers:
        requires_encryption = any("--encrypt" in job.options for job in servers)
        jobs.append(Job(SMB_USERS, options=("--encrypt",) if requires_encryption else ()))
    return jobs


def has_unrecorded_server(txn: ReadTransaction, members: Iterable[NodeId]) -> bool:
    """Tell whether one of the members has enabled SMB for the users, but has not recorded that job yet."""
    recorded = read_jobs(txn)
    servers = read_settings(txn, KEYS_OWNER).keys() & {member.hex() for member in members}
    return any(all(job.kind != SMB_USERS for job in recorded.get(server, ())) for server in servers)


def _read_lease_job(txn: ReadTransaction) -> list[Job]:
    address = read_settings(txn, ADDRESS_OWNER)
    if not address.keys() >= {"name", "ip"}:
        return []
    name = address["name"].partition(":")[0].removesuffix(".local")
    return [Job(LEASE, name, (f"--ip={address['ip']}",))]


def _with_sudo_for_root(command: str, *, needs_root: bool = False) -> str:
    return f"sudo {command}" if needs_root else command


def describe_steps(jobs: Iterable[Job], as_typed: Callable[..., str] = _with_sudo_for_root) -> list[str]:
    """Return a clause for each job that says what to do, and ends with the command. Unknown kinds are named."""
    steps = []
    for job in jobs:
        purpose, command = _describe(job, as_typed)
        remark = ", with its options, which were too long to record" if job.lacks_options else ""
        steps.append(f"{purpose}{remark}: {command}")
    return steps


def command_for_root(job: Job) -> str:
    """Return the shell command that sets a job up, or "" if the owner must complete that command."""
    if job.kind == OFFSITE or job.lacks_options or not _is_known(job):
        return ""
    return _describe(job, lambda command, **_: command)[1]


def _is_known(job: Job) -> bool:
    known_options = _OPTIONS.get(job.kind, "").split()
    return job.kind in _OPTIONS and all(option.partition("=")[0] in known_options for option in job.options)


def _describe(job: Job, as_typed: Callable[..., str]) -> tuple[str, str]:
    def for_root(command: str) -> str:
        return as_typed(command, needs_root=True)

    if not _is_known(job):
        return "repeat a job for which this release has no command", repr(
            " ".join([job.kind, job.subject, *job.options])
        )
    if job.kind == SMB_USERS:
        enable = shlex.join(["ralnode", "smb", "enable", *job.options])
        return "serve SMB to the pool's users", for_root(enable)
    if job.kind == SMB_SHARE:
        add = spell_command("smb add", job.subject, f"--name={job.name}", *job.options)
        return "add a share, once its Unix account exists", for_root(add)
    if job.kind == WATCH:
        return "watch a folder", as_typed(spell_command("watch add", job.subject, *job.options))
    if job.kind == MOUNT:
        unit = _own_unit_name(job.name)
        mount = for_root(spell_command("mount", job.subject, *job.options, "--unit"))
        save = for_root(f"tee /etc/systemd/system/{unit}")
        return "mount the pool", f"{mount} | {save} && {for_root(f'systemctl enable --now {unit}')}"
    if job.kind == OFFSITE:
        return "make the off-site copy, with the same repository", for_root("ralnode offsite setup REPOSITORY")
    return "stand by for the pool's IP address", for_root(spell_command("address set", job.subject, *job.options))


def _own_unit_name(name: str) -> str:
    """Return a name for a mount's unit that needs no quotes, and that cannot replace any other kind of unit."""
    stem = re.sub(r"[^A-Za-z0-9_-]", "_", name.removesuffix(".service").removeprefix("ralnode-"))
    is_reserved = re.fullmatch(r"address|notify|offsite|reader|smart|smb-.*|waker|watch-upgrade", stem)
    return f"ralnode-mount-{stem}.service" if is_reserved else f"ralnode-{stem}.service"


def spell_command(name: str, argument: str, *options: str) -> str:
    """Return a command of ralnode that is safe to paste into a shell, whatever a user has called a file."""
    words = [*options, "--", argument] if argument.startswith("-") else [argument, *options]
    return f"ralnode {name} {shlex.join(words)}"
