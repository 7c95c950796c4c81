"""Uses the host's programs and CA certificates, also from an executable that was built on another distribution."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import MutableMapping, Sequence
from pathlib import Path
from typing import Any, Final

from ralnode.api.errors import LocalError, UnavailableError

QUERY_SECONDS_MAX: Final = 30.0
"""The longest wait for systemd to answer a query. It is a little more than systemctl's own limit for one call."""
CA_BUNDLES: Final = (
    Path("/etc/ssl/certs/ca-certificates.crt"),  # Debian, Ubuntu, Arch
    Path("/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"),  # Fedora, RHEL
    Path("/etc/ssl/ca-bundle.pem"),  # openSUSE
    Path("/etc/ssl/cert.pem"),
)


def run(command: Sequence[str | Path], **options: Any) -> subprocess.CompletedProcess[str]:
    """Run a program of the host and capture its output as text. `options` are those of `subprocess.run`."""
    return subprocess.run(
        command, env=environment(), capture_output=True, text=True, errors="replace", check=False, **options
    )


def systemctl(*arguments: str) -> subprocess.CompletedProcess[str]:
    """Run `systemctl`. Raise LocalError if it does not answer a query in time. A start or stop has its unit's own limit."""
    is_query = arguments[0].startswith(("show", "list-", "is-"))
    try:
        return run(["systemctl", *arguments], timeout=QUERY_SECONDS_MAX if is_query else None)
    except subprocess.TimeoutExpired:
        raise LocalError(
            f"systemd has not answered `systemctl {arguments[0]}` within {QUERY_SECONDS_MAX:.0f} s. Try again; if that "
            "does not help, restart this machine"
        ) from None


def find_fusermount() -> str:
    """Return the program that mounts and unmounts FUSE file systems. Raise UnavailableError if it is not installed."""
    if found := shutil.which("fusermount3") or shutil.which("fusermount"):
        return found
    raise UnavailableError("this needs FUSE. Nothing was changed. On Debian and Ubuntu: sudo apt install fuse3")


def program() -> list[str]:
    """Return the command line that starts this same ralnode."""
    return [sys.executable] if getattr(sys, "frozen", False) else [sys.executable, "-m", "ralnode"]


def environment() -> dict[str, str]:
    """Return the environment for a program of the host, which must not load the executable's bundled libraries."""
    environ = dict(os.environ)
    if getattr(sys, "frozen", False):
        # A host program may start ralnode again. `_PYI_*` would tell that one's loader that the library path is set.
        environ = {name: value for name, value in environ.items() if not name.startswith("_PYI_")}
        environ.pop("LD_LIBRARY_PATH", None)
        if original := environ.pop("LD_LIBRARY_PATH_ORIG", ""):  # saved by PyInstaller's boot loader
            environ["LD_LIBRARY_PATH"] = original
    return environ


def use_host_certificates(environ: MutableMapping[str, str], bundles: Sequence[Path] = CA_BUNDLES) -> None:
    """Point the bundled OpenSSL, which knows only the build machine's paths, at this host's CA certificates."""
    found = next((bundle for bundle in bundles if os.access(bundle, os.R_OK)), None)
    if found is not None:
        environ.setdefault("SSL_CERT_FILE", str(found))
