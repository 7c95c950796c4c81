"""The faults, and for how long a status may stay green in spite of each.

A fault is a generator. It breaks something, yields a description, and mends it when it is resumed. After that it
yields for as long as its node has not recovered.
"""

import errno
import shutil
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from pools.spawned_node import CURRENT

from chaos import clocks, damage
from chaos.nodes import DISK_TIMEOUT_SECONDS
from chaos.shim import HANG, Disk

SILENCE_SECONDS = 15
"""Until a silent node is suspected (6 probes of a second among four nodes), or news have spread (10 s if gossip is lost)."""
DISK_SECONDS = 30
"""Until a node has tried its disk (10 s), or given up on a full one (10 s), and the others have heard of it (10 s)."""
UNREACHABLE_SECONDS = 45
"""Until an exchange has been tried (10 s), has failed for 15 s with tries 4 s apart, and that has spread (10 s)."""


@dataclass(frozen=True)
class Fault:
    name: str
    weight: int
    part: str
    """A node has one fault at a time in each part: process, disk, link, date or clock."""
    act: Callable
    """Called with the trial, the node and dice."""
    detection_seconds: int = SILENCE_SECONDS
    is_for_old: bool = False
    """Whether the previous release is expected to withstand it."""
    is_lasting: bool = True
    """False if the node is started again at once."""


def _kill(trial, node, dice):
    nodes = _with_siblings(trial, node, dice)
    for each in nodes:
        each.kill()
    yield " and ".join(each.name for each in nodes)
    yield from _restart(trial, nodes)


def _freeze(trial, node, dice):
    nodes = _with_siblings(trial, node, dice)
    for each in nodes:
        each.freeze(True)
    yield " and ".join(each.name for each in nodes)
    for each in nodes:
        each.freeze(False)


def _fail_disk(state, _trial, node, _dice):
    node.shim.disk = state
    yield node.name
    node.shim.disk = Disk.SOUND


def _fail_calls(error, _trial, node, _dice):
    node.shim.fail(error)
    yield node.name
    node.shim.lift()


def _cut(trial, node, dice):
    """Block one direction between a node and one or all other hosts, for connections, datagrams or both."""
    others = [each for each in trial.nodes if each.host != node.host]
    others = dice.choice((others, [dice.choice(others)]))
    senders, receivers = dice.choice((([node], others), (others, [node])))
    protocols = dice.choice((["tcp"], ["tcp"], ["udp"], ["tcp", "udp"]))
    for sender in senders:
        sender.shim.block([each.peer_ports[protocol] for each in receivers for protocol in protocols])
    yield f"no {' or '.join(protocols)} from {[each.name for each in senders]} to {[each.name for each in receivers]}"
    for sender in senders:
        sender.shim.block([])


def _pass_days(trial, _node, dice):
    count = dice.choice((1, 2, 2, 8, 35))
    for shim in (trial.own_shim, *(node.shim for node in trial.nodes)):
        shim.pass_days(count)
    yield f"{count} on all machines"


def damage_database(name, how, trial, node, dice):
    """Kill the node and damage a database. The one before is kept beside the log, to repeat a failure with."""
    node.kill()
    trial.ledger.forfeit(node.name)
    kept = node.folder / f"before-fault-{trial.fault_count}"
    kept.mkdir()
    for file in node.data.glob(f"{name}*"):
        if file.is_file():
            shutil.copy(file, kept)
    node.is_index_suspect = name == "index.db"
    if name == "names.db":
        node.is_table_suspect = True
        node.changes_before_damage.update(node.disk.version_vector().items())
    yield f"{node.name}, {how(node.data / name, dice)}"
    yield from _restart(trial, [node])
    if node.is_index_suspect:  # a wrong row shows only when its block is read, so this stands for the monthly scrub
        state = ""
        while state != "done":
            state = (node.ask("verify", action="progress" if state == "running" else "start") or {}).get("state")
            yield
        node.is_index_suspect = False


def _upgrade(trial, node, _dice):
    node.kill()
    node.program = CURRENT
    yield node.name
    yield from _restart(trial, [node])


def _with_siblings(trial, node, dice):
    """Return the node, or half of the time all nodes of its host that are up."""
    siblings = [each for each in trial.nodes if each.host == node.host and each is not node and trial.is_spare(each)]
    return [node, *siblings] if dice.random() < 0.5 else [node]


def _restart(trial, nodes):
    for node in nodes:
        node.launch()
    yield
    while not all(trial.auditor.statuses[node.name] or node.shim.is_faulty for node in nodes):
        yield


KILL = Fault("kill", 5, "process", _kill, is_for_old=True)
FAULTS = (
    KILL,
    Fault("freeze", 6, "process", _freeze, is_for_old=True),
    Fault("EIO on writes", 3, "disk", partial(_fail_disk, Disk.WRITES_FAIL), DISK_SECONDS),
    Fault("EIO on reads and writes", 3, "disk", partial(_fail_disk, Disk.ALL_FAILS), DISK_SECONDS),
    Fault("read-only disk", 3, "disk", partial(_fail_disk, Disk.READ_ONLY), DISK_SECONDS),
    Fault("full disk", 3, "disk", partial(_fail_disk, Disk.FULL), DISK_SECONDS),
    Fault("hung disk", 3, "disk", partial(_fail_calls, HANG), DISK_SECONDS + DISK_TIMEOUT_SECONDS),
    *(
        Fault(f"passing {name}", 1, "disk", partial(_fail_calls, getattr(errno, name)), DISK_SECONDS)
        for name in ("EMFILE", "ENOMEM", "EACCES")
    ),
    Fault("one-way partition", 7, "link", _cut, UNREACHABLE_SECONDS, is_for_old=True),
    Fault("wrong clock", 4, "clock", clocks.set_wrong),
    Fault("wrong clock at a start", 3, "process", clocks.start_wrong),
    Fault("days pass", 4, "date", _pass_days, is_for_old=True, is_lasting=False),
    *(
        Fault(f"{name}: {words}", weight, "process", partial(damage_database, name, how), is_lasting=False)
        for name in ("names.db", "index.db")
        for words, how, weight in (
            ("bit flip", damage.flip_bit, 2),
            ("zeroed page", damage.zero_page, 1),
            ("lost WAL", damage.lose_wal, 1),
        )
    ),
)
UPGRADE = Fault("upgrade", 0, "process", _upgrade, is_for_old=True, is_lasting=False)
