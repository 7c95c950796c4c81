"""A neighbour tries a machine's ports as a client would. tests/net/test_address.py has a real network."""

import asyncio
from contextlib import closing
from ipaddress import ip_network
from unittest.mock import AsyncMock, Mock

import pytest
from waits import free_port

from ralnode.api import RefusedError, UnavailableError
from ralnode_address import rivals, trials
from ralnode_address.messages import Candidacy, TrialParams
from ralnode_address.networks import Networks

NEIGHBOUR = Networks(ip_network("127.0.0.0/24"), {"lo": ("127.0.0.2",)})
PAGE, SMB = PORTS = (9080, 445)


@pytest.mark.parametrize(
    ("reply", "is_closed"),
    [(b"\0\0\0\x40\xfeSMB", False), (b"\x83\0\0\x01\x81", True), (None, True)],
    ids=["samba answers", "samba denies the host", "samba is frozen"],
)
async def test_a_port_must_accept_and_samba_must_also_answer(reply, is_closed, monkeypatch):
    async def serve(reader, writer):
        with closing(writer):
            if await reader.read(4) and reply:
                writer.write(reply)
                writer.write_eof()
            await reader.read()

    if reply is None:
        monkeypatch.setattr(trials, "_TRY_SECONDS", 1.0)
    async with (
        await asyncio.start_server(serve, "127.0.0.1") as page,
        await asyncio.start_server(serve, "127.0.0.1") as samba,
    ):
        ports = (page.sockets[0].getsockname()[1], samba.sockets[0].getsockname()[1], free_port())
        monkeypatch.setattr(trials, "SMB_PORT", ports[1])
        answer = await trials.carry_out(TrialParams("127.0.0.1", ports), NEIGHBOUR)
    assert answer.closed == (ports[1:] if is_closed else ports[2:])


@pytest.mark.parametrize(
    "params",
    [
        TrialParams("127.0.0.2", ()),
        TrialParams("127.0.1.1", ()),
        TrialParams("localhost", ()),
        TrialParams("127.0.0.1", (2**16,)),
        TrialParams("127.0.0.1", (free_port(),) * 9),
    ],
)
async def test_a_machine_tries_only_a_few_ports_of_another_on_its_own_network(params):
    with pytest.raises(RefusedError):
        await trials.carry_out(params, NEIGHBOUR)


@pytest.mark.parametrize(
    ("replies", "closed"),
    [
        ([[SMB], [SMB, PAGE]], {SMB}),
        ([[SMB], []], set()),
        ([[]], set()),
        ([None, [PAGE], None, [PAGE]], {PAGE}),
        ([None] * 4, None),
        ([[SMB], None, None, None], None),
    ],
)
async def test_a_port_is_closed_only_if_two_tries_say_so(replies, closed, monkeypatch):
    async def send(*_):
        if (reply := replies.pop(0)) is None:
            raise UnavailableError("it does not answer")
        return {"closed": reply}

    monkeypatch.setattr(trials, "send", send)
    assert await trials.ask_for_trial(None, [b"attic", b"cellar"], TrialParams("127.0.0.1", PORTS)) == closed
    assert not replies


async def test_a_verdict_outlasts_a_takeover_but_a_machine_that_nobody_can_try_then_counts_as_fit(monkeypatch):
    clock = Mock(return_value=0)
    monkeypatch.setattr(rivals, "seconds_since_boot", clock)
    monkeypatch.setattr(rivals, "ask_for_trial", AsyncMock(side_effect=[{SMB}, None, None]))
    machine = rivals.Rivals(Mock(engine=Mock(live_storing=list)))
    for clock.return_value, closed in ((0, {"SMB": SMB}), (20, {"SMB": SMB}), (40, {})):
        await machine.be_tried(Candidacy(), "127.0.0.1", {"SMB": SMB}, is_urgent=False)
        assert machine.closed_ports == closed
