"""Prints a notice if the Python that runs this script is slower than the one that releases freeze."""

from __future__ import annotations

import sys
import sysconfig

RELEASED_VERSION = (3, 14)


def speed_notice(version: tuple[int, int], configure_arguments: str) -> str:
    """Return the notice for a Python of this version and configuration, or an empty string if it is fast."""
    if version < RELEASED_VERSION:
        reason = "is slower than the Python of a release"
    elif "--enable-optimizations" not in configure_arguments:  # Debian optimises its Python without this option.
        reason = "was built without --enable-optimizations and may be slower than the Python of a release for x86-64"
    else:
        return ""
    return (
        f"note: this executable has Python {version[0]}.{version[1]}, which {reason}.\n"
        "A build with micromamba installed and PYTHON unset gets the Python of this processor's release.\n"
    )


if __name__ == "__main__":
    sys.stderr.write(speed_notice(sys.version_info[:2], sysconfig.get_config_var("CONFIG_ARGS") or ""))
