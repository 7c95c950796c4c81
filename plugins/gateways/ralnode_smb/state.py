"""Reads and writes root's two records of SMB for the pool's users: its lasting setup, and the helper's latest report."""

from __future__ import annotations

import json
import os
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path

from ralnode.api.files import atomic_write
from ralnode.protocol.jsonable import read_record
from ralnode_smb.places import Places


@dataclass(frozen=True, slots=True)
class Setup:
    """The state that lasts from `ralnode smb enable` to `disable`. Only root can read it."""

    private_key: str = field(repr=False)
    requires_encryption: bool = False
    replaced_policies: dict[str, int] = field(default_factory=dict)
    """The values that Samba's account policies had before, which `disable` restores."""
    folders: dict[str, str] = field(default_factory=dict)
    """The folder of each present or former share, by the share's name. The oldest names come first."""
    holders: dict[str, str] = field(default_factory=dict)
    """The `holders` of the latest plan."""


@dataclass(frozen=True, slots=True)
class UserShare:
    """A share of the pool's users. `read` names those who may only read."""

    name: str
    folder: str
    read: tuple[str, ...]
    write: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Report:
    """The helper's report, for `ralnode smb list` and the node's status."""

    closed_because: str = ""
    """The reason why the shares are closed. It is empty while they are open."""
    shares: tuple[UserShare, ...] = ()
    notes: tuple[str, ...] = ()


def read_setup(places: Places) -> Setup | None:
    """Return the setup, if there is one. Raise LocalError."""
    return read_record(Setup, places.setup)


def write_setup(places: Places, setup: Setup) -> None:
    places.setup.parent.mkdir(0o700, parents=True, exist_ok=True)
    atomic_write(places.setup, json.dumps(asdict(setup)).encode())


def read_report(places: Places) -> Report:
    """Return the report. Raise LocalError unless the caller is root or in the node's group."""
    return read_record(Report, places.report) or Report(describe_stopped_helper(places))


def describe_stopped_helper(places: Places) -> str:
    return f"{places.helper_unit.stem} is not running (to start it: sudo ralnode smb enable)"


def write_report(places: Places, report: Report, socket: Path) -> None:
    """Write the report for the group that may use the node's socket, and so knows all folders and users anyway."""
    places.report.parent.mkdir(parents=True, exist_ok=True)
    places.report.parent.chmod(0o755)
    draft = places.report.with_suffix(".new")
    atomic_write(draft, json.dumps(asdict(report)).encode(), 0o640)
    with suppress(FileNotFoundError):
        os.chown(draft, -1, (socket if socket.exists() else places.report).stat().st_gid)
    draft.replace(places.report)
