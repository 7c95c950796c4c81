"""A responder closes its sockets even if the node stops while the name is being withdrawn."""

import asyncio
import secrets

import pytest

from ralnode.testing.fake_identity import FakeIdentity
from ralnode_address.responder import Responder


@pytest.mark.slow
async def test_a_cancellation_during_the_goodbye_leaves_no_socket_open():
    responder = Responder(f"pool-{secrets.token_hex(4)}.local", 9080, ["127.0.0.1"], FakeIdentity("attic"), list)
    transports = []

    async def hold_and_withdraw():
        async with responder.open():
            await responder.claim()
            transports.extend(
                reader.transport for each in responder._services for reader in each.zeroconf.engine.readers
            )
            asyncio.get_running_loop().call_soon(task.cancel)

    task = asyncio.create_task(hold_and_withdraw())
    await asyncio.wait([task])
    assert task.cancelled()
    assert transports and all(each.is_closing() for each in transports)
