"""Every bound of the libp2p gateway: value, unit in the name, reason. What a peer sends is held against these, and costs it its connection."""

from typing import Final

from ralnode.api.limits import KIB, MIB

# --- connections

CONNECTIONS_MAX: Final = 64
CONNECTIONS_PER_HOST_MAX: Final = 8
"""As many as Kubo takes from one address."""
CONNECTIONS_PER_PEER_MAX: Final = 2
"""Both sides may dial at the same time."""
HANDSHAKE_SECONDS_MAX: Final = 10.0
ACCEPTED_PER_HOST_BURST: Final = 16
ACCEPTED_PER_HOST_SECONDS: Final = 5.0
"""After so many new connections of one address, one more in this time."""
DIAL_SECONDS_MAX: Final = 5.0
"""A machine of the LAN answers at once, or is off."""
PING_SECONDS: Final = 15.0
PONG_SECONDS_MAX: Final = 10.0
"""Without an answer the connection is dead: a cable was pulled."""
STUCK_SECONDS_MAX: Final = 60.0
"""A peer that takes nothing of what waits for it is cut off; Kubo gives up after two minutes."""
RECEIVE_BUFFER_BYTES: Final = 256 * KIB
"""One for all connections: each copies only what is cut off at its end."""
FLUSH_BYTES: Final = 128 * KIB
"""Gathered before they are written; less is written at the end of a turn of the event loop."""
WRITE_BUFFER_BYTES: Final = MIB
"""Waiting in the socket's buffer; more is written once there is room."""

# --- streams

LINE_BYTES_MAX: Final = KIB
PROPOSALS_MAX: Final = 16
NEGOTIATE_SECONDS_MAX: Final = 10.0
STREAMS_PER_PEER_MAX: Final = 512
"""Kubo opens one for each block that it sends, and a refused one is a lost block: they pile up while we are busy."""
WINDOW_BYTES: Final = 256 * KIB
"""What yamux grants each stream at first."""
FETCH_WINDOW_BYTES: Final = MIB
"""While we fetch: a block is up to 2 MiB, and its sender would wait for us four times."""
FRAME_BYTES_MAX: Final = 16 * MIB
"""Of yamux; Kubo sends 64 KiB."""
SEND_WINDOW_BYTES_MAX: Final = 64 * MIB
"""What a peer may grant us; Kubo grants 16 MiB."""
UNREAD_BYTES_MAX: Final = 128 * MIB
"""Received on all connections together, and in no complete message yet. Beyond it, who has more than its share of it is cut off."""
UNREAD_SHARE_BYTES: Final = 4 * MIB

# --- messages

KEY_BYTES_MAX: Final = 2 * KIB
"""A public key of RSA with 8,192 bits has 1,062."""
IDENTIFY_BYTES_MAX: Final = 8 * KIB
IDENTIFY_MESSAGES_MAX: Final = 10
ADDRESSES_MAX: Final = 32
"""Of one peer."""
PROTOCOLS_MAX: Final = 256
FIELDS_MAX: Final = 20_000
"""In one message, 3,000 wants for example, which take 30 ms. 4 MiB could hold two million."""
CACHED_MAX: Final = 1024
"""Addresses and peer ids that were worked out before. Each takes some 400 bytes."""

# --- Bitswap

MESSAGE_BYTES_MAX: Final = 4 * MIB
CID_BYTES_MAX: Final = 168
"""As Kubo has it."""
WANTS_PER_PEER_MAX: Final = 1024
LOOKUPS_PER_SECOND: Final = 5000.0
LOOKUPS_BURST: Final = 20_000.0
"""A busy Kubo tells us everything it looks for."""
QUESTION_BYTES: Final = 45
"""Of one want."""
NEWS_SECONDS: Final = 2.0
"""Between two looks for what peers have asked for in vain."""
BLOCKS_PER_TURN: Final = 4
"""Read for one peer at one time, and sent before the next are read."""
PEERS_READING_MANY: Final = 8
"""If more peers read at the same time, each gets one block in its turn."""
MEMBER_DELAY_SECONDS: Final = 0.2
"""Before this node says that it has a block which only other members have: they are to be quicker."""
MEMBER_READS_MAX: Final = 4
"""Blocks fetched from other members at one time for one peer."""
MEMBER_SECONDS_MAX: Final = 10.0
"""For one of them; then the peer is told that it is not here, and may ask somebody else."""
RETRY_SECONDS: Final = 2.0
"""After a block could not be fetched from any member."""
ANSWER_BYTES: Final = 256 * KIB
"""Blocks in one message; a larger block has one of its own."""

# --- fetching

QUICK_BYTES: Final = 64 * KIB
"""Larger messages are read, and larger blocks hashed, in a thread."""
BLOCKS_AT_ONCE: Final = 32
"""Asked for at one time: 64 MiB at most."""
LOOKING_SECONDS_MAX: Final = 30.0
"""For the first peer that has a block; then there is none."""
RECONNECT_SECONDS: Final = 5.0
"""Before a peer that was named or found for a fetch is dialled again. Kubo lets one address in no more often."""
SILENT_SECONDS_MAX: Final = 10.0
"""Then another peer is asked as well."""
LATE_SECONDS_MAX: Final = 30.0
"""For one block, even if the peer sends others: 64 MiB over a bad Wi-Fi."""
QUESTIONS_MAX: Final = 16
"""Blocks of a DAG about which all peers are asked, to find everybody who has it."""

# --- neighbours

ADDRESS_SECONDS: Final = 10.0
"""Between two looks at the addresses of this machine, and at whether mDNS can be used now."""
KNOWN_PEERS_MAX: Final = 256
LOOKUPS_MAX: Final = 16
LOOKUP_SECONDS: Final = 3.0
ASK_SECONDS: Final = 10.0
"""Between two questions of 40 bytes for everybody, as js-libp2p has it."""
DIALS_MAX: Final = 4
REDIAL_SECONDS: Final = 10.0
"""Kubo lets one address in every 5 s."""
REDIAL_SECONDS_MAX: Final = 25.0
"""A machine that is switched on again is found within this time."""
RENAME_SECONDS_MIN: Final = 60.0
FAILURES_MAX: Final = 100
"""In a row, 40 minutes long: then a peer is forgotten until it is heard of again."""
FAILURES_UNMET_MAX: Final = 3
"""For one that was never met: whoever invents peers makes us knock no more often."""
PIECE_BYTES_MIN: Final = 32 * KIB
"""Smaller pieces of what has come are copied: they would keep a whole message of Noise in memory."""
IDLE_SECONDS_MAX: Final = 60.0
"""Without a reader from outside, connections are closed so long after the last fetch."""

# --- DHT

DHT_MESSAGE_BYTES_MAX: Final = 256 * KIB
"""20 peers with 32 addresses each take 40 KB."""
DHT_KEY_BYTES_MAX: Final = 80
DHT_PEERS_MAX: Final = 40
"""Taken from an answer: twice as many as there should be."""
PROVIDED_MAX: Final = 100_000
"""50 MB. A Kubo that is alone with us tells us everything it has."""
PROVIDERS_PER_KEY_MAX: Final = 20
PROVIDERS_SECONDS_MAX: Final = 48 * 3600.0
DHT_SECONDS_MAX: Final = 10.0
"""For one question to a server of the public DHT."""
DHT_DIALS_PER_PEER: Final = 2
DHT_PROVIDERS_ENOUGH: Final = 10
DHT_SEEDS_MAX: Final = 128
"""Servers that have answered before, where a lookup begins."""
PROVIDE_AGAIN_SECONDS: Final = 22 * 3600.0
"""Servers forget after 48 h, and addresses after 24 h."""
PROVIDE_PAUSE_SECONDS: Final = 1.0
"""Between two roots: 10,000 of them take 2 % of a core."""
PROVIDE_RETRY_SECONDS: Final = 60.0
