"""Records the folder of each share that `ralnode smb add` has made, so that a rename can name the share and move it.

Root on each machine owns its shares. It reports them to its node, which answers with each share's current folder.
Each share is a hidden row, so it also follows a rename that was made while its machine was off.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping

from ralnode.files.tree.access import NamespaceAccess
from ralnode.namespace.model.encodings import SHARES
from ralnode.namespace.model.shares import Share, shares_in, write_share
from ralnode.namespace.model.table import Table
from ralnode.namespace.write.batch import WriteBatch
from ralnode.util.folders import joined


async def report_shares(
    namespace: NamespaceAccess, node_id: bytes, added: Mapping[str, str], served: Mapping[str, str]
) -> dict[str, str]:
    """Record all the shares of a node, and return the folder that each should serve now, by the share's name.

    `added` has the folder with which each share was added, and `served` the one that it serves now. The latter
    counts only if the pool has no record of the share. Nothing is written unless `added` differs from the last report.
    """
    reported = {_row_path(share): share for share in (Share(node_id.hex(), *each) for each in added.items())}

    def read_own(table: Table) -> dict[str, Share]:
        return {path: share for path, share in shares_in(table).items() if share.node == node_id.hex()}

    def record(batch: WriteBatch) -> dict[str, Share]:
        recorded = read_own(batch.table).keys()
        for path in sorted(recorded - reported.keys()):
            batch.delete(path)
        for path in sorted(reported.keys() - recorded):
            share = reported[path]
            write_share(batch, path, share._replace(folder=served[share.name]))
        return read_own(batch.table)

    own = await namespace.read(lambda txn: read_own(txn.table))
    if own.keys() != reported.keys():
        own = await namespace.change(record)
    return {share.name: own[path].folder for path, share in reported.items()}


def _row_path(reported: Share) -> str:
    """Name a row after the share as it was added. A share that root gives another folder thus gets a new row."""
    return joined(SHARES, hashlib.sha256("\0".join(reported).encode()).hexdigest()[:32])
