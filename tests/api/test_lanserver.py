"""`LanServer` reports a gateway whose code cannot be imported as failing, and always frees its port."""

import asyncio
import logging
import socket
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from ralnode.api import LocalError
from ralnode.api.lanserver import LanServer
from ralnode.api.serve import AsgiServer, Limits


async def test_a_failed_import_is_reported_by_wait_and_tried_again():
    failures = [ImportError("its file was replaced")]

    async def app(scope, receive, send):
        pass

    def build():
        if failures:
            raise failures.pop()
        return AsgiServer(app, Limits(1, 0.1))

    options = SimpleNamespace(port=0, tls_port=0, tls_certificate="", tls_key="")
    server = LanServer("s3", options, build, lambda: "127.0.0.1", logging.getLogger())
    await server.start()
    with pytest.raises(LocalError, match="cannot load the code of the s3 gateway: its file was replaced"):
        await server.wait()
    await server.stop()

    await server.start()
    assert server.listening().port
    await server.stop()


async def test_a_port_is_freed_although_the_node_stops_while_the_gateway_is_closing_it():
    options = SimpleNamespace(port=0, tls_port=0, tls_certificate="", tls_key="")
    server = LanServer("s3", options, AsyncMock, lambda: "127.0.0.1", logging.getLogger())
    await server.start()
    port = server.listening().port
    closing = asyncio.create_task(server.stop())
    asyncio.get_running_loop().call_soon(closing.cancel)
    with pytest.raises(asyncio.CancelledError):
        await closing

    await server.stop()
    with socket.socket() as client, pytest.raises(ConnectionRefusedError):
        client.connect(("127.0.0.1", port))
