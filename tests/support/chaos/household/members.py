"""The users and programs of the household. Each works in a thread of its own, one request at a time.

A member changes only its own folders, and only through a node that has the file's latest version. No conflict can
therefore arise, and the ledger knows what each path must hold.
"""

import threading
import time
from contextlib import suppress
from itertools import count
from random import Random

from chaos.auditor import COPIES
from chaos.household.doors import S3, Mounted, Page, Refusal, Smb, Watched, WebDav
from chaos.household.referee import Request
from chaos.ledger import ABSENT, Change, digest_of, is_within

PASSWORD = "a long password"
QUOTAS = {
    "home/parent": 3_000_000,
    "home/teen": 2_500_000,
    "photos": 3_000_000,
    "backups": 2_000_000,
    "srv/daemon-attic": 2_000_000,
    "srv/daemon-laptop": 2_000_000,
    "scans": 2_000_000,
}
"""They also bound what the members store, however long a phase takes."""
_SIZES = (*[300, 5_000, 40_000] * 8, 300_000, 1_100_000)
_FILES_MAX = 8
_PAUSE_SECONDS = (0.5, 1, 2, 4)


class Member:
    """`folders` are those that it changes, and `readable` those of others that it reads.

    `habits` gives a weight to each function that the member calls with itself when it is its turn.
    """

    def __init__(self, trial, name, doors, nodes, folders, habits, readable=(), is_told_all=False):
        self.trial, self.name, self.doors, self.nodes = trial, name, doors, nodes
        self.folders, self.habits, self.readable, self._is_told_all = folders, habits, readable, is_told_all
        self.dice, self.numbers = Random(f"{trial.seed}/{name}"), count()
        self.request_count = 0
        self.turn = threading.Lock()
        """Held during a habit, and by a phase that acts as this member."""

    def work(self):
        """Follow the habits for ever, except while the household rests."""
        while True:
            time.sleep(self.dice.choice(_PAUSE_SECONDS))
            (habit,) = self.dice.choices(list(self.habits), list(self.habits.values()))
            with self.turn, suppress(Refusal):
                if not self.trial.is_resting:
                    habit(self)

    def pick(self, verb):
        """Return a door that has this verb, and a node. A mount is also used while its node is off."""
        door = self.dice.choice([each for each in self.doors if hasattr(each, verb)])
        answering = [node for node in self.nodes if self.trial.auditor.statuses[node.name]]
        return door, door.node if isinstance(door, Smb) else self.dice.choice(answering or self.nodes)

    def files(self, folders, node):
        """Return the changes of the files in these folders that have their copies, and that the node knows."""
        found = [each for each in self.trial.live_files(*folders) if each.is_promised]
        return [each for each in found if self.trial.auditor.shown(node.name, each.path) == each.after]

    def ask(self, door, node, verb, path, *arguments, is_allowed=True):
        """Send a request under the eyes of the referee, and return its result. Raises Refusal."""
        self.request_count += 1
        size_bytes = len(arguments[0]) if verb == "write" else 0
        request = Request(self.name, door.name, node, verb, path, size_bytes, is_allowed, self._is_told_all)
        return self.trial.referee.ask(request, lambda: getattr(door, verb)(node, path, *arguments))

    def write(self, door, node, path, size_bytes, before=ABSENT, is_allowed=True):
        content = self.dice.randbytes(size_bytes)
        self._change(door, node, {path: (before, digest_of(content))}, "write", path, content, is_allowed=is_allowed)

    def delete(self, door, node, path):
        """Delete a file or a folder."""
        self._change(
            door, node, {each.path: (each.after, ABSENT) for each in self.trial.live_files(path)}, "delete", path
        )

    def move(self, door, node, path, new):
        """Rename a file or a folder."""
        files = {each.path: each.after for each in self.trial.live_files(path)}
        moves = [(old, new + old.removeprefix(path), digest) for old, digest in files.items()]
        self.trial.moves += moves
        digests = {old: (digest, ABSENT) for old, _, digest in moves} | {
            to: (ABSENT, digest) for _, to, digest in moves
        }
        self._change(door, node, digests, "move", path, new)

    def read(self, door, node, change):
        """Read a file that the node's table has, and complain unless it is that file."""
        digest = digest_of(self.ask(door, node, "read", change.path))
        if digest != change.after:
            self.trial.complain(f"{self.name} has read {digest} through {door.name} on {node.name} for {change}")

    def _change(self, door, node, digests, *request, is_allowed=True):
        """Send a request that takes each path of `digests` from one digest to another, and keep the ledger."""
        ledger = self.trial.ledger
        changes = [Change(path, before, after, node.name, door.name) for path, (before, after) in digests.items()]
        for change in changes:
            assert ledger.begin(change), f"{change} follows {ledger.latest(change.path)}"
        try:
            self.ask(door, node, *request, is_allowed=is_allowed)
        except Refusal as refusal:
            for change in changes if refusal.is_clean else ():
                ledger.take_back(change)
            raise
        for change in changes:
            ledger.acknowledge(change)


def save(member):
    """Write a new file, or a new version of an old one."""
    door, node = member.pick("write")
    files, size_bytes = member.files(member.folders, node), member.dice.choice(_SIZES)
    if files and member.dice.random() < len(files) / _FILES_MAX:
        earlier = member.dice.choice(files)
        member.write(door, node, earlier.path, size_bytes, earlier.after)
    else:
        save_new(member, door, node)


def save_new(member, door=None, node=None):
    """Write a new file into the current subfolder."""
    door, node = (door, node) if door else member.pick("write")
    path = f"{member.dice.choice(member.folders)}/album{member.trial.album_number}/file{next(member.numbers)}"
    member.write(door, node, path, member.dice.choice(_SIZES))


def tidy_up(member):
    door, node = member.pick("delete")
    files = member.files(member.folders, node)
    if member.dice.random() < len(files) / _FILES_MAX:
        member.delete(door, node, member.dice.choice(files).path)


def rename(member):
    """Rename a subfolder."""
    door, node = member.pick("move")
    albums = sorted({each.path.rpartition("/")[0] for each in member.files(member.folders, node)})
    if albums := [each for each in albums if member.trial.may_be_moved(node, each)]:
        album = member.dice.choice(albums)
        member.move(door, node, album, f"{album.rpartition('/')[0]}/renamed{next(member.numbers)}")


def read(member):
    """Read a file. Its owner waits meanwhile, so that the file cannot change or go."""
    door, node = member.pick("read")
    folder = member.dice.choice((*member.folders, *member.readable))
    owner = next(each for each in member.trial.members.values() if folder in each.folders)
    if owner is member or owner.turn.acquire(blocking=False):
        try:
            if files := member.files([folder], node):
                member.read(door, node, member.dice.choice(files))
        finally:
            if owner is not member:
                owner.turn.release()


def browse(member):
    member.ask(*member.pick("list"), "list", member.dice.choice(member.folders))


def trespass(member):
    """Try to write into the other user's home, or to read a file there."""
    (home,) = (each for each in QUOTAS if is_within(each, "home") and each not in member.folders)
    files = member.trial.live_files(home)
    if files and member.dice.random() < 0.5:
        member.ask(*member.pick("read"), "read", member.dice.choice(files).path, is_allowed=False)
    else:
        folder = member.dice.choice((home, *member.readable))
        member.write(*member.pick("write"), f"{folder}/from-{member.name}{next(member.numbers)}", 300, is_allowed=False)


_USER = {save: 8, tidy_up: 3, rename: 2, read: 4, browse: 1, trespass: 2}
_PROGRAM = {save: 8, tidy_up: 3, read: 4, browse: 1}


def move_in(trial, mounts):
    """Create the users, keys and quotas, and return the members by name. `mounts` has a `Mount` for some nodes."""
    command, nodes = trial.nodes[0].client.command, trial.nodes

    def s3(folders, readable=(), user=""):
        keys = {}
        for folder in (*folders, *readable):
            name, scope = folder.replace("/", "-"), "write" if folder in folders else "read"
            answer = command(
                "token", {"action": "add", "name": name, "scopes": [scope], "folder": folder, "user": user}
            )
            keys[folder] = f"{user}.{name}" if user else name, answer["secret"]
        return S3(keys)

    def user(name, folders, readable):
        command("user_add", {"name": name, "password": PASSWORD, "write": folders, "read": readable})
        doors = [Page(name, PASSWORD), WebDav(name, PASSWORD), s3(folders, readable, name)]
        if trial.smb:
            doors.append(Smb(trial.smb, nodes[0], name, PASSWORD))
        return Member(trial, name, doors, nodes, folders, _USER, readable)

    def daemon(mount):
        name, habits = f"daemon-{mount.node.name}", _PROGRAM | {rename: 2}
        return Member(
            trial, name, [Mounted(mount)], [mount.node], [f"srv/{name}"], habits, ["photos"], is_told_all=True
        )

    for folder, quota_bytes in QUOTAS.items():
        trial.set_quota(folder, quota_bytes)
    trial.set_copies("backups", COPIES)
    command("user_add", {"name": "owner", "password": PASSWORD, "admin": True})
    laptops = [node for node in nodes if node.is_laptop]
    members = [
        Member(trial, "owner", [Page("owner", PASSWORD), WebDav("owner", PASSWORD)], nodes, [], {}, is_told_all=True),
        user("parent", ["home/parent", "photos"], []),
        user("teen", ["home/teen"], ["photos"]),
        *map(daemon, mounts),
        Member(trial, "backup", [s3(["backups"])], nodes, ["backups"], _PROGRAM),
        Member(trial, "scanner", [Watched(trial.auditor)], laptops, ["scans"], {save_new: 1}, is_told_all=True),
    ]
    for member in members:
        if isinstance(member.doors[0], Page):
            member.doors[0].cookie(nodes[0])
    return {member.name: member for member in members}
