"""The limits and timeouts of the libp2p plugin, each with its reason where that is not obvious.

A peer whose message exceeds a size limit loses its connection. Many values are chosen to suit Kubo, the most common
IPFS implementation.
"""

from typing import Final

from ralnode.api.limits import KIB, MIB

# --- connections

CONNECTIONS_MAX: Final = 64
CONNECTIONS_PER_HOST_MAX: Final = 8
"""The most connections with one IP address, the same as Kubo accepts."""
CONNECTIONS_PER_PEER_MAX: Final = 2
"""The most connections with one peer. It is two because both sides may dial at the same time."""
HANDSHAKE_SECONDS_MAX: Final = 10.0
ACCEPTED_PER_HOST_BURST: Final = 16
ACCEPTED_PER_HOST_SECONDS: Final = 5.0
"""After the burst, one IP address may open one more connection in each period of this length."""
DIAL_SECONDS_MAX: Final = 5.0
"""The timeout for a TCP connection. A machine on the LAN answers at once unless it is off."""
PING_SECONDS: Final = 15.0
PONG_SECONDS_MAX: Final = 10.0
"""A connection is considered dead if a ping gets no answer for this long."""
STUCK_SECONDS_MAX: Final = 60.0
"""A peer that reads nothing for this long is disconnected. Kubo gives up after two minutes."""
RECEIVE_BUFFER_BYTES: Final = 256 * KIB
"""The size of the one receive buffer that all connections share. Each keeps only a copy of its incomplete last
message.
"""
FLUSH_BYTES: Final = 128 * KIB
"""Queued output is written as soon as it reaches this size, and otherwise in the event loop's next iteration."""
WRITE_BUFFER_BYTES: Final = MIB
"""The high-water mark of a socket's write buffer, above which senders wait."""

# --- streams

LINE_BYTES_MAX: Final = KIB
PROPOSALS_MAX: Final = 16
NEGOTIATE_SECONDS_MAX: Final = 10.0
STREAMS_PER_PEER_MAX: Final = 512
"""The most streams that a peer may have open on a connection. Kubo opens one for each block that it sends, they pile up
while this node is busy, and a refused stream is a lost block.
"""
WINDOW_BYTES: Final = 256 * KIB
"""The initial window of each yamux stream."""
FETCH_WINDOW_BYTES: Final = MIB
"""The window of a Bitswap stream during a pull. A block can be 2 MiB, so a small window would stall its sender
repeatedly.
"""
FRAME_BYTES_MAX: Final = 16 * MIB
"""The largest yamux frame. Kubo sends frames of 64 KiB."""
SEND_WINDOW_BYTES_MAX: Final = 64 * MIB
"""The largest window that a peer may grant. Kubo grants 16 MiB."""
UNREAD_BYTES_MAX: Final = 128 * MIB
"""The limit on received bytes of all connections that are not yet part of a complete message. Above it, a connection
with more than `UNREAD_SHARE_BYTES` of them is closed.
"""
UNREAD_SHARE_BYTES: Final = 4 * MIB

# --- messages

KEY_BYTES_MAX: Final = 2 * KIB
"""The largest public key. An 8,192-bit RSA key takes 1,062 bytes."""
IDENTIFY_BYTES_MAX: Final = 8 * KIB
IDENTIFY_MESSAGES_MAX: Final = 10
ADDRESSES_MAX: Final = 32
"""The most addresses that are kept for one peer."""
PROTOCOLS_MAX: Final = 256
FIELDS_MAX: Final = 20_000
"""The most protobuf fields in one message. That allows about 3,000 wants, which take 30 ms to parse; 4 MiB could
otherwise hold two million fields.
"""
CACHED_MAX: Final = 1024
"""The size of the caches of parsed addresses and hashed peer ids. An entry takes about 400 bytes."""

# --- Bitswap

MESSAGE_BYTES_MAX: Final = 4 * MIB
CID_BYTES_MAX: Final = 168
"""The longest CID, the same as in Kubo."""
WANTS_PER_PEER_MAX: Final = 1024
LOOKUPS_PER_SECOND: Final = 5000.0
LOOKUPS_BURST: Final = 20_000.0
"""The burst of wants that one peer may send. It is large, because a busy Kubo broadcasts everything that it
looks for.
"""
WANT_BYTES: Final = 45
"""The approximate size of one encoded want."""
CHANGE_PAUSE_SECONDS: Final = 2.0
"""The shortest time between two rechecks of the peers' unmet wants."""
BLOCKS_PER_TURN: Final = 4
"""The number of blocks that are read for one peer at a time. They are sent before more are read."""
PEERS_READING_MANY: Final = 8
"""While at least this many peers are being served, each gets only one block in its turn."""
MEMBER_DELAY_SECONDS: Final = 0.2
"""The delay before this node offers a block that only other members of the pool hold, so that they can answer first."""
MEMBER_READS_MAX: Final = 4
"""The most blocks that are fetched from other members at a time for one peer."""
MEMBER_SECONDS_MAX: Final = 10.0
"""The timeout for fetching one block from other members. The peer is then told that the block is missing, and can ask
elsewhere.
"""
RETRY_SECONDS: Final = 2.0
"""The pause before another attempt at a block that no member could supply."""
ANSWER_BYTES: Final = 256 * KIB
"""The most block data in one message. A larger block gets its own message."""

# --- fetching

QUICK_BYTES: Final = 64 * KIB
"""The size from which messages are parsed and blocks are hashed in a thread."""
BLOCKS_AT_ONCE: Final = 32
"""The number of blocks that one pull requests at a time, which takes at most 64 MiB."""
SEARCH_SECONDS_MAX: Final = 30.0
"""The longest wait for any peer to offer a block, before it counts as unavailable."""
RECONNECT_SECONDS: Final = 5.0
"""The pause before a pull redials a lost peer. Kubo accepts connections from one address no more often."""
SILENT_SECONDS_MAX: Final = 10.0
"""If a peer sends no wanted block for this long, another peer is asked as well."""
LATE_SECONDS_MAX: Final = 30.0
"""The longest wait for one block from a peer that is sending others. It allows for 64 MiB over poor Wi-Fi."""
BROADCASTS_MAX: Final = 16
"""The number of blocks of a DAG for which all peers are asked, in order to find all its holders."""

# --- neighbours

ADDRESS_SECONDS: Final = 10.0
"""The interval between checks of this machine's addresses, and between attempts to restart a failed mDNS."""
KNOWN_PEERS_MAX: Final = 256
LOOKUPS_MAX: Final = 16
LOOKUP_SECONDS: Final = 3.0
QUERY_SECONDS: Final = 10.0
"""The interval between mDNS queries, the same as in js-libp2p. A query is 40 bytes."""
DIALS_MAX: Final = 4
REDIAL_SECONDS: Final = 10.0
"""The step by which the pause between dials grows. Kubo accepts one connection from an address every 5 s."""
REDIAL_SECONDS_MAX: Final = 25.0
"""The longest pause between dials, so that a machine that is switched on again is found within this time."""
RENAME_SECONDS_MIN: Final = 60.0
"""The shortest time before a failed dial leads to a new mDNS announcement."""
FAILURES_MAX: Final = 100
"""After this many failed dials in a row, about 40 minutes, a peer is forgotten until it is announced again."""
FAILURES_UNMET_MAX: Final = 3
"""The same limit for a peer that was never connected. It is low, so that invented peers cause few dials."""
PIECE_BYTES_MIN: Final = 32 * KIB
"""Received pieces below this size are copied, because a view would keep a whole Noise message in memory."""
IDLE_SECONDS_MAX: Final = 60.0
"""While the gateway is closed to readers, connections are dropped this long after the last pull."""

# --- DHT

DHT_MESSAGE_BYTES_MAX: Final = 256 * KIB
"""The largest DHT message. 20 peers with 32 addresses each take 40 KB."""
DHT_KEY_BYTES_MAX: Final = 80
DHT_PEERS_MAX: Final = 40
"""The most peers that are taken from one list in an answer, twice as many as there should be."""
PROVIDED_MAX: Final = 100_000
"""The most provider records, about 50 MB. A Kubo with no other DHT peer announces all its blocks to this node."""
PROVIDERS_PER_KEY_MAX: Final = 20
PROVIDERS_SECONDS_MAX: Final = 48 * 3600.0
DHT_SECONDS_MAX: Final = 10.0
"""The timeout for one query to a server of the public DHT."""
DHT_DIALS_PER_PEER: Final = 2
DHT_PROVIDERS_ENOUGH: Final = 10
DHT_SEEDS_MAX: Final = 128
"""The number of responsive servers that are remembered as starting points for lookups."""
PROVIDE_AGAIN_SECONDS: Final = 22 * 3600.0
"""The interval at which a root is announced again. Servers forget records after 48 h, and addresses after 24 h."""
PROVIDE_PAUSE_SECONDS: Final = 1.0
"""The pause between announcing two roots. With it, 10,000 roots take 2 % of a core."""
PROVIDE_RETRY_SECONDS: Final = 60.0
