"""The part of a recorded data folder that uses what 0.3.0 added: users, their keys and links, and a mount's attributes.

`fill` runs once, as root, against the release. The `observe_` functions run against the release when the folder is
recorded, and against today's program in the tests. Both times the node has just started on the same data folder.
"""

import http.client
import json
import os
import stat
from contextlib import closing
from itertools import count
from urllib.parse import urlencode, urlsplit

from mounting.mounts import Mount, describe_tree
from waits import LIMIT_SECONDS

from releases.data_0_2 import ask_s3, await_s3

MIB = 1 << 20
PASSWORDS = {"parent": "the parent's password", "teen": "Grüße vom Teenager", "lodger": "the lodger's password"}
FORMER_PASSWORD, LINK_PASSWORD = "the teen's first password", "the link's password"
IMAGE = b"1" * MIB + b"2" * 10 + b"edited" + b"2" * (MIB - 16) + bytes(MIB) + b"end"
COPIES = {"home": 2, "photos": 2, "posix": 2}
FILES = {
    "home/teen/diary": b"dear diary",
    "home/parent/salary": b"secret",
    "photos/beach.jpg": b"beach",
    "posix/image": IMAGE,
    "posix/team/report": b"report",
}
COMMANDS = [
    ("user_list", {}),
    ("link_list", {"user": "teen"}),
    *(("list", {"path": path}) for path in ("posix", "posix/team")),
    ("log", {"path": "posix/image"}),
]
"""Questions that need no file's content, so a node that was restored from a backup answers them too."""
_READS = ("content/home/teen/diary", "content/home/parent/salary", "content/photos/beach.jpg", "status")
_addresses = (f"127.0.0.{2 + number % 200}" for number in count())


class Visitor:
    """A client of a machine's page. Each has a loopback address of its own, because sign-ins are limited by address."""

    def __init__(self, machine, **headers):
        self._port, self._address = machine.ports.page, next(_addresses)
        self._headers = {"Origin": f"http://127.0.0.1:{self._port}", **headers}

    def ask(self, method, target, body=None, **headers):
        """Return the answer's status, and keep its cookie."""
        connection = http.client.HTTPConnection(
            "127.0.0.1", self._port, LIMIT_SECONDS, source_address=(self._address, 0)
        )
        with closing(connection):
            connection.request(method, target, body, self._headers | headers)
            answer = connection.getresponse()
            answer.read()
        if cookie := answer.getheader("Set-Cookie"):
            self._headers["Cookie"] = cookie.partition(";")[0]
        return answer.status

    @property
    def cookie(self):
        """The value of the last cookie that the page has set."""
        return self._headers["Cookie"].partition("=")[2]

    def submit(self, target, **fields):
        return self.ask("POST", target, urlencode(fields), **{"Content-Type": "application/x-www-form-urlencoded"})


def fill(node):
    """Use the features of 0.3.0 on a running node. Return the secrets of the keys and links."""
    node.add("home", {"teen/diary": FILES["home/teen/diary"], "parent/salary": FILES["home/parent/salary"]})
    node.add("photos", {"beach.jpg": FILES["photos/beach.jpg"]})
    node.run("set", "posix", "--create", "--quota", "50MB", "--keep", "3650d")
    with Mount(node, "--folder", "posix") as mount:
        _fill_mount(mount)
        assert mount.stop() == 0, mount.read_log()
    return _add_users(node) | {"answers_0_3": [node.client.command(name, params) for name, params in COMMANDS]}


def _fill_mount(mount):
    """Write every kind of entry. All are readable by everybody, so that the tests need no root."""
    (mount / "team").mkdir()
    (mount / "team/report").write_bytes(FILES["posix/team/report"])
    (mount / "tool").write_bytes(b"#!/bin/sh\n")
    (mount / os.fsdecode(b"caf\xe9")).write_bytes(b"a name that is not UTF-8")
    (mount / "image").write_bytes(b"1" * MIB + b"2" * MIB)
    with (mount / "image").open("r+b", buffering=0) as image:
        os.pwrite(image.fileno(), b"edited", MIB + 10)
        os.pwrite(image.fileno(), b"end", 3 * MIB)
    (mount / "latest").symlink_to("team/report")
    (mount / "dangling").symlink_to(os.fsdecode(b"/nowhere/caf\xe9"))
    os.mkfifo(mount / "fifo")
    os.mknod(mount / "device", stat.S_IFCHR | 0o644, os.makedev(1, 3))
    for name, owner in {"team": (0, 61002), "team/report": (61001, 61002), "latest": (61001, 0)}.items():
        os.chown(mount / name, *owner, follow_symlinks=False)
    for name, mode in {"team": 0o3775, "team/report": 0o604, "tool": 0o4755}.items():
        (mount / name).chmod(mode)
    os.setxattr(mount / "team", "user.colour", b"red")
    os.setxattr(mount / "team/report", "user.binary", bytes(range(256)))
    os.setxattr(mount / "team/report", "user.empty", b"")
    times = {
        "team/report": 1_700_000_000_123_456_789,
        "team": 10**18 + 1,
        "latest": 10**18,
        "tool": 0,
        "fifo": -(10**9),
    }
    for name, time_ns in times.items():
        os.utime(mount / name, ns=(time_ns, time_ns), follow_symlinks=False)


def _add_users(node):
    def add_key(user, name, scope, folder):
        return node.ask("token", action="add", name=name, scopes=[scope], folder=folder, user=user)["secret"]

    def add_link(path, **more):
        return urlsplit(node.ask("link_add", path=path, expires_seconds=3650 * 86_400, **more)["url"]).path

    node.ask("user_add", name="parent", password=PASSWORDS["parent"], admin=True)
    node.ask("user_add", name="teen", password=FORMER_PASSWORD, write=["home/teen"], read=["photos", "posix"])
    node.ask("user_add", name="lodger", password=PASSWORDS["lodger"], read=["photos"])
    keys = {
        "teen.phone": add_key("teen", "phone", "write", "home/teen"),
        "teen.frame": add_key("teen", "frame", "read", "photos"),
        "teen.ended": add_key("teen", "ended", "read", "posix"),
        "lodger.tv": add_key("lodger", "tv", "read", "photos"),
    }
    links = {
        "of a user": add_link("home/teen/diary", user="teen"),
        "with a password": add_link("photos/beach.jpg", password=LINK_PASSWORD),
        "of an ended right": add_link("posix/tool", user="teen"),
        "of a removed user": add_link("photos/beach.jpg", user="lodger"),
    }
    node.ask("user_set", name="teen", password=PASSWORDS["teen"], revoke=["posix"])
    node.ask("user_set", name="teen", read=["posix"])  # the key and the link that needed this right stay ended
    node.ask("user_remove", name="lodger")
    add_only = node.json("key", "add", "camera", "--scope", "add", "--days", "3650")["secret"]
    return {"user_keys": keys, "user_links": links, "add_only_key": add_only}


def observe_passwords(machine, _secrets):
    """Return the statuses of each sign-in, and of the reads and uploads that follow it."""
    found = {}
    for name, password in (*PASSWORDS.items(), ("teen", FORMER_PASSWORD)):
        visitor = Visitor(machine)
        statuses = {"sign-in": visitor.submit("/sign-in", name=name, password=password)}
        statuses |= {target: visitor.ask("GET", f"/api/v1/{target}") for target in _READS}
        for folder in ("home/teen", "photos"):
            statuses[f"upload to {folder}"] = visitor.ask("PUT", f"/api/v1/upload?folder={folder}&name={name}", b"new")
        found[f"{name}: {password}"] = statuses
    return found


def observe_keys(machine, secrets):
    """Return the statuses of reads and writes with the users' S3 keys, and with the API key that may only add."""
    await_s3(machine)
    requests = [("GET", f"/{path}") for path in FILES if path != "posix/image"]
    requests += [("PUT", "/home/teen/by-key"), ("PUT", "/photos/by-key")]
    found = {
        key: {" ".join(request): ask_s3(machine, key, secret, *request)["status"] for request in requests}
        for key, secret in secrets["user_keys"].items()
    }
    camera = Visitor(machine, Authorization=f"Bearer {secrets['add_only_key']}")
    queries = ("name=by-camera", "name=beach.jpg&replace=yes")
    found["camera"] = {query: camera.ask("PUT", f"/api/v1/upload?folder=photos&{query}", b"new") for query in queries}
    return found


def observe_links(machine, secrets):
    """Return the status of each link's download: without a password, after a wrong one, and after the right one."""
    found = {}
    for name, path in secrets["user_links"].items():
        visitor = Visitor(machine)
        found[name] = [visitor.ask("GET", f"{path}?download")]
        for password in ("a wrong password", LINK_PASSWORD):
            visitor.submit("/s/unlock", link=path.removeprefix("/s/"), password=password)
            found[name].append(visitor.ask("GET", f"{path}?download"))
    return found


def observe_mount(machine, _secrets):
    """Return what a mount shows of each entry. The off-site copy skips a file by its inode number and change time."""
    with Mount(machine, "--folder", "posix", "--read-only", "--uid", "0", "--gid", "0") as mount:
        tree = describe_tree(mount.path)
        for name, facts in tree.items():
            status = (mount / name).lstat()
            facts |= {"inode": status.st_ino, "ctime": status.st_ctime_ns}
    return json.loads(json.dumps(tree, default=bytes.hex))


OBSERVERS = {"passwords": observe_passwords, "keys": observe_keys, "links": observe_links, "mount": observe_mount}
"""The observations of a recording, by name. None changes what another one sees."""
