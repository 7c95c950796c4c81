"""The part of a recording that uses what 0.6.0 added.

The main data folder gets an erased trash, a hard link that became a copy, and an attribute of a mount's top folder. The
steps of data_0_4.py add the note of a snapshot and the list of the mounts' processes when 0.6.0 runs them.

Three states would change the answers of the earlier parts, so each has a further data folder in `OTHER_NODES`:

    newcomer   has a join code, and has never met its pool
    survivor   stopped while its peer kept running, so it may lack that peer's changes
    crowded    is almost full, and has sent that warning

`prepare`, `erase`, `fill` and `record_other_nodes` run once, against the release. The `observe_` functions run against
the release when the folder is recorded, and against today's program in the tests.
"""

import itertools
import json
import os
import shutil
from functools import partial

from mounting.mounts import Mount, describe_tree
from pools.spawned_node import mark_as_founder
from pools.spawned_pool import Pool
from stand_ins.inboxes import Http, Inbox
from waits import wait_for

from releases.data_0_5 import expire_a_file

COPIES = {"rotated": 2}
FILES = {"rotated/daily.0": b"one file with two names", "rotated/daily.1": b"one file with two names"}
OTHER_NODES = "other nodes"
"""The folder in the archive that has the further data folders."""
_FAULTS = {"newcomer": "not joined", "survivor": "changes may be missing", "crowded": "almost full"}
"""The kind of finding or problem that each further node must report."""
_CROWDED_FILE_BYTES = 500_000


def prepare(node):
    """Let a node count as its pool's founder. With the secret from data_0_4.py, it would search for its pool."""
    mark_as_founder(node.data)


def erase(node):
    """Erase an expired version. This empties the whole trash, so it must come before all other steps."""
    expire_a_file(node, "erased", b"a version that was erased")
    node.run("rm", "--trash", "--yes")
    node.run("rm", "erased", "--now", "--yes")


def fill(node):
    """Use the mount's features of 0.6.0 on a running node."""
    node.add("rotated", {"daily.0": FILES["rotated/daily.0"]})
    node.run("set", "rotated", "--keep", "3650d")
    with Mount(node, "--folder", "rotated", "--hard-links", "copy") as mount:
        os.link(mount / "daily.0", mount / "daily.1")
        os.setxattr(mount.path, "user.volume-id", b"42")
        assert mount.stop() == 0, mount.read_log()


def record_other_nodes(folder, program):
    """Write the further data folders below `folder`. Return what the observers need."""
    with Pool() as pool:
        survivor = pool.machine("survivor").start(program)
        peer = pool.machine("shed").start(program)
        survivor.add("shared", b"on both machines")
        pool.settle(1)
        survivor.stop()
        peer.add("missed", b"only in the shed")
        peer.stop()

        newcomer = pool.machine("newcomer").start(program)
        newcomer.stop()

        crowded = pool.machine("crowded", joins=False)
        target_id = _fill_until_warned(crowded, program)
        for machine in (survivor, newcomer, crowded):
            shutil.copytree(machine.data, folder / OTHER_NODES / machine.name)
        return {"join_code": pool.code, "warned_target": target_id}


def _fill_until_warned(machine, program):
    """Fill a small node until it has sent its warning, and stop it. Return the id of the notified target."""

    def has_noted_warning():  # no command shows this setting
        return any(b"almost-full" in file.read_bytes() for file in machine.data.glob("names.db*"))

    machine.config.write_text(machine.config.read_text() + "[service.notify]\ndelay_seconds = 1\n")
    machine.start(program)
    machine.run("set", "films", "--create", "--copies", "1")
    machine.run("capacity", "30MB")
    with Inbox(Http) as inbox:
        target = machine.json("notify", "add", f"http://{inbox.where}/hook")
        for number in itertools.count(1):
            machine.add(f"film {number}", bytes([number]) * _CROWDED_FILE_BYTES, "--to", "films", "--wait")
            if _FAULTS["crowded"] in _finding_kinds(machine.status()):
                break
        wait_for(has_noted_warning, explain=machine.read_log)
        machine.stop()
    return target["id"]


def _finding_kinds(status):
    return [finding["kind"] for finding in status["findings"]]


def other_node(pool, folder, secrets, name):
    """Return a machine of an empty `pool` with a copy of one of the further data folders below `folder`."""
    pool.code = secrets["join_code"]
    machine = pool.machine(name, joins=name != "crowded")
    machine.silence_notifications()
    shutil.copytree(folder / OTHER_NODES / name, machine.data)
    return machine


def observe_other_node(name, machine, secrets):
    """Start a further data folder with the machine's program. Return the health once the status names its fault."""
    with Pool() as pool:
        other = other_node(pool, machine.folder, secrets, name).start(machine.program)

        def health_with_fault():
            status = other.ask("status")
            problems = [problem["kind"] for node in status["nodes"] for problem in node["problems"]]
            has_fault = _FAULTS[name] in (*problems, *_finding_kinds(status))
            return has_fault and status["health"] != "checking" and status["health"]

        return wait_for(health_with_fault, what=_FAULTS[name], explain=other.read_log)


def observe_links(machine, _secrets):
    """Return what a mount shows of both names of the link, and the attribute of its top folder."""
    with Mount(machine, "--folder", "rotated", "--read-only", "--uid", "0", "--gid", "0") as mount:
        found = {"files": describe_tree(mount.path), "top": os.getxattr(mount.path, "user.volume-id")}
    return json.loads(json.dumps(found, default=bytes.hex))


def observe_snapshot_notes(machine, _secrets):
    """Return the times of the snapshots that the pool knows to be its own."""
    return machine.ask("offsite.snapshots")["noted_ms"]


OBSERVERS = {
    "hard link and top folder": observe_links,
    "snapshot notes": observe_snapshot_notes,
    **{name: partial(observe_other_node, name) for name in _FAULTS},
}
"""The observations of a recording, by name. None changes what another one sees."""
