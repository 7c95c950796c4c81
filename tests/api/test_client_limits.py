"""Each device of an IPv6 household has the limits of an IPv4 device, and a whole /64 has a bounded multiple of them."""

import asyncio
import logging

import pytest
import uvicorn
from uvicorn.server import ServerState

from ralnode.access.attempt_limit import ATTEMPTS_PER_MINUTE, AttemptLimit
from ralnode.api.serve import CONNECTIONS_PER_CLIENT_MAX, BoundedProtocol, client_of, group_of
from ralnode.internal.entrances.reverse_proxy import ProxyHeaders

FAMILIES = ["192.168.1.{}", "::ffff:192.168.1.{}", "2001:db8::{}", "fe80::{}%eth0"]


class Accepted(asyncio.Transport):
    is_aborted = False

    def abort(self):
        self.is_aborted = True

    def get_write_buffer_size(self):
        return 0


def admitted_count(addresses, app=lambda: None):
    """Open a connection from each address to one server, and return how many stay open."""
    config, state = uvicorn.Config(app, ws="none", log_config=None), ServerState()
    for address in addresses:
        transport, connection = Accepted({"peername": (address, 1)}), BoundedProtocol(config, state, {})
        connection.connection_made(transport)
        if transport.is_aborted:
            state.connections.discard(connection)
    return len(state.connections)


@pytest.mark.parametrize("family", FAMILIES)
async def test_each_device_has_its_own_limit_on_connections(family):
    assert admitted_count([family.format(device) for device in range(1, 9)] * 6) == 48
    assert admitted_count([family.format(1)] * 50 + [family.format(2)]) == CONNECTIONS_PER_CLIENT_MAX + 1


@pytest.mark.slow
async def test_a_device_that_changes_its_address_gets_a_bounded_number_of_connections():
    assert admitted_count([*(f"2001:db8::{number}" for number in range(250)), "2001:db8:1::1"]) == 200 + 1


@pytest.mark.parametrize("family", FAMILIES)
def test_one_device_that_guesses_does_not_lock_out_its_household(family):
    limit = AttemptLimit()
    assert sum(limit.take(family.format(1), 0) for _ in range(100)) == ATTEMPTS_PER_MINUTE
    assert all(limit.take(family.format(device), 0) for device in range(2, 10))


@pytest.mark.slow
@pytest.mark.parametrize("has_signed_in", [False, True])
def test_a_device_that_changes_its_address_gets_a_bounded_number_of_attempts(has_signed_in):
    limit = AttemptLimit()
    if has_signed_in:
        limit.note_success("2001:db8::1")
    assert sum(limit.take(f"2001:db8::{number:x}", 0) for number in range(5000)) == 25
    assert limit.take("2001:db8:1::1", 0)


def test_two_spellings_of_an_address_are_one_client():
    assert client_of("2001:DB8:0::1%eth0") == client_of("2001:db8::1")
    assert (client_of("::ffff:10.0.0.1"), client_of("::1"), group_of("2001:db8::1")) == (
        "10.0.0.1",
        "",
        "2001:db8::/64",
    )


def test_right_passwords_from_one_address_do_not_lock_it_out_but_are_bounded():
    limit, count = AttemptLimit(), 0
    while count < 100 and limit.take("10.0.0.1", 0):
        limit.note_success("10.0.0.1")
        count += 1
    assert count == 35


def test_right_passwords_earn_no_further_guesses():
    limit, guesses = AttemptLimit(), 0
    while guesses < 100 and limit.take("10.0.0.1", 0):
        limit.note_success("10.0.0.1")
        guesses += limit.take("10.0.0.1", 0)
    assert guesses == ATTEMPTS_PER_MINUTE


async def test_only_a_trusted_proxy_gets_more_connections_than_one_device():
    app = ProxyHeaders(None, ["10.0.0.1"], "ui.web", logging.getLogger())
    assert admitted_count(["::ffff:10.0.0.1"] * 60, app) == 60
    assert admitted_count(["10.0.0.2"] * 60, app) == CONNECTIONS_PER_CLIENT_MAX
