"""`Parts` bundles the objects that the workers of an open store (writer, reader, reclaimer and others) share.
`open_store` in lifecycle.py builds it, and each worker takes the fields that it needs.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from logging import Logger

from ralnode_storage_sqlite.arrivals import Arrivals
from ralnode_storage_sqlite.clean_shutdown import Audit
from ralnode_storage_sqlite.disk import Disk
from ralnode_storage_sqlite.index import Index
from ralnode_storage_sqlite.key_filter import KeyFilter
from ralnode_storage_sqlite.options import SqliteOptions
from ralnode_storage_sqlite.segments import SegmentWriter
from ralnode_storage_sqlite.space_account import SpaceAccount
from ralnode_storage_sqlite.store_dir import StoreDir
from ralnode_storage_sqlite.table import SegmentTable
from ralnode_storage_sqlite.threads import Threads


@dataclass(frozen=True, slots=True)
class Parts:
    store_dir: StoreDir
    disk: Disk
    index: Index
    table: SegmentTable
    account: SpaceAccount
    segments: SegmentWriter
    threads: Threads
    audit: Audit
    options: SqliteOptions
    log: Logger
    key_filter: KeyFilter = field(default_factory=KeyFilter)
    arrivals: Arrivals = field(default_factory=Arrivals)
