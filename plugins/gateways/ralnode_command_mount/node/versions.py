"""Writes the row of a version that a mount commits, once drafts.py has stored its blocks, and reserves quota for it before."""

from __future__ import annotations

import stat
from collections.abc import Callable
from dataclasses import dataclass, replace
from itertools import count

from ralnode.api import Facts, Root
from ralnode.internal.posix_facts import facts_with
from ralnode.namespace.model import patches
from ralnode.namespace.model.attributes import HOLE_BYTES, PATCH, POSIX, surviving
from ralnode.namespace.model.mount_marks import UNFINISHED, is_unfinished
from ralnode.namespace.model.rows import (
    LARGE,
    Content,
    Kind,
    Row,
    conflict_copy_path,
    decode_facts,
    encode_facts,
    split,
)
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.retention.mount_history import MountHistory
from ralnode.namespace.write import quota_reservations
from ralnode.namespace.write.batch import WriteBatch
from ralnode.namespace.write.quota_reservations import NewVersion
from ralnode_command_mount import messages
from ralnode_command_mount.messages import LEAF_BYTES, Written
from ralnode_command_mount.node import unfinished_versions
from ralnode_command_mount.node.attributes import entry_of_row
from ralnode_command_mount.node.changes import written_at
from ralnode_command_mount.node.leaves import Assembly, LostContentError
from ralnode_command_mount.node.renames import RenameFollower
from ralnode_command_mount.node.transient_versions import is_from_draft, is_transient, next_mark


def reserve_quota(request: messages.Reserve, key: str, batch: WriteBatch) -> int:
    """Reserve quota for the version that a request describes, and return the bytes granted ahead. Raise QuotaError."""
    current, content = batch.table.shown_at(request.path), Content(Kind.FILE, size_bytes=request.size_bytes)
    is_patch = request.size_bytes > LEAF_BYTES and _can_lend_leaves(current, request.base)
    new_bytes = _charged_bytes(batch, request, request.new_bytes)
    facts = encode_facts(Facts(meta=patches.describe(content, new_bytes, current))) if is_patch else b""
    version = NewVersion(request.path, content, facts, is_transient(current, request.transient))
    return quota_reservations.reserve(batch, key, version, request.ahead_bytes)


def _charged_bytes(batch: WriteBatch, request: messages.Reserve | messages.Commit, new_bytes: int) -> int:
    """Return the new bytes of an edit without the rewritten ones, if the version that has those will be thinned out."""
    continues_save = is_transient(batch.table.shown_at(request.path), request.transient)
    is_thinned = quota_reservations.is_current_version_thinned(batch, request.path, continues_save=continues_save)
    return max(0, new_bytes - request.rewritten_bytes) if is_thinned else new_bytes


def _can_lend_leaves(row: Row | None, base: Root) -> bool:
    """Tell whether a row has the content `base`, cut as a mount cuts. An earlier edit vouches for that."""
    if row is None or not base or row.content.root != base:
        return False
    has_large_leaves = row.content.leaf_count <= -(-row.content.size_bytes // LEAF_BYTES)
    return row.content.interior_count > 0 and (has_large_leaves or PATCH in decode_facts(row.facts).meta)


@dataclass(frozen=True, slots=True)
class VersionWriter:
    """The change of the namespace that completes one `Commit` request."""

    request: messages.Commit
    history: MountHistory
    machine: str
    xattr_room_bytes: int
    reservation_key: str
    """The key of the draft's reserved quota."""
    is_latest_attempt: Callable[[], bool]
    """Tells whether the request may replace what another commit of its draft has stored."""
    renames: RenameFollower

    def write(self, etag: str, assembly: Assembly | None, content: Content, batch: WriteBatch) -> Written:
        """Write the new version, beside the file at its path if that is no longer the base."""
        request = self.renames.follow(batch.table, self.request)  # a rename may have come while the blocks were stored
        written = replace(self, request=request)._write(etag, assembly, content, batch)
        return written._replace(anchor=request.anchor)

    def _write(self, etag: str, assembly: Assembly | None, content: Content, batch: WriteBatch) -> Written:
        request = self.request
        marks = self._patch_mark(assembly, content, batch)
        is_set_aside = unfinished_versions.must_yield(batch, request)
        continued = unfinished_versions.find_set_aside(batch, request.path, self._is_own)
        self._free_name(content, batch)
        path = request.path if is_set_aside else self._free_path(content, batch)
        replaced = None if is_set_aside else batch.table.shown_at(path)
        continues_save = is_transient(replaced, request.transient)

        # An edit applies only the attributes that it has changed, since another writer may have changed the others.
        attributes = request.attributes
        stored_attributes = entry_of_row("", replaced).attributes
        replaces_base = bool(request.base) and replaced is not None and replaced.content.root == request.base
        if replaces_base and stat.S_ISREG(stored_attributes.mode):
            attributes = attributes.applied_to(stored_attributes, request.before)

        # A request that repeats an earlier commit of its draft writes nothing.
        is_repeated = replaced is not None and replaced.content == content and is_from_draft(replaced, request.draft)
        if is_repeated and stored_attributes == attributes and is_unfinished(replaced) == bool(request.unfinished):
            transient = request.transient if continues_save else ()
            return Written(written_at(batch, path).entry, transient)

        # Encode the attributes, the mount's marks, and the facts that survive from the replaced version.
        marks |= next_mark(batch, replaced, request.transient, request.draft).as_meta()
        if request.unfinished:
            marks[UNFINISHED] = ""
        if assembly is not None and assembly.hole_bytes:
            marks[HOLE_BYTES] = str(assembly.hole_bytes)
        kept_facts = surviving(replaced, content)
        with_marks = replace(kept_facts, etag=kept_facts.etag or etag, meta={**kept_facts.meta, **marks})
        try:
            facts = facts_with(attributes, with_marks, self.xattr_room_bytes)
        except OSError:
            # The facts are too large, so the marks are dropped. A quota then counts this version in full, and the
            # history keeps it.
            with_own_xattrs = replace(attributes, xattrs=request.attributes.xattrs)
            facts = facts_with(with_own_xattrs, Facts(etag=etag), self.xattr_room_bytes)
            if _has_gateway_metadata(kept_facts):
                batch.touched.notes.append(f"{path} lost its metadata from WebDAV or S3, which no longer fits")

        with quota_reservations.redeeming(
            batch, self.reservation_key, NewVersion(path, content, facts, continues_save)
        ):
            if is_set_aside:
                row = batch.put_aside(path, content, facts)
            else:
                batch.put(path, content, facts, is_separate=True, may_thin=False)
        unfinished_versions.end_set_aside(batch, continued)
        if is_set_aside:
            return Written(entry_of_row(split(path)[1], row), ())
        self.history.note_written(batch, path, replaced, is_open=continues_save)
        return written_at(batch, path)

    def _is_own(self, row: Row) -> bool:
        """Tell whether a row is the base of this commit, or the result of an earlier attempt."""
        is_attempt = self.is_latest_attempt() and is_from_draft(row, self.request.draft)
        return is_attempt or row.content.root == self.request.base

    def _free_name(self, content: Content, batch: WriteBatch) -> None:
        """Let the unfinished version of another writer yield, unless this one will never be finished either."""
        request = self.request
        is_abandoned = request.unfinished is not None and request.unfinished.is_abandoned
        if not is_abandoned and not is_from_draft(batch.table.shown_at(request.path), request.draft):
            unfinished_versions.free_name(batch, request.path, (request.base, content.root))

    def _patch_mark(self, assembly: Assembly | None, content: Content, batch: WriteBatch) -> dict[str, str]:
        """Return the metadata by which a quota counts an edit. Raise LostContentError if its base was erased."""
        request, current = self.request, batch.table.shown_at(self.request.path)
        if assembly is None or not assembly.is_patch or _root_at(batch, request.path) == content.root:
            return {}
        if current is None or current.content.root != request.base:
            current = batch.table.first_with_root(request.base)
        if current is None and assembly.inherited:
            raise LostContentError(f"{request.path} was erased while it was open. The changes were not stored")
        return patches.describe(content, _charged_bytes(batch, request, assembly.new_bytes), current)

    def _free_path(self, content: Content, batch: WriteBatch) -> str:
        """Return the requested path, or that of a conflict copy if another writer has changed the file."""
        request = self.request
        is_own = self.is_latest_attempt() and is_from_draft(batch.table.shown_at(request.path), request.draft)
        if is_own or _root_at(batch, request.path) in (None, request.base or None, content.root):
            return request.path
        names = (conflict_copy_path(request.path, self.machine, batch.clock, number) for number in count(1))
        return next(each for each in names if _root_at(batch, each) in (None, content.root))


def _has_gateway_metadata(facts: Facts) -> bool:
    """Tell whether facts have metadata that a client of WebDAV or S3 has set."""
    return not all(name.startswith((POSIX, PATCH, HOLE_BYTES, LARGE)) for name in facts.meta)


def _root_at(batch: WriteBatch, path: str) -> Root | None:
    """Return the root of the file at a path, None if nothing is there, and b"" for anything but a file."""
    found = ReadTransaction(batch.table).stat(path)
    if found is None:
        return None
    return found.row.content.root if found.row is not None and found.row.content.kind is Kind.FILE else b""
