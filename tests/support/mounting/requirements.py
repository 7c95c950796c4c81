"""Skips the tests that need FUSE, with a reason that names only what this machine lacks."""

import os
import shutil
from pathlib import Path

import pytest

DEVICE = Path("/dev/fuse")


def needs_fuse_with(*programs):
    """Return the mark of a test that needs FUSE and these programs, whose packages have the same names."""
    packages = [program for program in programs if not shutil.which(program)]
    if not shutil.which("fusermount3"):
        packages.append("fuse3")
    reasons = []
    if not DEVICE.exists():
        reasons.append(f"this machine has no {DEVICE}")
    elif not os.access(DEVICE, os.W_OK):
        reasons.append(f"this user has no permission to write to {DEVICE}")
    if packages:
        reasons.append(f"programs are missing: apt-get install {' '.join(packages)}")
    return pytest.mark.skipif(bool(reasons), reason="; ".join(reasons))
