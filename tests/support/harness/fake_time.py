"""Runs a program with a wrong clock, through libfaketime."""

from pathlib import Path

import pytest

# The build without "MT" now and then gives one thread the real time, while another thread is in a call such as stat.
_LIBRARY = next((str(path) for path in Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")), "")

needs_faketime = pytest.mark.skipif(not _LIBRARY, reason="libfaketime is not installed; apt install libfaketime")


def clock_in(file):
    """Return the environment of a program whose clocks are off by what the file says at that moment."""
    return {"LD_PRELOAD": _LIBRARY, "FAKETIME_TIMESTAMP_FILE": str(file), "FAKETIME_NO_CACHE": "1"}
