"""Lets root work safely in a folder that another user could replace by a symbolic link at any moment. `hold_folder`
opens the folder once, and gives the caller a path that leads through that descriptor. The install and watch plugins use
it.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path


@contextmanager
def hold_folder(folder: Path) -> Iterator[Path]:
    """Open a folder whose path is already resolved, and yield a path that keeps leading to that folder. A user other
    than root gets `folder` itself.

    Raises OSError if the caller is root and any part of `folder` is a symbolic link.
    """
    if os.geteuid() != 0:
        yield folder
        return
    with ExitStack() as stack:
        descriptor = None
        for part in folder.parts:
            try:
                descriptor = os.open(part, os.O_PATH | os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=descriptor)
            except OSError as error:
                reason = "a link or a file is in the way" if isinstance(error, NotADirectoryError) else error.strerror
                raise OSError(error.errno, reason, str(folder)) from None
            stack.callback(os.close, descriptor)
        held = Path(f"/proc/self/fd/{descriptor}")
        try:
            yield held
        except OSError as error:
            if (file := Path(str(error.filename))).is_relative_to(held):
                error.filename = str(folder / file.relative_to(held))
            raise
