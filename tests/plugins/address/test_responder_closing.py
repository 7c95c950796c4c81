"""A responder closes its sockets even if the node stops while the name is being withdrawn."""

import asyncio
import secrets
from ipaddress import ip_network

import pytest

from ralnode.testing.fake_identity import FakeIdentity
from ralnode_address.networks import Networks
from ralnode_address.responder import Responder


@pytest.mark.slow
async def test_a_cancellation_during_the_goodbye_leaves_no_socket_open():
    responder = Responder(f"pool-{secrets.token_hex(4)}.local", 9080, FakeIdentity("attic"), list)
    transports = []

    async def hold_and_withdraw():
        async with responder.open(Networks(ip_network("127.0.0.0/8"), {"lo": ("127.0.0.1",)})):
            await responder.publish(None, ())
            transports.extend(
                reader.transport
                for link in responder._links.values()
                for reader in link.instance.zeroconf.engine.readers
            )
            asyncio.get_running_loop().call_soon(task.cancel)

    task = asyncio.create_task(hold_and_withdraw())
    await asyncio.wait([task])
    assert task.cancelled()
    assert transports and all(each.is_closing() for each in transports)
