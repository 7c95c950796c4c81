"""Lets a test of missing permissions run as root too, who would otherwise be refused nothing."""

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

NOBODY = 65534


@contextmanager
def as_plain_user() -> Iterator[Path]:
    """Run all threads of this process without root's privileges, and yield a new folder that the user owns.

    Root's `tmp_path` is closed to that user, and so may be the modules that have not been imported yet.
    """
    uid = os.geteuid()
    with tempfile.TemporaryDirectory() as folder:
        os.chown(folder, uid or NOBODY, -1)
        os.seteuid(uid or NOBODY)
        try:
            yield Path(folder)
        finally:
            os.seteuid(uid)
