"""Two muxes joined by wires that cut and delay: nothing is lost or mixed up, no window is exceeded, and everything ends."""

from __future__ import annotations

import asyncio
import random
import struct
import sys
from collections.abc import Callable

import pytest
from waits import LIMIT_SECONDS

from ralnode_gateway_libp2p.fields import WireError
from ralnode_gateway_libp2p.inbox import EndedError
from ralnode_gateway_libp2p.limits import STREAMS_PER_PEER_MAX, UNREAD_BYTES_MAX, WINDOW_BYTES
from ralnode_gateway_libp2p.yamux import ACK, DATA, FIN, PING, RST, SYN, WINDOW, Mux, Stream, UnreadCounter


class Link:
    """What one side writes."""

    def __init__(self) -> None:
        self.written = bytearray()

    is_full = False

    def write_frame(self, frame: bytes) -> None:
        self.written += frame

    async def ready(self) -> None:
        await asyncio.sleep(0)

    def frames(self) -> list[tuple[int, int, int, int]]:
        """(kind, flags, stream, length) of all that was written; it is taken."""
        found, at = [], 0
        while at < len(self.written):
            _, kind, flags, stream, length = struct.unpack_from(">BBHII", self.written, at)
            found.append((kind, flags, stream, length))
            at += 12 + (length if kind == DATA else 0)
        self.written.clear()
        return found


def frame(kind: int, flags: int, stream: int, length: int, body: bytes = b"") -> bytes:
    return struct.pack(">BBHII", 0, kind, flags, stream, length) + body


def listener(
    accept: Callable[[Stream], None] = lambda _stream: None, unread: UnreadCounter | None = None
) -> tuple[Mux, Link]:
    link = Link()
    return Mux(link, unread or UnreadCounter(), accept, is_dialer=False), link


async def carry(source: Link, target: Mux, dice: random.Random) -> None:
    while True:
        count = dice.choice((1, 11, 13, 1000, 70_000, 400_000))
        piece = bytes(source.written[:count])
        del source.written[:count]
        target.feed(piece)
        await asyncio.sleep(0)


@pytest.mark.parametrize("seed", range(8))
async def test_all_bytes_arrive_in_order_however_the_wire_cuts_them(seed: int) -> None:
    dice = random.Random(seed)
    links = Link(), Link()
    unread, replies = UnreadCounter(), list[asyncio.Task[None]]()

    async def echo(stream: Stream) -> None:
        size = int.from_bytes(await stream.exactly(4), "big")
        data = await stream.exactly(size)
        await stream.send(data[::-1])
        stream.close()

    dialer = Mux(links[0], unread, lambda _stream: None, is_dialer=True)
    answerer = Mux(links[1], unread, lambda s: replies.append(asyncio.create_task(echo(s))), is_dialer=False)
    wires = [asyncio.create_task(carry(links[0], answerer, dice)), asyncio.create_task(carry(links[1], dialer, dice))]

    async def ask(data: bytes) -> None:
        stream = dialer.open()
        if dice.random() < 0.3:
            stream.widen(4 * WINDOW_BYTES)
        await stream.send(len(data).to_bytes(4, "big") + data)
        assert await stream.exactly(len(data)) == data[::-1]
        with pytest.raises(EndedError):
            await stream.exactly(1)
        stream.close()

    async with asyncio.timeout(LIMIT_SECONDS):
        await asyncio.gather(*(ask(dice.randbytes(dice.choice((0, 5, 3000, 900_000)))) for _ in range(12)))
        while answerer.streams or dialer.streams:
            await asyncio.sleep(0)
    assert unread.total_bytes == 0
    for wire in wires:
        wire.cancel()


WRONG = {
    "another protocol": b"GET / HTTP/1.1\r\n",
    "an unknown kind": frame(9, 0, 1, 0),
    "a stream of our parity": frame(DATA, SYN, 2, 0),
    "data for no stream": frame(DATA, 0, 0, 5, b"12345"),
    "the same stream twice": frame(WINDOW, SYN, 3, 0) * 2,
    "a frame of 4 GiB": frame(DATA, SYN, 1, 2**32 - 1),
    "more than its window": frame(DATA, SYN, 1, WINDOW_BYTES + 1, b"x" * (WINDOW_BYTES + 1)),
    "a window of 4 GiB": frame(WINDOW, SYN, 1, 2**32 - 1),
}


@pytest.mark.parametrize("wrong", WRONG)
def test_a_peer_that_does(wrong: str) -> None:
    mux, _ = listener()
    with pytest.raises(WireError):
        mux.feed(WRONG[wrong])


@pytest.mark.slow
def test_of_ten_thousand_streams_most_are_refused() -> None:
    accepted = list[Stream]()
    mux, link = listener(accepted.append)
    for number in range(1, 20_001, 2):
        mux.feed(frame(WINDOW, SYN, number, 0))
    assert len(accepted) == len(mux.streams) == STREAMS_PER_PEER_MAX
    assert link.frames()[0] == (WINDOW, RST, 2 * STREAMS_PER_PEER_MAX + 1, 0)


def test_pings_are_answered_and_what_comes_for_forgotten_streams_is_thrown_away() -> None:
    mux, link = listener()
    mux.feed(
        frame(PING, SYN, 0, 77) + frame(DATA, 0, 7, 3, b"abc") + frame(WINDOW, RST, 9, 0) + frame(PING, SYN, 0, 78)
    )
    assert link.frames() == [(PING, ACK, 0, 77), (PING, ACK, 0, 78)]


async def test_who_reads_learns_of_a_reset_and_who_writes_too() -> None:
    accepted = list[Stream]()
    mux, _ = listener(accepted.append)
    mux.feed(frame(DATA, SYN, 1, 3, b"abc"))
    reading = asyncio.create_task(accepted[0].exactly(4))
    await asyncio.sleep(0)
    mux.feed(frame(WINDOW, RST, 1, 0))
    with pytest.raises(EndedError, match="reset"):
        await reading
    with pytest.raises(EndedError, match="reset"):
        await accepted[0].send(b"more")
    assert not mux.streams


async def test_a_stream_that_ends_can_be_read_to_its_end() -> None:
    accepted = list[Stream]()
    mux, _ = listener(accepted.append)
    mux.feed(frame(DATA, SYN | FIN, 1, 3, b"abc"))
    assert await accepted[0].exactly(3) == b"abc"
    with pytest.raises(EndedError):
        await accepted[0].exactly(1)


def test_who_sends_much_that_it_does_not_complete_is_cut_off_when_room_runs_out() -> None:
    unread = UnreadCounter()
    greedy, _ = listener(unread=unread)
    modest, _ = listener(unread=unread)
    modest.feed(frame(DATA, SYN, 1, 1000, b"x" * 1000))
    unread.total_bytes = UNREAD_BYTES_MAX
    modest.feed(frame(DATA, 0, 1, 1000, b"x" * 1000))
    with pytest.raises(WireError, match="room"):
        for number in range(1, 200, 2):
            greedy.feed(frame(DATA, SYN, number, WINDOW_BYTES, b"x" * WINDOW_BYTES))


def test_a_small_piece_does_not_keep_the_whole_message_that_it_came_in() -> None:
    accepted = list[Stream]()
    mux, _ = listener(accepted.append)
    message = frame(DATA, SYN, 1, 1, b"x") + frame(DATA, 0, 99, 60_000, b"y" * 60_000)
    before = sys.getrefcount(message)
    mux.feed(message)
    assert sys.getrefcount(message) == before
    assert accepted[0]._inbox.size_bytes == 1
