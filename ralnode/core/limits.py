"""Lists the sizes, counts and timeouts that bound a node's IO, each with its reason.

The core loop, block transfers, supervision and shutdown read them. Limits that plugins share are in
`ralnode.api.limits`.
"""

from typing import Final

from ralnode.api.limits import MIB, PUT_BATCH_BYTES

BATCH_EVENTS_MAX: Final = 256
"""The most events in one turn of the core loop. A turn then blocks the event loop for well under the allowed 50 ms."""

TIMER_SECONDS_MAX: Final = 60.0
"""The longest sleep of the core loop, so that a wrong wake-up time corrects itself."""

TIMER_SECONDS_MIN: Final = 0.002
"""The shortest pause between two timer turns, so that a timer that never advances cannot take a whole CPU."""

SYNC_SECONDS_MAX: Final = 30.0
"""The timeout of one sync exchange with a peer, including the connection. 16 MiB in 30 s needs 4.5 Mbit/s."""

SYNC_TASKS_MAX: Final = 40
"""The most outgoing sync exchanges at once. The engine starts at most 8, and sends have requests to as many peers."""

INTERIOR_TASKS_MAX: Final = 4
"""The most concurrent fetches of a DAG's interior nodes. Each buffers up to two groups of GROUP_BYTES."""

LIST_TASKS_MAX: Final = 2
"""The most concurrent listings of a DAG's blocks. Each looks up all leaves in the index, so more would only add
seeks.
"""

GROUP_BYTES: Final = PUT_BATCH_BYTES // 2
"""The size of a group, which is the blocks passed to the store in one call. They share one fsync and one commit."""

GROUP_SECONDS_MAX: Final = 1.0
"""The age at which an incomplete group is stored anyway, so that a slow stream shows progress."""

GROUPS_BYTES_MAX: Final = 16 * MIB
"""The most unwritten bytes that all streams together may buffer.

With the transport's two batches for each stream, the total stays within 64 MiB.
"""

GROUPS_UNDER_WAY_MAX: Final = 8
"""The most groups of one stream that may be waiting to become durable.

A group that has been written takes no memory, so a slow fsync need not delay the stream.
"""

STALL_SECONDS_MAX: Final = 60.0
"""The time after which a fetch gives up on a peer that sends no block. A spun-down disk needs 10 to 20 s."""

INTERIOR_BYTES_MARGIN: Final = MIB
"""The bytes by which a stream of interior nodes may exceed their recorded size before it is refused."""

DELETE_BLOCKS_MAX: Final = 4096
"""The most blocks in one deletion, so that other writes get their turn in between."""

PLAN_SECONDS_BUDGET: Final = 5.0
"""The time that a planner may take according to its contract. A slower plan is logged as a warning."""

PLAN_SECONDS_MAX: Final = 120.0
"""The time after which a plan for up to a million blocks is abandoned. The limit grows in proportion for a larger
pool. The plan's thread cannot be stopped, and no new plan starts until it ends.
"""

SAVE_RETRY_SECONDS: Final = 10.0
"""The pause between attempts to save the engine's state while the disk is full or read-only."""

USAGE_SECONDS_MIN: Final = 1.0
USAGE_SECONDS_MAX: Final = 10.0
"""The longest interval between measurements of disk usage, since other programs fill the disk too.

After blocks have been stored, usage is measured sooner, but at most once in USAGE_SECONDS_MIN.
"""

PROBE_SECONDS: Final = 5.0
"""The interval at which the node checks that the data folder is still there, and retries the files in it that have failed."""

FAULT_SECONDS: Final = 0.5
"""The interval at which the node asks the store whether its disk has failed or recovered."""

LOST_SECONDS: Final = 1.0
"""The time for which reports of lost blocks are collected before the blocks are fetched again."""

CHECK_BYTES_PER_SECOND: Final = 10 * MIB
"""The read rate of the automatic scrub. It takes a tenth of a hard disk's time, and covers 25 TB a month."""

CHECK_POLL_SECONDS: Final = 60.0
"""The interval at which the node checks whether a scrub is due."""

CHECK_SAVE_SECONDS: Final = 300.0
"""The interval at which a scrub saves its position. After a crash, this much work is repeated."""

COPY_RETRY_SECONDS: Final = 5.0
"""The pause after a failed copy of linked blocks. The cause is a file or a disk, which does not recover at once."""

ROOM_SECONDS: Final = 0.5
"""The polling interval of a write that waits for free space, or for peers to take over replicas."""


RESTART_DELAYS_SECONDS: Final = (1.0, 2.0, 4.0, 5.0)
"""The successive delays before a failed optional service is restarted. The last one repeats.

They stay short because the usual cause is a port that another program holds, and the service should return soon after
it is free.
"""

STEADY_SECONDS: Final = 300.0
"""The time that a service must run before its restart delay goes back to the first of RESTART_DELAYS_SECONDS."""

CHANGES_SECONDS_MIN: Final = 0.5
"""The shortest interval between two change notifications to a page. The eye cannot follow more than two a second."""

ADDRESS_SECONDS: Final = 10.0
"""The interval at which the node checks its own addresses and where its gateways listen."""

ADDRESSES_MAX: Final = 8
"""The most addresses that a node publishes, since a node record holds at most 4 KiB."""

DATAGRAMS_PER_SOCKET_BYTES: Final = MIB
"""The receive buffer requested for the gossip socket. It holds 800 full datagrams while the event loop is busy."""

WATCHDOG_STORE_FACTOR: Final = 5
"""The number of watchdog intervals that the store may take to answer.

A slow disk under heavy load can stall for a minute, and must not be mistaken for one that hangs for good.
"""

SILENCE_SECONDS_MAX: Final = 2.0
"""The time that a read waits for a block from one peer before it also asks another."""

AVOIDED_SECONDS: Final = 10.0
"""The time for which reads ask a silent peer last. Gossip needs about 5 s to declare a suspended machine dead."""

AWAY_SPREAD_SECONDS: Final = 3.0
"""The delay between announcing a planned absence and stopping.

Peers need about a second to hear of the new node record by gossip, and another to fetch it.
"""

STOP_DELAY_SECONDS: Final = 0.2
"""The delay before a requested stop, so that the client that asked for it still gets its answer."""

SERVICES_START_SECONDS: Final = 2.0
"""The node waits this long for background services before it reports ready without them."""

GOODBYE_SECONDS: Final = 1.0
SERVICES_STOP_SECONDS: Final = 2.0
TRANSPORT_STOP_SECONDS: Final = 1.5
TASKS_STOP_SECONDS: Final = 1.5
"""The timeout for cancelling one group of tasks at shutdown.

This and the three timeouts above are shares of `api.limits.STOP_SECONDS`. GOODBYE_SECONDS is for the engine's last
effects, and again for saving the history.
"""

STORE_STOP_SECONDS: Final = 1.5
"""The timeout for closing the block store, and again for closing the namespace."""

STATUS_SECONDS: Final = 5.0
"""The interval at which the line of health for `systemctl status` is updated."""

EXTEND_TIMEOUT_SECONDS: Final = 10.0
"""The interval at which a starting node asks systemd to extend its start timeout, each time by three intervals."""

START_SECONDS_MAX: Final = 3600.0
"""The time after which a starting node stops asking systemd to wait. From then on, only reports of progress
extend it.
"""

PROGRESS_SECONDS_MAX: Final = 300.0
"""The time by which each report of progress extends systemd's start timeout.

Reports come every ten seconds, but the fsync of a large upgrade can take minutes.
"""
