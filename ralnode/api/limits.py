"""Every bound of the node in one place: value, unit in the name, and the reason. Every module may import this."""

import re
from typing import Final

from ralnode.compat.api import restore

KIB: Final = 1024
MIB: Final = 1024 * KIB
GIB: Final = 1024 * MIB

CAPACITY_BYTES_MIN: Final = 10_000_000
"""The store's own files and what it keeps free for state take 3.5 MB; with less than this hardly a block fits beside them."""

BLOCK_BYTES_MAX: Final = 2 * MIB
"""UnixFS readers must decode blocks up to 2 MiB, and Kubo refuses larger ones."""

DATAGRAM_BYTES_MAX: Final = 1200
"""Fits every path MTU in use (IPv6 minimum 1280 less headers), so gossip is never fragmented."""

SYNC_BYTES_MAX: Final = 16 * MIB
"""A first sync of 10,000 source records (244 B each) is 2.4 MB; more is sent in further rounds."""

RECORD_BYTES_MAX: Final = 4 * KIB
"""A source record is about 250 B; a name may be 1,024 B."""

FORBIDDEN_IN_NAMES: Final = re.compile(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff\u2028-\u202e\u2066-\u2069]")
"""Control characters, lone surrogates, line separators and direction overrides: they would let a name disguise itself on a terminal or page."""
RESERVED_PREFIX: Final = ".ralnode "
"""No path that begins with this can be written, since such names belong to ralnode itself."""
FILE_NAME_BYTES_MAX: Final = 255
"""Of one file or folder, without those above it: what disks take."""
NAME_BYTES_MAX: Final = 1024
"""A file system allows 255 B per component; a source may be named by a short path."""

NAME_ROWS_MAX: Final = 5_000_000
"""Files, old versions and former names in a pool; about 2 GB of `names.db` on every node. Beyond it a node refuses writes of
its own, but still removes files and takes in what others have written."""

BLANK_DELETIONS_MAX: Final = 10_000
"""Deletions of files that were not there, beyond which a node records no more; no quota counts their rows. About 4 MB."""

POOL_BLOCKS_MAX: Final = 40_000_000
"""Distinct blocks in a pool, 40 TB of the usual ones; 800 MiB of memory on every node. Beyond it a node begins no write."""

AUTHORS_MAX: Final = 10_000

COPIES_MAX: Final = 16
"""Copies of a block that may be asked for: planners tell no more apart, and more is a mirror, not redundancy."""

PRIORITY_MAX: Final = 100
"""And as much below zero."""

LEAVES_PER_SOURCE_MAX: Final = 50_000_000
"""50 TB of 1 MiB blocks; a record that claims more is refused. Which of them a node has, in its store and by reference, must
fit into one exchange of state: two bits each."""

KEYS_MAX: Final = 65_536
"""Short keys in one question or request: half a MiB, answered in about 10 ms."""

DAG_DEPTH_MAX: Final = 256
"""HAMT of 256 levels at most by its hash; a file of 1,024 links per node is 4 deep at 1 TiB."""

READ_DEPTH_MAX: Final = 1024
"""The deepest level that a download or an export follows. A stored path may have 512 components, with a DAG below it."""

LINKS_PER_NODE_MAX: Final = 200_000
"""A 2 MiB dag-pb block holds fewer than 50,000 real links; bounds a hostile one."""

CLOCK_AHEAD_MS_MAX: Final = 10 * 60 * 1000
"""Records dated further ahead than this are refused (iroh-docs and Garage use the same 10 min)."""

ABSENCE_DAYS_MAX: Final = 7
"""A node may say that it comes back (`ralnode stop --away`), and nothing is copied meanwhile. Longer promises are ignored."""

EVENT_QUEUE_MAX: Final = 4096
"""Inputs waiting for the engine. Beyond it datagrams are dropped (UDP may) and requests wait."""

FETCH_BYTES_PER_TASK: Final = 64 * MIB
"""One request to one holder: long enough to amortise a round trip, short enough to spread over holders."""

FETCH_BLOCKS_PER_TASK: Final = 4096
FETCH_TASKS_MAX: Final = 4
"""Streams at once, one per holder: 2 to 4 saturate a gigabit link or a core of TLS; each buffers at most PUT_BATCH_BYTES."""

PUT_BATCH_BYTES: Final = 8 * MIB
"""Blocks stored in one durable group. Times FETCH_TASKS_MAX it stays within the 64 MiB a fetch may use."""

PUT_BATCH_BLOCKS: Final = 1024

EVENT_LOG_MAX: Final = 1000
"""Lines kept for the page."""

STOP_SECONDS: Final = 8.0
"""To close everything after SIGTERM; then the process exits regardless."""


restore(__name__)

GRACE_SECONDS: Final = 600.0
GRACE_LAST_COPY_SECONDS: Final = 60.0
"""Defaults of [node] repair_grace and repair_grace_last_copy."""

DISK_TIMEOUT_SECONDS: Final = 45.0
"""The default of [node] disk_timeout: longer than a disk takes to spin up (30 s), and shorter than the last-copy grace."""

BANDWIDTH_BYTES_PER_SECOND_MIN: Final = 500_000
"""The lowest limit for copying. Writes with `sync` count on this rate, in every release."""
