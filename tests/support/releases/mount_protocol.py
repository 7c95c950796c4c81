"""A conversation that uses every request of version 1 of the mount's protocol, and the script that records it.

The requests are spelled out as a mount of 0.3.0 sends them, so that they do not follow a change in the plugin. The
recording has the answers of a node of 0.3.0, and is never made again:

    PYTHONPATH=tests/support python -m releases.mount_protocol > tests/compat/mount_protocol/1.jsonl
"""

import hashlib
import json
import socket
import stat
import struct

from pools.spawned_pool import Pool
from waits import LIMIT_SECONDS

from releases.installed import V0_3, release

MIB = 1 << 20
_HEADER = struct.Struct("<III")


class Conversation:
    """A connection to a node's socket for mounts. `lines` has each request with its answer."""

    def __init__(self, machine):
        self.lines = [{"version": machine.client.post("/v1/mount", {}, {})["version"]}]
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(LIMIT_SECONDS)
            connection.connect(f"{machine.socket}.fs")
            self._stream = connection.makefile("rwb")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._stream.close()

    def ask(self, name, data=b"", **fields):
        """Send a request, and return the value of its answer."""
        text, number = json.dumps([name, fields]).encode(), len(self.lines)
        self._stream.write(_HEADER.pack(number, len(text), len(data)) + text + data)
        self._stream.flush()
        answered_number, json_bytes, data_bytes = _HEADER.unpack(self._stream.read(_HEADER.size))
        assert answered_number == number
        code, value = json.loads(self._stream.read(json_bytes))
        line = {"request": [name, fields | ({"transient": []} if "transient" in fields else {})], "errno": code}
        line["answer"] = type(value).__name__ if code else _without_variable_parts(name, value)
        if data_bytes:
            line["data"] = hashlib.sha256(self._stream.read(data_bytes)).hexdigest()
        self.lines.append(line)
        return value


def _without_variable_parts(name, value):
    """Replace the times, amounts of room and names of versions in an answer by the names of their types."""

    def types_of(values):
        return [type(each).__name__ for each in values]

    def entry(values):
        return values and [*values[:3], *types_of(values[3:4]), *values[4:]]

    match name:
        case "Stat":
            return entry(value)
        case "List":
            return [list(map(entry, value[0])), *value[1:]]
        case "Make" | "SetAttributes" | "Rename" | "Commit":
            return [entry(value[0]), sorted(set(types_of(value[1]))), *value[2:]]
        case "Space":
            return types_of(value)
        case "SnapshotTimes":
            return sorted(set(types_of(value)))
    return value


def _attributes(mode, **others):
    return {
        "mode": mode,
        "mtime_ns": 10**18 + 1,
        "uid": None,
        "gid": None,
        "device": 0,
        "target": "",
        "xattrs": {},
    } | others


def converse(machine):
    """Hold the conversation with a node that has no folder `top`, and return its lines."""
    machine.ask("set", path="top", settings={"quota_bytes": 50 * MIB}, create=True)
    with Conversation(machine) as conversation:
        ask = conversation.ask
        ask("Stat", path="", time_ms=0)  # refused before the greeting
        ask("Hello", folder="/top/", is_read_only=False)
        _use_names(ask)
        _use_contents(ask)
    with Conversation(machine) as read_only:
        read_only.ask("Hello", folder="top", is_read_only=True)
        read_only.ask("TouchFolder", path="folder", mtime_ns=1)
    return conversation.lines + read_only.lines


def _use_names(ask):
    unsure = {"transient": [], "root": "", "is_repeated": False}
    for is_repeated in (False, True, False):
        ask("Make", path="folder", attributes=_attributes(stat.S_IFDIR | 0o750), is_repeated=is_repeated)
    ask("Make", path="folder/link", attributes=_attributes(stat.S_IFLNK | 0o777, target="../a"), is_repeated=False)
    ask("Make", path="folder/device", attributes=_attributes(stat.S_IFCHR | 0o600, device=259), is_repeated=False)
    ask("TouchFolder", path="folder", mtime_ns=2 * 10**18)
    ask("Stat", path="folder", time_ms=0)
    ask("Stat", path="nothing", time_ms=0)
    ask("Stat", path="folder", time_ms=1)
    for start in ("", "e"):
        ask("List", path="folder", start=start, time_ms=0)
    for may_replace in (False, True):
        ask("Rename", path="folder/link", new_path="folder/device", may_replace=may_replace, **unsure)
    ask("Remove", path="folder", is_folder=True, is_fresh=False, **unsure)
    for is_repeated in (False, True, False):
        ask("Remove", path="folder/device", is_folder=False, is_fresh=False, **unsure | {"is_repeated": is_repeated})


def _use_contents(ask):
    plain = _attributes(stat.S_IFREG | 0o644)

    def commit(path, size_bytes, data=b"", **fields):
        usual = {"draft": 1, "base": "", "kept_bytes": 0, "leaves": [], "transient": [], "before": None}
        return ask("Commit", data, path=path, attributes=plain, size_bytes=size_bytes, **usual | fields)

    entry, transient = commit("small", 5, b"small")
    changed = _attributes(stat.S_IFREG | 0o4750, uid=7, gid=8, xattrs={"user.colour": "cmVk"})
    for root in (entry[1], ""):
        ask("SetAttributes", path="small", root=root, attributes=changed, transient=transient, before=plain)
    ask("Read", root=entry[1], offset=1, size_bytes=3, draft=0)

    cids = ask("Stage", b"a" * (7 * MIB) + b"b" * MIB, draft=1, path="large", sizes=[MIB] * 8)
    ask("Read", root=cids[7], offset=0, size_bytes=MIB, draft=1)
    leaves = [{"index": index, "cid": cid, "size_bytes": MIB} for index, cid in enumerate(cids)]
    base = commit("large", 8 * MIB, leaves=leaves)[0][1]
    ask("Pin", roots=[base])
    (cid,) = ask("Stage", b"edited", draft=2, path="large", sizes=[6])
    leaves = [{"index": 1, "cid": cid, "size_bytes": 6}]
    edited = commit("large", 4 * MIB, draft=2, base=base, kept_bytes=3 * MIB, leaves=leaves, before=plain)[0][1]
    ask("Read", root=edited, offset=MIB - 2, size_bytes=10, draft=0)
    ask("Stage", b"discarded", draft=3, path="large", sizes=[9])
    ask("Abort", draft=3)
    commit("beyond the quota", 100 * MIB, draft=4)
    ask("Space", path="")
    ask("SnapshotTimes")


if __name__ == "__main__":
    with Pool() as pool:
        for each in converse(pool.machine("attic").start(release(V0_3))):
            print(json.dumps(each))
