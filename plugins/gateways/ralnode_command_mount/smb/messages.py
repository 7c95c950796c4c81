"""The parameters and the answer of the control command `smb_shares`. Each mapping is keyed by the share's name."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class ReportedShare:
    name: str
    first_folder: str
    """The folder with which the share was added, before any rename."""
    folder: str


@dataclass(frozen=True, slots=True)
class SharesParams:
    shares: tuple[ReportedShare, ...]


@dataclass(frozen=True, slots=True)
class SharedFolders:
    folders: Mapping[str, str]
    other_machines: Mapping[str, tuple[str, ...]]
    """The names of the other machines that share some of the same files."""
