"""Sends one local file or folder to the node on this machine, with a progress bar, for `ralnode add`.

`Sender` first counts the source and asks what the node has from an earlier attempt. If space is short, it has
source_measurement.py hash the source. Then it streams the frames from upload_frames.py to `/v1/add`.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict, replace
from itertools import batched, compress
from pathlib import Path
from typing import Any

import typer

from ralnode.cli.client import NodeClient
from ralnode.cli.context import node_client
from ralnode.cli.progress import Meter, read_results
from ralnode.cli.upload_frames import (
    BATCH_ITEMS,
    LENT_BYTES_MIN,
    SMALL_BYTES_MAX,
    Offsets,
    UploadTotals,
    count_upload,
    pack,
)
from ralnode.localfs.excludes import Excludes
from ralnode.localfs.file_identity import with_lineage
from ralnode.localfs.model import SYMLINK, Item
from ralnode.localfs.walk import Selection, pool_name, resolve, scan, text_of
from ralnode.protocol.adds import AddedAnswer, SkippedFile


class Sender:
    """The upload of one local path. `params` is the query of `/v1/add`. The constructor raises NotFoundError if the
    path does not exist.
    """

    def __init__(self, ctx: typer.Context, path: Path, params: Mapping[str, Any]) -> None:
        self.stored: list[Item] = []
        """The entries that `send` has stored, if it was given `excludes`. Without `is_move`, only symlinks are
        listed.
        """
        self._ctx = ctx
        self._began_at = time.monotonic()
        self._is_known = False
        """Whether the node may have small files of this source. From then on, it is asked about every file."""
        self._client = node_client(ctx)
        self._top = resolve(path)
        self._params = {"name": pool_name(self._top.name), **params, "origin": text_of(str(self._top))}

    def send(
        self, *, hidden: bool | None, link: bool, excludes: Excludes | None = None, is_move: bool = False
    ) -> AddedAnswer:
        """Add the path. With `excludes` the answer lists what cannot be stored; without, that raises RalnodeError.
        With `is_move`, extended attributes are stored too.
        """
        params = self._params | ({"link": True} if link else {})
        offsets = _no_offsets if link else self._offsets
        found = count_upload(self._top, offsets, hidden=hidden, selection=self._selection(excludes))
        room = self._client.post("/v1/add-room", asdict(found) | params, {})
        if not room["fits"]:
            params |= self._measure(found, offsets, excludes, hidden=hidden)
        selection = self._selection(excludes, keeps_sent=is_move)
        with self._client.lender() as lender, Meter(self._ctx, pool_name(self._top.name), found.content_bytes) as meter:
            body = pack(
                self._top,
                offsets if found.here_bytes else _no_offsets,
                lender.prove if link else lender.lend,  # by reference, lending proves that this user may read a file
                hidden=hidden,
                lent_bytes_min=0 if link else LENT_BYTES_MIN,
                selection=selection,
                joins_small_files=True,
                xattr_bytes_max=room.get("xattr_bytes_max", 0) if is_move else 0,
            )
            lines = self._client.upload("/v1/add", asdict(found) | params, body)
            answer = next(
                read_results(lines, lambda progress: meter.at(progress.bytes_done, progress.bytes_total or None))
            )
        if selection is None:
            return answer
        left_out = {each.path: each for each in (*answer.left_out, *selection.left_out)}
        self.stored = [item for item in selection.sent if not left_out or item.pool_path not in left_out]
        links = [
            SkippedFile(item.pool_path, "link", "only the link is stored, not what it points to")
            for item in self.stored
            if item.kind == SYMLINK and not Path(os.path.realpath(item.origin)).is_relative_to(self._top)
        ]
        return replace(answer, left_out=(*left_out.values(), *links))

    def _measure(
        self, found: UploadTotals, offsets: Offsets, excludes: Excludes | None, *, hidden: bool | None
    ) -> dict[str, int]:
        """Hash the source, and return the parameters that tell the node how much of it is new."""
        from ralnode.cli import source_measurement

        items = with_lineage(scan(self._top, hidden=hidden, selection=self._selection(excludes)))
        with Meter(self._ctx, f"measuring {pool_name(self._top.name)}", found.content_bytes) as meter:
            blocks = source_measurement.file_blocks(items, offsets, self._params, meter.advance)
            return dict(source_measurement.measure(self._client, self._params, blocks))

    def stored_roots(self, items: Sequence[Item]) -> Sequence[str | None]:
        """Return for each file the CID under which this add has stored it.

        The entry is None if that content is no longer live in the pool, or lacks sound copies.
        """
        answer = self._ask(items, confirm=True)
        confirmed = zip(answer["stored"], answer["roots"], strict=True)
        return [root if is_stored is True else None for is_stored, root in confirmed]

    def current_root(self, item: Item, advance: Callable[[int], None]) -> str:
        """Read a file again, and return the CID that this add would give it now. `advance` gets each count of bytes
        done. Raise RalnodeError if it cannot be read.
        """
        from ralnode.cli import local_cid
        from ralnode.dag.cid import to_text

        overrides = [self._params.get(name) for name in ("chunk_size", "max_links", "raw_leaves")]
        profile = local_cid.choose_profile(self._params["profile"], *overrides)
        built = local_cid.hash_path(Path(item.origin), profile, advance, hidden=True)
        return to_text(built.cid)

    def _offsets(self, items: Sequence[Item]) -> Sequence[int]:
        """Ask the node how many bytes of each file it has already. For small files, first ask about one of each folder.

        The node recognises a file by its stamp. A file with an untrusted stamp is therefore always sent in full.
        """
        if not self._is_known:
            trusted = (item for item in items if item.is_stamp_trusted)
            samples = {item.path[:-1]: item for item in trusted if item.stamp.size_bytes < SMALL_BYTES_MAX}
            answers = map(self._ask, batched(samples.values(), BATCH_ITEMS, strict=False))
            self._is_known = any(answer["knows_folders"] for answer in answers)
        are_asked = [
            item.is_stamp_trusted and (self._is_known or item.stamp.size_bytes >= SMALL_BYTES_MAX) for item in items
        ]
        batches = batched(compress(items, are_asked), BATCH_ITEMS, strict=False)
        found = (offset for batch in batches for offset in self._ask(batch)["offsets"])
        return [int(next(found)) if is_asked else 0 for is_asked in are_asked]

    def _ask(self, items: Sequence[Item], **more: bool) -> Any:
        body = {
            "files": [[item.origin, item.stamp.size_bytes, item.stamp.mtime_ns] for item in items],
            "stamps": [[item.wire_path, item.stamp.inode, item.stamp.ctime_ns, item.lineage] for item in items],
            "age_ms": int(1000 * (time.monotonic() - self._began_at)),
        }
        return self._client.post("/v1/add-offsets", self._params | more, body, may_take_long="confirm" in more)

    def _selection(self, excludes: Excludes | None, *, keeps_sent: bool = False) -> Selection | None:
        destination = f"{self._params.get('to', '')}/{self._params['name']}/".lstrip("/")
        return None if excludes is None else Selection(excludes, len(os.fsencode(destination)), keeps_sent=keeps_sent)


def fits_unmeasured(client: NodeClient, params: Mapping[str, Any]) -> bool:
    """Ask whether a write can be sent without being hashed first."""
    return bool(client.post("/v1/add-room", params, {})["fits"])


def _no_offsets(items: Sequence[Item]) -> Sequence[int]:
    return [0] * len(items)
