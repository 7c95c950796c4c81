"""The standard module `crypt`, for drop-in plugins of an executable whose Python no longer has it.

legacycrypt has the same interface under another name, and calls the host's libcrypt as the standard module did.
"""

from unittest.mock import patch as _patch

# find_library needs ldconfig, which the container image lacks.
with _patch("ctypes.util.find_library", {"crypt": "libcrypt.so.1"}.get):
    from legacycrypt import *  # noqa: F403
