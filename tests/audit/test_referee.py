"""The household's referee and its check of resources, on a pool made by hand: they must complain of each kind of fault."""

import gc
import os
import socket
from contextlib import ExitStack, suppress
from types import SimpleNamespace

import pytest
from chaos.household import memory_log
from chaos.household.doors import Reason, Refusal
from chaos.household.referee import Referee, Request
from chaos.household.resources import Resources, Use, growth

MB = 1_000_000


class Scene:
    """Machines of 80, 64 and 32 MB and a laptop. They have a film, and 1 MB in a folder with a quota of 2 MB."""

    def __init__(self, film_bytes=MB, off=()):
        rows = [("films/film", b"film", film_bytes), ("home/letter", b"letter", MB), ("home/erased", b"", MB)]
        self.nodes = [
            SimpleNamespace(
                name=name,
                capacity_bytes=size * MB,
                is_laptop=name == "laptop",
                is_running=name not in off,
                disk=SimpleNamespace(sizes=lambda: rows),
            )
            for name, size in {"attic": 80, "nas": 64, "pi": 32, "laptop": 20}.items()
        ]
        self.auditor = SimpleNamespace(statuses={node.name: {"health": "healthy"} for node in self.nodes})
        self.seconds, self.complaints = 0, []
        self.referee = Referee(self, lambda: self.seconds)
        self.referee.quotas["home"], self.referee.copies["vault"], self.referee.synced = 2 * MB, 3, {"vault"}
        self.watch(1)

    def note(self, _line):
        pass

    def watch(self, seconds):
        for _ in range(seconds):
            self.seconds += 1
            self.complaints += self.referee.check()

    def ask(self, reason=None, text="", seconds=0, node="pi", verb="write", path="home/new", **request):
        """Have a request answered after some seconds, and return the complaints as one text."""

        def answer():
            self.watch(seconds)
            if reason:
                raise Refusal(reason, text)

        (asked,) = (each for each in self.nodes if each.name == node)
        with suppress(Refusal):
            self.referee.ask(Request("teen", "page", asked, verb, path, **request), answer)
        self.watch(3)
        assert self.referee.is_idle
        return " ".join(self.complaints)


FULL, HALF = {"film_bytes": 70 * MB}, {"film_bytes": 30 * MB}
TRUE_ANSWERS = {
    "rights": ({}, {"reason": Reason.RIGHTS, "is_allowed": False}),
    "quota": ({}, {"reason": Reason.QUOTA, "size_bytes": MB}),
    "full pool": (FULL, {"reason": Reason.ROOM}),
    "room on a machine that is off": (
        HALF | {"off": ["nas"]},
        {"reason": Reason.ROOM, "text": "Switch nas on", "is_told_all": True},
    ),
    "sync": ({"off": ["nas"]}, {"reason": Reason.MACHINE_OFF, "path": "vault/new"}),
    "both copies are off": ({"off": ["nas", "attic"]}, {"reason": Reason.MACHINE_OFF, "verb": "read"}),
    "its own node is off": ({"off": ["pi"]}, {"reason": Reason.NO_ANSWER}),
    "a minute": ({}, {"seconds": 60}),
}
FALSE_ANSWERS = {
    "let in without the right": ({}, {"is_allowed": False}),
    "it has the right": ({}, {"reason": Reason.RIGHTS}),
    "the true reason is the missing right": (FULL, {"reason": Reason.ROOM, "is_allowed": False}),
    "home would have had 1,": ({}, {"reason": Reason.QUOTA, "size_bytes": MB // 2}),
    "it is under no quota": (FULL, {"reason": Reason.QUOTA, "path": "homework/new"}),
    "the running machines have room": (HALF, {"reason": Reason.ROOM}),
    "this machine alone has room": (HALF | {"off": ["nas", "pi"]}, {"reason": Reason.ROOM, "node": "attic"}),
    "the remedy is to switch on nas or pi": (
        HALF | {"off": ["nas", "pi"]},
        {"reason": Reason.ROOM, "text": "Add a disk for 2 copies", "node": "laptop", "is_told_all": True},
    ),
    "it needs none of the machines": ({"off": ["nas"]}, {"reason": Reason.MACHINE_OFF, "verb": "read"}),
    "its node was running": ({"off": ["nas"]}, {"reason": Reason.NO_ANSWER}),
    "nothing stood in its way": ({}, {"reason": Reason.OTHER}),
    "(the manual states 60 s)": ({}, {"seconds": 90}),
    "(the manual states 1 s)": ({}, {"seconds": 60, "verb": "delete"}),
}


@pytest.mark.parametrize("case", TRUE_ANSWERS)
def test_a_true_answer_in_time_brings_no_complaint(case):
    pool, answer = TRUE_ANSWERS[case]
    assert Scene(**pool).ask(**answer) == ""


@pytest.mark.parametrize("words", FALSE_ANSWERS)
def test_a_false_or_late_answer_brings_a_complaint(words):
    pool, answer = FALSE_ANSWERS[words]
    assert words in Scene(**pool).ask(**answer)


def rounds(count, memory_mib=0, descriptors=0):
    """Return the measurements of a process that warms up, and then gains this much in each round."""
    return [[Use(80, 50)], *([Use(120 + memory_mib * each, 60 + descriptors * each)] * 3 for each in range(count))]


def test_a_process_may_warm_up_but_not_keep_growing():
    assert not list(growth(rounds(9)))
    assert "memory_mib went from" in next(growth(rounds(9, memory_mib=3)))
    assert "descriptors went from" in next(growth(rounds(9, descriptors=1)))


def test_a_single_round_shows_a_fast_leak():
    assert "descriptors went from 50 to 200" in next(growth([[Use(80, 50), Use(100, 200)]]))
    assert "peer_connections went from 9 to 60" in next(growth([[Use(80, 50, 9), Use(80, 50, 60)]]))


def test_only_growth_in_the_second_hour_of_a_process_that_keeps_running_brings_a_complaint(tmp_path):
    path = tmp_path / memory_log.FILE
    with path.open("w") as file:
        for minute in range(1, 122):
            file.write(f"{60 * minute}\tlevel\t1\t{100 + min(minute, 50)}\n")
            file.write(f"{60 * minute}\tleaking\t2\t{100 + minute / 5}\n")
            file.write(f"{60 * minute}\trestarted\t{10 + minute // 60}\t{100 + minute / 5}\n")
    assert memory_log.complaints(path) == ["leaking has grown by 12.0 MiB in the second hour"]
    level, _, restarted = memory_log.figures(path)
    assert level.endswith("150.0 MiB in each ten minutes up to minute 121; +0.0 MiB in the second hour")
    assert restarted.startswith("restarted, 2 restarts seen: 100.4 102.4 ")


def test_a_connection_to_a_node_counts_as_a_leak_once_that_node_has_closed_it():
    with socket.create_server(("127.0.0.1", 0)) as server, ExitStack() as stack:
        resources = Resources(peer_ports={server.getsockname()[1]})
        resources.watch("the test", SimpleNamespace(pid=os.getpid()))
        gc.collect()  # so that no earlier test's descriptor is closed between the measurements
        resources.measure(1)
        resources.measure(2)
        clients = [stack.enter_context(socket.create_connection(server.getsockname())) for _ in range(15)]
        resources.measure(3)
        assert resources.complaints() == []
        for client in clients:
            server.accept()[0].close()
            assert client.recv(1) == b""
        resources.measure(4)
        assert "descriptors went from" in resources.complaints()[0]


def test_df_must_count_the_room_of_its_own_machine_only_while_another_stays_off():
    scene = Scene(film_bytes=60 * MB, off=["pi"])
    assert "this machine alone has room" in scene.ask(Reason.ROOM, node="attic", verb="df")
    scene.complaints.clear()
    for node in scene.nodes:
        node.is_running = True
    scene.watch(1)
    assert scene.ask(Reason.ROOM, node="attic", verb="df") == ""
