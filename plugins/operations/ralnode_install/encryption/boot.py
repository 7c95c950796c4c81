"""Unlocks a unit's data folder with the key file.

The nodes' units run `ralnode --unlock-disk CONFIG` before each start, as root and outside their sandbox. If the folder
stays locked, the node refuses to start and names the remedy. waker.py starts it again once the key file is back.
"""

from __future__ import annotations

import sys
import time
from pathlib import Path
from typing import Final

from ralnode.api import RalnodeError
from ralnode.identity import fscrypt
from ralnode.internal.system.access import configured_path
from ralnode.internal.system.layout import Layout

STICK_SECONDS_MAX = 30.0
"""The longest wait for a key file on another disk, which may be mounted later than the data disk."""
_POLL_SECONDS: Final = 0.5


def main(config: Path, layout: Layout | None = None) -> None:
    """Unlock the data folder that a configuration file names, if it is locked."""
    folder = configured_path(config, "data_dir")
    if folder is None or not fscrypt.is_locked(folder):
        return
    from ralnode.internal.system.disk_key import read_key_file
    from ralnode_install.encryption.key_file import is_elsewhere_and_missing
    from ralnode_install.encryption.unlocking import add_key

    layout = layout or Layout()
    deadline = time.monotonic() + STICK_SECONDS_MAX
    while is_elsewhere_and_missing(layout) and time.monotonic() < deadline:
        time.sleep(_POLL_SECONDS)
    file = layout.disk_key.resolve()
    try:
        key = read_key_file(file)
        if key is None:
            sys.exit(f"ralnode: the key file {file} is missing")
        if not key.opens(folder):
            sys.exit(f"ralnode: the key file {file} holds another key than that of {folder}")
        add_key(folder, key)
    except RalnodeError as error:
        sys.exit(f"ralnode: {error}")
