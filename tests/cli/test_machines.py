"""The status and the page show disks below their machine."""

from __future__ import annotations

import io
from dataclasses import replace
from typing import Any

from page import status as page_status
from rich.console import Console

from ralnode.api import ClusterStatus, Liveness, NodeStatus
from ralnode.cli.render import nodes
from ralnode.cli.render import status as render
from ralnode_ui_web.nodecards import cards, online_summary
from ralnode_ui_web.room import room

GB = 10**9


def disk(name: str, host: str, **changes: Any) -> NodeStatus:
    return page_status.node(
        name,
        host=host,
        is_me=False,
        capacity_bytes=100 * GB,
        used_bytes=10 * GB,
        copy_bytes=10 * GB,
        cache_bytes=0,
        **changes,
    )


def status(*listed: NodeStatus, **changes: Any) -> ClusterStatus:
    return replace(page_status.status(0), nodes=listed, **changes)


NAS = (disk("nas-red", "a"), replace(disk("nas", "a"), is_me=True))
ATTIC = disk("attic", "b")
DEAD = disk("nas-blue", "a", liveness=Liveness.DEAD)


def printed(what: object) -> list[str]:
    console = Console(width=80, file=io.StringIO(), record=True)
    console.print(what)
    return console.export_text().splitlines()


def names(*listed: NodeStatus) -> list[str]:
    return [line.split("  ")[0] for line in printed(nodes.table(listed))[1:]]


def test_disks_follow_their_machine_which_has_their_sum() -> None:
    assert names(NAS[0], ATTIC, NAS[1]) == ["nas", "├ nas *", "└ nas-red", "attic"]
    heading = printed(nodes.table((*NAS, ATTIC)))[1]
    assert "2 disks" in heading and "20.0 GB of 200 GB" in heading


def test_a_machine_tells_that_a_disk_is_offline() -> None:
    assert "2 of 3 disks online" in " ".join(printed(nodes.table((*NAS, DEAD)))[1].split())
    assert online_summary(status(*NAS, DEAD, ATTIC)) == "2 of 2 machines online, 1 disk offline"


def test_nodes_of_releases_that_name_no_host_are_machines_by_themselves() -> None:
    assert names(disk("nas", ""), disk("nas-2", "")) == ["nas", "nas-2"]


def test_unrelated_nodes_on_one_host_get_a_heading_only_beside_other_machines() -> None:
    demo = (disk("one", "a"), disk("two", "a"))
    assert names(*demo) == ["one", "two"]
    assert online_summary(status(*demo)) == "2 of 2 nodes online, on one machine"
    assert names(*demo, ATTIC) == ["one + two", "├ one", "└ two", "attic"]


def test_the_cards_of_a_machine_follow_each_other() -> None:
    shown = [(card.status.name, card.machine and card.machine.name) for card in cards(status(ATTIC, DEAD, *NAS))]
    assert shown == [("nas", "nas"), ("nas-blue", "nas"), ("nas-red", "nas"), ("attic", None)]


def test_room_is_counted_by_machine() -> None:
    shown = room(status(*NAS, ATTIC, storable_bytes=ATTIC.free_bytes))
    assert [share.node for share in shown.shares] == ["nas", "attic"]
    assert shown.reasons[0].startswith("2 machines are online")
    assert "on nas can't be used: no other machine has room" in shown.reasons[2]


def test_two_disks_are_not_the_two_machines_that_new_files_need() -> None:
    alone = status(*NAS, disk("attic", "b", liveness=Liveness.DEAD), storable_bytes=0)
    assert room(alone).reasons == ("Each copy needs its own machine, and only 1 machine is online.",)
    assert "Too few machines are online for 2 copies of new files." in printed(render.overview(alone))


def test_a_pool_on_one_machine_counts_its_disks() -> None:
    assert "Each file takes up twice its size: it is stored on 2 disks." in room(status(*NAS)).reasons
