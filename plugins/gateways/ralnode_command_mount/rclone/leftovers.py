"""Prepares the unsaved files of an earlier mount for their upload, so that none of them damages what the pool has now."""

from __future__ import annotations

import os
from datetime import UTC, datetime
from pathlib import PurePosixPath
from typing import Final

import typer

from ralnode.api import LocalError, NotFoundError
from ralnode.api.filenames import escape_typed
from ralnode.api.tree_answers import FileAnswer, FolderAnswer
from ralnode.cliapi.node import NodeClient
from ralnode.cliapi.terminal import clean
from ralnode_command_mount.rclone.cache import Cache, Unsaved

_STEM_BYTES_MAX: Final = 180
_SUFFIX_BYTES_MAX: Final = 20
"""With these two limits, the name of a conflict copy stays below the 255 bytes that a name may have."""


def prepare_upload(client: NodeClient, cache: Cache, folder: str) -> None:
    """Set half-written files aside, and rename those that would replace a newer version. Raise RalnodeError.

    rclone uploads without a condition, and the history is no safeguard, since a folder may keep none.
    """
    try:
        for name, place in cache.set_aside_unfinished():
            text = f"The last mount ended in the middle of a change to {name}, so the pool does not have that change."
            typer.echo(clean(f"{text} What was written is in {place}; the rest of that file may be zeros."), err=True)
        for file in cache.unsaved_files():
            below = os.fsencode(file.name).decode("utf-8", "surrogateescape")  # whatever the locale
            if _has_changed_since(client, escape_typed(f"{folder.strip('/')}/{below}".lstrip("/")), file):
                cache.rename(file.name, name := _conflict_name(file))
                text = f"{file.name} has changed in the pool since the last mount edited it. That edit becomes {name}."
                typer.echo(clean(text), err=True)
    except OSError as error:
        raise LocalError(f"cannot use {cache.folder}: {error.strerror}") from None


def _has_changed_since(client: NodeClient, path: str, file: Unsaved) -> bool:
    """Tell whether the pool has something at `path` that the writer of `file` may not have seen.

    A version that arrived after the edit began is such a change, even if it has the size and date of the edit's base.
    """
    try:
        found = client.ask(FileAnswer, "show", {"path": path})
    except NotFoundError:
        return False
    if found.is_folder or found.changed_unix_ms > file.begun_unix_ms:
        return True
    if file.base is None:
        return False
    parent, _, name = found.path.rpartition("/")
    lines = client.ask(FolderAnswer, "list", {"path": parent, "start": name, "limit": 1}).entries
    return [(line.path, line.size_bytes, line.mtime_unix_ms // 1000) for line in lines] != [(name, *file.base)]


def _conflict_name(file: Unsaved) -> str:
    path, written = PurePosixPath(file.name), datetime.fromtimestamp(file.written_unix_ms / 1000, UTC)
    stem, suffix = (
        text.encode(errors="replace")[:bytes_max].decode(errors="ignore")
        for text, bytes_max in ((path.stem, _STEM_BYTES_MAX), (path.suffix, _SUFFIX_BYTES_MAX))
    )
    return str(path.with_name(f"{stem} (unsaved, {written:%Y-%m-%d %H.%M.%S}){suffix}"))
