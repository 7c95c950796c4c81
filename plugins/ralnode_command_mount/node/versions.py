"""Writes the row of a version that a mount commits, once drafts.py has stored its blocks."""

from __future__ import annotations

import stat
from dataclasses import replace
from itertools import count

from ralnode.api import Facts, Root, UnavailableError
from ralnode.namespace.model import patches
from ralnode.namespace.model.rows import Content, Kind, conflict_copy_path, decode_facts
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.write.batch import WriteBatch
from ralnode_command_mount import messages
from ralnode_command_mount.messages import Written
from ralnode_command_mount.node.attributes import entry_of_row, facts_with
from ralnode_command_mount.node.changes import written_at
from ralnode_command_mount.node.history import History, is_transient, next_mark
from ralnode_command_mount.node.leaves import Assembly


def write_row(
    history: History,
    machine: str,
    request: messages.Commit,
    etag: str,
    assembly: Assembly | None,
    content: Content,
    batch: WriteBatch,
) -> Written:
    """Write the new version, beside the file at its path if that is no longer the base."""
    path, meta = request.path, {}
    if assembly is not None and assembly.inherited:
        base = next(batch.table.rows("r.root = :root AND r.root != x'' LIMIT 1", root=request.base), None)
        if base is None:
            raise UnavailableError(f"{path} was erased while it was open. The changes were not stored")
        base = batch.table.shown_at(path) if _root_at(batch, path) == request.base else base
        meta = patches.describe(content, assembly.new_bytes, base)
    elif _root_at(batch, path) == content.root and (same := batch.table.shown_at(path)) is not None:
        meta = patches.mark_in(decode_facts(same.facts))
    attributes = request.attributes
    if request.base and _root_at(batch, path) == request.base:
        current = entry_of_row("", batch.table.shown_at(path)).attributes
        attributes = attributes.applied_to(current, request.before) if stat.S_ISREG(current.mode) else attributes
    if _root_at(batch, path) not in (None, request.base or None, content.root):
        names = (conflict_copy_path(request.path, machine, batch.clock, number) for number in count(1))
        path = next(each for each in names if _root_at(batch, each) in (None, content.root))
    before = batch.table.shown_at(path)
    if before is not None and before.content == content and entry_of_row("", before).attributes == attributes:
        transient = request.transient if is_transient(before, request.transient) else ()
        return Written(written_at(batch, path).entry, transient)
    mark = next_mark(batch, before, request.transient, request.draft).as_meta()
    try:
        facts = facts_with(attributes, Facts(etag=etag, meta=meta | mark))
    except OSError:  # without its marks, a quota counts this version in full, and the history keeps it
        facts = facts_with(replace(attributes, xattrs=request.attributes.xattrs), Facts(etag=etag))
    batch.put(path, content, facts, is_separate=True, may_thin=False)
    history.note_written(batch, path, before, request.transient)
    return written_at(batch, path)


def _root_at(batch: WriteBatch, path: str) -> Root | None:
    """Return the root of the file at a path, None if nothing is there, and b"" for anything but a file."""
    found = ReadTransaction(batch.table).stat(path)
    if found is None:
        return None
    return found.row.content.root if found.row is not None and found.row.content.kind is Kind.FILE else b""
