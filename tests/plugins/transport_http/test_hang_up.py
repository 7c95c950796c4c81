"""A peer that hangs up ends the sending, although TLS swallows all writes from then on and says nothing."""

from __future__ import annotations

import select
import socket
from unittest.mock import Mock

import pytest

from ralnode_transport_http.sender import Sender


@pytest.mark.skipif(not hasattr(select, "POLLRDHUP"), reason="only Linux tells of a peer that has hung up")
async def test_nothing_is_sent_to_a_peer_that_has_hung_up_and_not_closed_yet() -> None:
    ours, theirs = socket.socketpair()
    with ours, theirs:
        transport = Mock(is_closing=lambda: False, get_extra_info={"socket": ours}.get)
        sender, block = Sender(transport, 30), bytes(1 << 20)
        theirs.send(b"the next request")
        await sender.send([block])
        theirs.shutdown(socket.SHUT_WR)
        with pytest.raises(ConnectionError):
            await sender.send([block])
        assert transport.writelines.call_count == 1
