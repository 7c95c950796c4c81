"""Joins paths, and decides whether a path lies in a folder. Rights, locks, quotas and moves rely on that decision.

A path is a series of names separated by `/`. A folder has no trailing slash, and the folder "" is the top, which
contains everything. Paths are compared exactly as they are spelled, so callers first resolve `..`, links and Unicode
forms. The pool's paths are text, and local paths may be bytes.
"""

from typing import AnyStr


def is_below[AnyStr: (bytes, str)](path: AnyStr, folder: AnyStr) -> bool:
    """Tell whether a path lies inside a folder, at any depth. A folder is not below itself."""
    if not folder:
        return bool(path)
    if isinstance(folder, bytes):
        return path.startswith(folder + b"/")
    return path.startswith(folder + "/")


def is_within[AnyStr: (bytes, str)](path: AnyStr, folder: AnyStr) -> bool:
    """Tell whether a path is this folder or lies below it."""
    return path == folder or is_below(path, folder)


def joined(folder: str, name: str) -> str:
    """Return the path of a name in a folder."""
    return f"{folder}/{name}" if folder else name


def moved_path(path: str, old: str, new: str) -> str:
    """Return what a path within the folder `old` is called once that folder is called `new`."""
    return new + path.removeprefix(old)
