"""The options of the web page, from the table `[ui.web]` of the configuration file.

The settings reference shows the docstring of a field unless `packaging/ralnode.toml` has a comment for it.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Literal


@dataclass(frozen=True, slots=True)
class WebOptions:
    """The page's address, sign-in rules and limits. Passwords and tokens are set by command, not here."""

    listen_host: str = ""
    """Empty: this machine alone until a password exists, then the address of [node] listen_host."""
    hosts: tuple[str, ...] = ()
    """Host names, besides localhost, this machine's name and IP literals, under which the page may be asked for. With the
    port of a proxy, if that is not 80 or 443."""
    view_without_sign_in: Literal["until_password", "always", "never"] = "until_password"
    """until_password: only from this machine, until a password is set."""
    session_idle_seconds: float = 7200.0
    """A browser is signed out after this long without a click."""
    session_seconds: float = 86400.0
    """A browser is signed out after this long, even if it is in use."""
    tls_certificate: Path | None = None
    """PEM file with the chain; together with `tls_key` the page speaks HTTPS."""
    tls_key: Path | None = None
    viewers_max: int = 32
    """The most browsers that can have the page open at a time."""
    files_shown: int = 200
    """The number of files and folders on one page."""

    def __post_init__(self) -> None:
        if (self.tls_certificate is None) != (self.tls_key is None):
            raise ValueError("tls_certificate and tls_key belong together; give both or neither")
        if min(self.session_idle_seconds, self.session_seconds) < 60:
            raise ValueError("session_idle and session must be at least 1min")
        if self.viewers_max < 1 or self.files_shown < 1:
            raise ValueError("viewers_max and files_shown must be at least 1")
