"""The standard module `crypt`, for drop-in plugins of an executable whose Python no longer has it.

legacycrypt has the same interface under another name, and calls the host's libcrypt as the standard module did.
"""

from legacycrypt import *  # noqa: F403
