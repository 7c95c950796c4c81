"""Holds the choices that the owner has typed for a restore. The restore makes the commands in its remedies from them."""

from __future__ import annotations

import shlex
from dataclasses import dataclass
from pathlib import Path

from ralnode.cli.advice import as_typed
from ralnode_offsite.variables import hide_secrets


@dataclass(frozen=True, slots=True)
class Request:
    """The arguments of `ralnode offsite restore`, apart from `--yes`, which no remedy may presume."""

    repository: str = ""
    password_file: Path | None = None
    snapshot: str = ""
    folder: str = ""
    merge: bool = False
    overwrite: bool = False
    no_users: bool = False
    untagged: bool = False
    is_from_file: bool = False
    """Whether offsite.env names the repository, so that a command need not."""

    @property
    def command_line(self) -> str:
        """Return the command with these choices. It has a placeholder for a repository whose address holds a secret."""
        is_printable = self.repository and hide_secrets(self.repository) == self.repository
        words = ["ralnode", "offsite", "restore"]
        if not self.is_from_file:
            words.append(self.repository if is_printable else "REPOSITORY")
        if self.password_file and self.password_file.is_file():  # a pipe cannot be read again
            words += ["--password-file", str(self.password_file)]
        if self.snapshot:
            words += ["--snapshot", self.snapshot]
        if self.folder:
            words += ["--folder", self.folder]
        flags = {
            "--merge": self.merge,
            "--overwrite": self.overwrite,
            "--no-users": self.no_users,
            "--untagged": self.untagged,
        }
        words += [flag for flag, is_given in flags.items() if is_given]
        return as_typed(shlex.join(words))

    def without_choices(self) -> Request:
        """Return a request that only opens the same repository. It names the repository, as `--give-up` needs."""
        return Request(self.repository, self.password_file)
