"""Lets root work in a folder that another user could replace by a symbolic link at any moment."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path


@contextmanager
def hold_folder(folder: Path) -> Iterator[Path]:
    """Open a resolved folder, and yield a path that keeps leading to it. Other users than root get `folder` back.

    Raises OSError if any part of `folder` is a link.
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
