"""Each piece that the sender writes becomes at least one TLS record, which costs the receiver a read."""

import socket
from unittest.mock import Mock

import pytest

from ralnode_transport_http.sender import Sender


@pytest.mark.parametrize(("size_bytes", "count", "written_count"), [(64, 2000, 1), (100_000, 3, 3)])
async def test_many_tiny_pieces_are_joined_and_large_ones_are_not_copied(size_bytes, count, written_count):
    near, far = socket.socketpair()
    with near, far:
        transport = Mock(is_closing=lambda: False, get_extra_info=lambda _name: near)
        pieces = [number.to_bytes(size_bytes) for number in range(count)]
        await Sender(transport, 1.0).send(pieces)
    (written,) = transport.writelines.call_args.args
    assert len(written) == written_count
    assert b"".join(written) == b"".join(pieces)
