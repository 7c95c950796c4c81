from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
from waits import LIMIT_SECONDS, until

from ralnode.api import Context, Identity, Transport, UnavailableError
from ralnode.identity.identity import open_identity
from ralnode.testing.transport_contract import TransportContract
from ralnode.testing.transport_under_test import Node
from ralnode_transport_http import HttpOptions, HttpTransport

pytestmark = pytest.mark.slow


@pytest.mark.slow_cases(
    "test_a_slow_consumer_holds_the_sender_back", "test_a_stop_in_the_middle_of_a_transfer_is_an_error_after_what_came"
)
class TestHttpTransport(TransportContract):
    def build(self, context: Context) -> Transport:
        return HttpTransport(context, HttpOptions(connect_timeout_seconds=LIMIT_SECONDS))

    def identity(self, folder: Path, secret: bytes) -> Identity:
        return open_identity(folder, secret)

    async def test_a_stop_succeeds_while_a_connection_is_already_closing(self, us: Node, them: Node) -> None:
        """A response that fails closes its connection, which stays listed until the peer has confirmed that."""
        await us.transport.sync(them.peer, b"")
        (connection,) = them.transport._listener._server.connections
        await until(lambda: connection.task is None)
        connection.close()
        await them.transport.stop()
        with pytest.raises(UnavailableError):
            await us.transport.sync(them.peer, b"")

    async def test_a_stop_that_runs_out_of_time_still_closes_the_port(self, us, them):
        stopping = asyncio.create_task(them.transport.stop())
        await asyncio.sleep(0)
        assert stopping.cancel()
        await asyncio.wait([stopping])
        with pytest.raises(UnavailableError):
            await us.transport.sync(them.peer, b"")
