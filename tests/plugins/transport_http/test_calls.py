"""Calls between two real transports, over a channel and in requests of their own."""

import asyncio
import logging

import pytest
from waits import until

from ralnode.api import Peer, PeerError, RefusedError, UnavailableError
from ralnode.identity.identity import open_identity
from ralnode.testing import transport_under_test
from ralnode.testing.memory_peer import MemoryPeer
from ralnode.testing.transport_under_test import TransportUnderTest
from ralnode_transport_http import bounds, frames, wire
from ralnode_transport_http.options import HttpOptions
from ralnode_transport_http.transport import HttpTransport

ECHO, HOLD, REFUSE, CRASH = range(4)
LONG = 60


class Answering(MemoryPeer):
    def __init__(self):
        super().__init__()
        self.held = []
        self.callers = []

    def answer_call(self, peer, method, body):
        self.callers.append(peer)
        answer = asyncio.get_running_loop().create_future()
        if method == REFUSE:
            raise RefusedError("not \x1b[2Jtoday")
        if method == CRASH:
            answer.set_exception(KeyError("a bug"))
        elif method == HOLD:
            self.held.append(answer)
        else:
            answer.set_result(body[-1000:])
        return answer


def connections_of(node):
    return set(node.transport._listener._server.connections)


async def upgraded(us, them):
    reader, writer = await asyncio.open_connection(*them.address, ssl=us.identity.client_tls())
    writer.write(wire.CHANNEL_REQUEST)
    assert await reader.readexactly(len(wire.CHANNEL_CONSENT)) == wire.CHANNEL_CONSENT
    return reader, writer


class TestCalls(TransportUnderTest):
    def build(self, context):
        return HttpTransport(context, HttpOptions())

    def identity(self, folder, secret):
        folder.mkdir(exist_ok=True)
        return open_identity(folder, secret)

    @pytest.fixture(autouse=True)
    def answering(self, monkeypatch):
        monkeypatch.setattr(transport_under_test, "MemoryPeer", Answering)

    async def test_many_calls_share_one_connection_and_overtake_a_slow_one(self, us, them):
        slow = us.transport.call(them.peer, HOLD, b"", LONG)
        bodies = [bytes([number]) * number for number in range(100)]
        assert await asyncio.gather(*(us.transport.call(them.peer, ECHO, body, LONG) for body in bodies)) == bodies
        them.service.held[0].set_result(b"at last")
        assert await slow == b"at last"
        assert len(connections_of(them)) == 1
        assert set(them.service.callers) == {us.identity.id}
        assert us.transport.traffic()[them.identity.id][1] == sum(range(100))

    @pytest.mark.parametrize("size_bytes", [bounds.FRAME_BYTES_MAX, bounds.FRAME_BYTES_MAX + 1, 3 << 20])
    async def test_a_long_call_arrives_whole(self, us, them, size_bytes):
        body = b"end".rjust(size_bytes)
        assert await us.transport.call(them.peer, ECHO, body, LONG) == body[-1000:]

    @pytest.mark.parametrize("size_bytes", [0, 1 << 20])
    async def test_a_call_ends_at_its_deadline_and_keeps_running_on_the_peer(self, us, them, size_bytes):
        await us.transport.call(them.peer, ECHO, bytes(size_bytes), LONG)
        with pytest.raises(TimeoutError):
            await us.transport.call(them.peer, HOLD, bytes(size_bytes), 0.2)
        await until(lambda: them.service.held)
        them.service.held[0].set_result(b"too late")
        assert await us.transport.call(them.peer, ECHO, b"next", LONG) == b"next"

    async def test_a_refusal_or_a_bug_fails_only_its_own_call(self, us, them, caplog):
        with pytest.raises(UnavailableError, match=r"not  \[2Jtoday"):
            await us.transport.call(them.peer, REFUSE, b"", LONG)
        with caplog.at_level(logging.ERROR), pytest.raises(UnavailableError, match="a bug"):
            await us.transport.call(them.peer, CRASH, b"", LONG)
        assert await us.transport.call(them.peer, ECHO, b"next", LONG) == b"next"

    async def test_calls_beyond_the_limit_fail_at_once(self, us, them):
        held = [us.transport.call(them.peer, HOLD, b"", LONG) for _ in range(bounds.CALLS_PER_PEER_MAX)]
        with pytest.raises(UnavailableError, match="too many calls"):
            await us.transport.call(them.peer, ECHO, b"", LONG)
        await until(lambda: len(them.service.held) == len(held))
        reader, writer = await upgraded(us, them)
        writer.write(frames.encode_head(7, ECHO, 0))
        refusal = frames.Frame(7, frames.FAILURE, b"too many calls at once")
        assert frames.FrameParser().feed(await reader.read(100)) == [refusal]
        writer.close()
        await us.transport.stop()
        assert all(isinstance(call.exception(), UnavailableError) for call in held)

    async def test_a_call_is_repeated_once_if_its_connection_had_died(self, us, them):
        await us.transport.call(them.peer, ECHO, b"", LONG)
        for connection in connections_of(them):
            connection.abort()
        assert await us.transport.call(them.peer, ECHO, b"again", LONG) == b"again"

    async def test_a_silent_connection_is_replaced(self, us, them, monkeypatch):
        monkeypatch.setattr(bounds, "CHANNEL_SILENCE_SECONDS", 0)
        await us.transport.call(them.peer, ECHO, b"", LONG)
        first = connections_of(them)
        with pytest.raises(TimeoutError):
            await us.transport.call(them.peer, HOLD, b"", 0.01)
        await us.transport.call(them.peer, ECHO, b"", LONG)
        assert connections_of(them) - first

    async def test_a_channel_is_dialled_again_only_when_the_best_address_changes(self, us, them, free_address):
        await us.transport.call(them.peer, ECHO, b"", LONG)
        first, moved = connections_of(them), Peer(them.identity.id, (free_address, them.address))
        await us.transport.call(moved, ECHO, b"", LONG)
        assert (second := connections_of(them) - first)
        await us.transport.call(moved, ECHO, b"", LONG)
        await us.transport.call(them.peer, ECHO, b"", LONG)
        assert connections_of(them) - first == second
        await us.transport.call(moved, ECHO, b"", LONG)
        assert connections_of(them) - first - second

    async def test_only_the_intended_node_gets_a_call(self, us, them, third, stranger, free_address):
        wrong = (free_address, stranger.address, third.address)
        with pytest.raises(UnavailableError, match="another node of the pool answers there"):
            await us.transport.call(Peer(them.identity.id, wrong), ECHO, b"", LONG)
        assert await us.transport.call(Peer(them.identity.id, (*wrong, them.address)), ECHO, b"x", LONG) == b"x"
        assert not third.service.callers and not stranger.service.callers

    async def test_a_node_without_calls_refuses_the_channel(self, us, make_node, monkeypatch):
        monkeypatch.setattr(transport_under_test, "MemoryPeer", MemoryPeer)
        older = await make_node("older")
        with pytest.raises(UnavailableError, match="offers no channel"):
            await us.transport.call(older.peer, ECHO, b"", LONG)

    async def test_an_oversized_frame_ends_only_its_connection(self, us, them):
        _, writer = await upgraded(us, them)
        writer.write(frames.encode_head(1, ECHO, bounds.FRAME_BYTES_MAX + 1))
        await until(lambda: not connections_of(them))
        writer.close()
        assert await us.transport.call(them.peer, ECHO, b"next", LONG) == b"next"

    async def test_an_answer_of_an_unknown_kind_fails_the_calls_of_its_connection(self, us, them):
        call = us.transport.call(them.peer, HOLD, b"", LONG)
        await until(lambda: them.service.held)
        connections_of(them).pop()._transport.write(frames.encode_head(1, 9, 0))
        with pytest.raises(PeerError, match="unknown kind"):
            await call


@pytest.mark.parametrize("piece_bytes", [1, 2, 9, 10, 1000])
def test_frames_are_the_same_however_the_stream_is_cut(piece_bytes):
    sent = [frames.Frame(number, number % 3, bytes(number * 7)) for number in range(8)]
    stream = b"".join(frames.encode_head(number, kind, len(body)) + body for number, kind, body in sent)
    parser = frames.FrameParser()
    pieces = (stream[at : at + piece_bytes] for at in range(0, len(stream), piece_bytes))
    assert [frame for piece in pieces for frame in parser.feed(piece)] == sent
