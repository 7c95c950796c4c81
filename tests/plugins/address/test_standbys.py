"""Which machines stand by for the pool's address, and which of them claims a vacant name first."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from ralnode.api import NotFoundError, UnavailableError
from ralnode.internal.pool_drive import Drive
from ralnode_address import peers
from ralnode_address.messages import PAGE, SMB, Candidacy, LeaseReport
from ralnode_address.standbys import find_better, find_holder, find_rank, find_shortcomings

NAS, ATTIC, GARAGE = b"a", b"b", b"c"
USERS = {"anna", "ben", "carl"}
OPEN = Drive(True, users=("anna", "ben"))
READY = Candidacy(drive=OPEN, heard_holders=(NAS.hex(),), ports={"s3": 9070})
HOLDER = replace(READY, held_url="http://home.local:9080/", lease=LeaseReport(is_leased=True))
CLOSED = replace(READY, drive=replace(OPEN, closed_because="Samba is not running"))
FULL = replace(READY, unfitness="its disk is full")
WALLED = replace(READY, closed_ports={PAGE: 9080, SMB: 445})


def with_users(candidacy, *users):
    return replace(candidacy, drive=replace(OPEN, users=users))


def shortcomings(candidacies, node, has_smb=True):
    return find_shortcomings(candidacies, node, USERS, has_smb=has_smb)


@pytest.mark.parametrize(
    ("candidacy", "words"),
    [
        (CLOSED, "Samba is not running"),
        (replace(READY, drive=replace(OPEN, conflict="its share differs")), "its share differs"),
        (
            replace(READY, drive=replace(OPEN, users=("anna", "carl"))),
            "lacks the SMB password of ben;",
        ),
        (FULL, "its disk is full"),
        (replace(READY, closed_ports={SMB: 445}), "TCP port 445"),
        (replace(READY, closed_ports={"s3": 9070}), "TCP port 9070"),
        (replace(READY, lease_obstacle="its unit is not running"), "its unit is not running"),
        (replace(READY, heard_holders=(GARAGE.hex(),)), "does not hear the holder"),
        (replace(READY, ports={"s3": 9000}), "does not listen at port 9070"),
    ],
)
def test_a_machine_that_would_serve_less_is_no_standby_and_is_told_why(candidacy, words):
    candidacies = {NAS: HOLDER, ATTIC: candidacy, GARAGE: READY}
    assert not shortcomings(candidacies, GARAGE)
    (shortcoming,) = shortcomings(candidacies, ATTIC)
    assert words in shortcoming


def test_shares_do_not_count_in_a_pool_without_smb():
    assert not shortcomings({NAS: HOLDER, ATTIC: CLOSED}, ATTIC, has_smb=False)


def test_a_standby_needs_neither_a_removed_user_nor_a_gateway_that_is_closed_at_the_holder_too():
    holder = replace(with_users(HOLDER, "anna", "ben", "removed"), closed_ports={"s3": 9070})
    candidacies = {NAS: holder, ATTIC: replace(READY, closed_ports={"s3": 9070})}
    assert not shortcomings(candidacies, ATTIC)
    assert "TCP port 9070" in shortcomings(candidacies, NAS)[0]


@pytest.mark.parametrize(
    ("holder", "standby", "advantage"),
    [
        (READY, READY, None),
        (READY, with_users(READY, "anna", "ben", "carl"), "the user carl"),
        (READY, with_users(READY, "anna", "ben", "removed"), None),
        (READY, with_users(READY, "anna", "carl"), None),
        (READY, with_users(FULL, "anna", "ben", "carl"), None),
        (CLOSED, with_users(READY, "anna"), "the SMB shares"),
        (CLOSED, FULL, None),
        (CLOSED, replace(READY, lease_obstacle="its unit is not running"), None),
        (CLOSED, replace(READY, heard_holders=()), None),
        (CLOSED, replace(READY, obstacle="it is in doubt"), None),
        (with_users(FULL, "anna", "ben", "carl"), READY, "the latest changes"),
        (FULL, FULL, None),
        (FULL, WALLED, None),
        (FULL, CLOSED, None),
        (WALLED, replace(CLOSED, unfitness="its disk is full"), "the files"),
        (replace(READY, has_failed_disk=True), CLOSED, "the files"),
        (replace(READY, closed_ports={"s3": 9070}), READY, "s3"),
        (replace(READY, closed_ports={"s3": 9070}), replace(READY, ports={}), None),
        (replace(READY, ports={}), READY, None),
        (replace(READY, closed_ports={PAGE: 9080}), READY, "the page"),
        (replace(READY, closed_ports={PAGE: 9080}), with_users(READY, "anna"), None),
        (FULL, with_users(READY), None),
    ],
)
def test_a_holder_yields_only_to_a_machine_that_serves_more_and_lacks_nothing_essential(holder, standby, advantage):
    successor = find_better(NAS, holder, {ATTIC: standby, GARAGE: None}, USERS)
    assert (successor and successor.advantage) == advantage


def test_the_machine_that_serves_most_claims_first_and_equals_go_by_their_ids():
    def ranks(candidacies):
        others = {node: {peer: each for peer, each in candidacies.items() if peer != node} for node in candidacies}
        return [find_rank(node, own, others[node], USERS) for node, own in candidacies.items()]

    assert ranks({NAS: CLOSED, ATTIC: READY, GARAGE: READY}) == [9, 0, 1]
    assert ranks({NAS: HOLDER, ATTIC: replace(READY, obstacle="it is in doubt"), GARAGE: CLOSED})[2] == 0
    assert find_rank(GARAGE, READY, {NAS: None, ATTIC: None}, USERS) == 2


def test_of_the_holders_of_two_houses_the_one_with_the_lease_counts():
    assert find_holder({NAS: replace(HOLDER, lease=LeaseReport()), ATTIC: HOLDER, GARAGE: READY}) == ATTIC
    assert (
        find_holder({NAS: replace(HOLDER, lease=LeaseReport(is_leased=True, is_cut_off=True)), ATTIC: HOLDER}) == ATTIC
    )
    assert find_holder({GARAGE: READY}) is None


async def test_a_peer_without_the_plugin_is_not_said_to_need_an_upgrade():
    async def command(*_):
        raise NotFoundError("there is no command")

    engine = SimpleNamespace(live=lambda: [ATTIC], peer=lambda node: node)
    node = SimpleNamespace(engine=engine, transport=SimpleNamespace(command=command))
    with pytest.raises(UnavailableError, match="it runs without the plugin address"):
        await peers.send(node, ATTIC, "address.candidacy", {}, 3.0)
