"""Names the standard modules of Python 3.11 that later versions dropped, and that ralnode.spec bundles all the same.

Drop-in plugins could import them in the executable of release 0.3.0. Their successors come from the extra `build` in
pyproject.toml. Only `spwd` and `ossaudiodev` have none.
"""

from __future__ import annotations

import sys
from pathlib import Path

RETIRED_MODULES = [
    "aifc", "asynchat", "asyncore", "audioop", "cgi", "cgitb", "chunk", "crypt", "imghdr", "imp", "mailcap", "nntplib",
    "pipes", "smtpd", "sndhdr", "sunau", "telnetlib", "uu", "xdrlib",
]  # fmt: skip

RETIRED_PATH = [] if "crypt" in sys.stdlib_module_names else [str(Path(__file__).with_name("retired"))]
"""The folders that PyInstaller must search too. They would hide the real `crypt` of an older Python."""
