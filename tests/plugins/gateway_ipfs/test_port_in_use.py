"""The supervised gateway leaves its default port to another program, unless the owner has asked for that port."""

import asyncio
import logging
import re
import socket
from contextlib import asynccontextmanager

import pytest
from command_line.cli_process import new_node, program  # noqa: F401
from waits import free_port, in_background, until

from ralnode.core.config.parsing import parse
from ralnode.core.supervision.supervisor import ServiceState, SupervisedService
from ralnode_gateway_ipfs.options import IpfsOptions

pytestmark = pytest.mark.slow  # only root gives each test process its own port 8080


@pytest.fixture
def other_program():
    try:
        listener = socket.create_server(("127.0.0.1", 8080))
    except OSError:
        pytest.skip("port 8080 is in use on this machine")
    with listener:
        yield listener


@asynccontextmanager
async def failing(gateway):
    """Supervise a gateway without restart delays, and yield its state after its first failure."""
    state = ServiceState("gateway ipfs")
    supervisor = SupervisedService(gateway, gateway.start, state, logging.getLogger("test"), delays_seconds=(0,))
    await gateway.start()
    try:
        async with in_background(supervisor.run()):
            await until(lambda: state.restart_count)
            yield state
    finally:
        await gateway.stop()


async def test_the_default_port_is_left_alone_until_the_lan_may_read(again, node, other_program, caplog):
    gateway = again(IpfsOptions())
    async with failing(gateway) as state:
        other_program.close()
        for _ in range(100):  # a retry takes only a few turns of the loop
            await asyncio.sleep(0)
        assert (gateway.listening().port, state.is_running, state.restart_count) == (0, False, 1)
        assert state.reason in caplog.text and "again and again" not in caplog.text
        node.shares_with = "lan"
        await until(lambda: gateway.listening().port == 8080 and state.is_running)


@pytest.mark.parametrize(("table", "readers"), [({"port": 8080}, "members"), ({}, "lan")])
async def test_a_configured_or_shared_port_is_retried(again, node, other_program, table, readers):
    node.shares_with = readers
    gateway = again(parse(IpfsOptions, table, "[gateway.ipfs]"))
    async with failing(gateway):
        other_program.close()
        await until(lambda: gateway.listening().port == 8080)


async def test_the_retries_end_when_the_lan_may_no_longer_read(again, node, other_program):
    node.shares_with = "lan"
    async with failing(again(IpfsOptions())) as state:
        node.shares_with = "members"
        await until(lambda: "leaves it alone" in state.reason)


@pytest.mark.needs_plugin("doctor")
def test_each_printed_remedy_works(new_node, other_program):  # noqa: F811
    attic = new_node("--capacity", "100MB")
    for output in (attic.cli.ok("status").out, attic.cli("doctor").out, attic.read_log()):
        told = " ".join(output.split())
        assert "leaves it alone" in told and "[gateway.ipfs] port" in told and "Stop the program" not in told

    def restart_with(settings):
        attic.end()
        attic.configure(settings)
        return attic.start().cli.ok("status").out

    gateways = re.search(r"such as (\[.*?\])", told)[1]
    assert "is down" not in restart_with(f"[use]\ngateway = {gateways}")
    assert "is down" not in restart_with(f"[gateway.ipfs]\nport = {free_port()}")
    assert "is down" in restart_with("")
    other_program.close()
    assert "http://127.0.0.1:8080/ipfs/CID" in attic.cli.ok("share", "lan").out
    attic.end()  # the other tests need its port
