"""What each feature costs through each interface on three machines, at two sizes and beside a peer.

A row has the CPU time for a random tree of small files and for one ten times as large, the growth between them, and the
ratio to the peer for the larger tree. CPU counts all servers until they rest, less their idle use, and the programs
that are run. This process, which is the client of HTTP, does not count. A peer's time counts as at least 0.1 ms a file,
about what MooseFS takes to list one, since a ratio to almost nothing would rank by noise. This needs root.
"""

import base64
import copy
import random
import resource
import shutil
import sys
import tempfile
import time
from collections import deque
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import NamedTuple

from pairs import Figure, add_executable_option, collect, has_programs, leave_out, options, positive, report, sized

sys.path.append(str(Path(__file__).parents[1] / "support"))

from bench_s3 import enter_namespace
from bulk_servers import BulkPool, shared
from drives import MACHINE_COUNT
from garage import garage_cluster
from harness import private_network
from interop.tools import TOOLS
from measured import cpu_seconds
from moosefs import MOOSEFS, moosefs_drive
from pools.spawned_node import SOURCE
from waits import wait_for
from wide_interfaces import (
    S3,
    SNAPSHOT,
    TOP,
    Commands,
    Drive,
    Page,
    PeerDrive,
    PoolDrive,
    PoolS3,
    PoolSmb,
    Smb,
    WebDav,
    run,
)

from ralnode.api import NotFoundError

INTERFACES = ("command", "mount", "smb", "webdav", "s3", "page")
SCALE = 10
GROWTH_MAX = 15
"""Linear growth is at most tenfold. The rest allows for the noise of a single run."""
FLOOR_SECONDS_PER_FILE = 1e-4
STEP_SECONDS, QUIET_CPU_SHARE = sized((0.1, 0.05), (0.02, 0.5))
POOL_REST_STEPS, PEER_REST_STEPS = 12, 3
"""A node may put off a sync for a second. The peers put off nothing, but a connection's smbd must end."""


class Case:
    """A random tree of small files, and what has been done with it in the pool."""

    def __init__(self, folder, file_count):
        dice = random.Random()
        self.name, self.other_name, self.word = (dice.randbytes(5).hex() for _ in range(3))
        self.source = folder / self.name
        self.folders = [""]
        for _ in range(file_count // dice.randrange(15, 40) + 1):
            self.folders.append(f"{dice.choice(self.folders[:8])}{dice.randbytes(3).hex()} x/")
        weights = [dice.paretovariate(2) for _ in self.folders]
        homes = self.folders + dice.choices(self.folders, weights, k=file_count - len(self.folders))
        self.files = {}
        for number, home in enumerate(homes):
            name = f"{home}{dice.randbytes(5).hex()}{'' if number % 20 else self.word}.txt"
            self.files[name] = dice.randbytes(round(2 ** dice.uniform(6, 14)))
        self.edits = {name: self.files[name] + b"more" for name in dice.sample(list(self.files), file_count // 3)}
        self.save(self.source, self.files)
        self.states, self.moment, self.link = set(), 0, ""

    @property
    def path(self):
        return f"{TOP}/{self.name}"

    @property
    def other_path(self):
        """The target of a copy or a rename."""
        return f"{TOP}/{self.other_name}"

    def save(self, folder, files):
        for name in self.folders:
            (folder / name).mkdir(parents=True, exist_ok=True)
        for name, content in files.items():
            (folder / name).write_bytes(content)

    def new_path(self):
        return Path(tempfile.mkdtemp(dir=self.source.parent)) / self.name

    def file_sizes(self):
        files = self.files | self.edits if "edited" in self.states else self.files
        return {name: len(content) for name, content in files.items()}


def is_stored(case, side, _answer):
    return side.stored(case.path) == case.file_sizes()


def is_copied(case, side, _answer):
    return side.stored(case.other_path) == case.file_sizes()


def is_gone(case, side, _answer):
    return not side.stored(case.path)


def is_renamed(case, side, answer):
    return is_copied(case, side, answer) and is_gone(case, side, answer)


def is_erased(case, side, answer):
    return is_gone(case, side, answer) and case.name not in str(side.ask("trash", path=TOP))


def has_contents(case, _side, contents):
    return sorted(contents) == sorted(case.files.values())


def has_names(case, _side, text):
    return all(Path(name).name in text for name in case.files)


def has_matches(case, _side, text):
    return all((Path(name).name in text) == (case.word in name) for name in case.files)


def has_edits(case, _side, text):
    return any(Path(name).name in text for name in case.edits)


def has_total(case, _side, text):
    return str(sum(case.file_sizes().values())) in text


def has_folder(case, _side, text):
    return case.name in text


def is_linked(case, side, _answer):
    return case.path in str(side.ask("link_list"))


def has_true_snapshots(case, side, _answer):
    names = [each["name"] for each in side.ask("snapshot_list", path=case.path)["snapshots"]]
    return names == [SNAPSHOT] * ("snapshot" in case.states)


class Feature(NamedTuple):
    check: object
    needs: tuple = ("stored",)
    """The states that the tree must have, in the order in which they are made."""
    gives: str = ""
    ends: str = ""
    nearest: str = ""
    """The nearest job on a local folder, for an interface whose peer lacks the feature."""
    is_change: bool = True
    alike: str = ""
    """The peer's job that does the same work. MooseFS, for one, shows a snapshot as an ordinary folder."""


def reading(check, *needs, **peer_job):
    return Feature(check, ("stored", *needs), is_change=False, **peer_job)


FEATURES = {
    "write": Feature(is_stored, (), gives="stored"),
    "read": reading(has_contents),
    "list": reading(has_names),
    "search": reading(has_matches),
    "sizes": reading(has_total),
    "link_add": Feature(is_linked, gives="link", nearest="cp -al"),
    "link_read": reading(has_contents, "link", alike="read"),
    "copy": Feature(is_copied),
    "rename": Feature(is_renamed),
    "snapshot_add": Feature(has_true_snapshots, gives="snapshot", nearest="cp -al"),
    "snapshot_browse": reading(has_names, "snapshot", "edited", alike="list"),
    "versions": reading(has_edits, "edited", nearest="ls -lR"),
    "past_read": reading(has_contents, "edited", alike="read"),
    "past_restore": Feature(is_stored, ("stored", "edited"), ends="edited", nearest="cp -al"),
    "snapshot_restore": Feature(is_stored, ("stored", "snapshot", "edited"), ends="edited", nearest="cp -al"),
    "snapshot_remove": Feature(has_true_snapshots, ("stored", "snapshot"), ends="snapshot", nearest="rm -r"),
    "delete": Feature(is_gone, gives="deleted"),
    "trash": reading(has_folder, "deleted", nearest="ls -lR"),
    "undelete": Feature(is_stored, ("stored", "deleted"), ends="deleted", nearest="cp -al"),
    "erase": Feature(is_erased, nearest="rm -r"),
}
"""One tree goes through these in turn."""


class Side:
    """An interface or its peer, with the processes that work for it."""

    def __init__(self, title, jobs, stored, pids, *, share=None, pool=None):
        self.title, self.jobs, self.stored = title, jobs, stored
        self._pids, self._share, self._pool = pids, share, pool
        self._idle_share = 0
        self._idle_share = self.rest()

    def ask(self, command, **params):
        return self._pool.nodes[0].ask(command, **params)

    def measure(self, work, *, is_change):
        """Return the CPU seconds of some work, and its answer."""
        before = self._cpu_seconds()
        answer = work()
        if is_change:
            self.rest()
        elif self._share:
            time.sleep(PEER_REST_STEPS * STEP_SECONDS)
        return max(self._cpu_seconds() - before, 0.001), answer

    def rest(self):
        """Wait until the servers are quiet, and return the share of a core that they use then."""
        steps = POOL_REST_STEPS if self._pool else PEER_REST_STEPS
        samples = deque(maxlen=steps + 1)

        def cpu_share():
            return (samples[-1] - samples[0]) / (steps * STEP_SECONDS)

        def is_quiet():
            samples.append(self._cpu_seconds())
            is_calm = len(samples) > steps and cpu_share() < QUIET_CPU_SHARE * (1 if self._idle_share else 2)
            return is_calm and (not self._pool or self._pool.servers.has_copies())

        wait_for(is_quiet, 600, "the servers to rest", pause_seconds=STEP_SECONDS)
        return cpu_share()

    def _cpu_seconds(self):
        programs = resource.getrusage(resource.RUSAGE_CHILDREN)
        samba_seconds = self._share.samba_cpu_seconds() if self._share else 0
        server_seconds = sum(map(cpu_seconds, self._pids)) - self._idle_share * time.monotonic()
        return programs.ru_utime + programs.ru_stime + samba_seconds + server_seconds


def stored_in(pool, path):
    """Return the size of each file below a folder, as the second machine knows it."""
    sizes, start = {}, ""
    while True:
        try:
            page = pool.nodes[1].ask("walk", path=path, start=start)
        except NotFoundError:
            return {}
        files = [each for each in page["entries"] if each["kind"] == "file"]
        sizes |= {each["path"].removeprefix(f"{path}/"): each["size_bytes"] for each in files}
        if not (start := page["next"]):
            return sizes


@contextmanager
def sides_of(interface, pool, moosefs):
    """Yield an interface of the pool, and its peer."""
    with ExitStack() as stack:
        pids, share, drive = pool.servers.pids(), None, Drive(moosefs.path)
        peer = partial(Side, "MooseFS", drive, drive.stored, moosefs.pids)
        if interface in ("mount", "smb"):
            mount = stack.enter_context(pool.mount_on(0, for_smb=interface == "smb"))
            pids += mount.pids
        match interface:
            case "command":
                jobs = Commands(pool)
            case "mount":
                jobs = PoolDrive(mount.path)
                peer = partial(Side, "MooseFS", PeerDrive(moosefs.path), drive.stored, moosefs.pids)
            case "smb":
                share = stack.enter_context(shared(mount.path, pool.folder / "samba", pool.servers))
                jobs = PoolSmb(share.samba)
                other = stack.enter_context(shared(moosefs.path, pool.folder / "other-samba"))
                peer = partial(Side, "Samba on MooseFS", Smb(other.samba), drive.stored, moosefs.pids, share=other)
            case "webdav":
                login = base64.b64encode(f"all:{pool.gateways.secret}".encode()).decode()
                jobs = WebDav(pool.gateways.webdav_urls[0], f"Basic {login}")
            case "s3":
                jobs = PoolS3(pool.s3(0))
                cluster = garage_cluster(TOOLS / "bin/garage", pool.folder / "garage", MACHINE_COUNT, TOP)
                endpoints, garage_pids = stack.enter_context(cluster)
                garage = S3(endpoints[0])
                peer = partial(Side, "Garage", garage, garage.stored, garage_pids)
            case "page":
                key = pool.nodes[0].ask("token", action="add", name="bench", scopes=["admin"])
                jobs = Page(key["page_url"], f"Bearer {key['secret']}")
        yield Side(interface, jobs, partial(stored_in, pool), pids, share=share, pool=pool), peer()


def prepare(case, needs, commands, side):
    """Give the tree the states that it lacks, through the command line."""

    def edit(case):
        if not case.moment:
            time.sleep(-time.time() % 1)
            case.moment = round(time.time())
            time.sleep(1)
        case.save(edited := case.new_path(), case.files | case.edits)
        commands.add(edited)

    makers = {"stored": commands.write, "link": commands.link_add, "snapshot": commands.snapshot_add}
    makers |= {"edited": edit, "deleted": commands.delete}
    if "deleted" in case.states and "deleted" not in needs:
        commands.undelete(case)
        case.states.remove("deleted")
        side.rest()
    if "snapshot" in needs and "snapshot" not in case.states and "edited" in case.states:
        commands.past_restore(case)
        case.states.remove("edited")
    for state in needs:
        if state not in case.states:
            makers[state](case)
            case.states.add(state)
            side.rest()


def checked_seconds(side, name, case):
    feature = FEATURES[name]
    seconds, answer = side.measure(partial(getattr(side.jobs, name), case), is_change=feature.is_change)
    case.states = (case.states | {feature.gives}) - {feature.ends}
    wait_for(partial(feature.check, case, side, answer), 10, f"the result of {name} through {side.title}", tolerated=())
    return seconds


def peer_seconds(peer, name, case):
    """Return the peer's title and time. A feature that it lacks is replaced by the nearest job on a local folder."""
    name = FEATURES[name].alike or name
    if not hasattr(peer.jobs, name):
        nearest = FEATURES[name].nearest
        links = case.new_path()
        if nearest == "rm -r":
            run("cp", "-al", case.source, links)
        paths = {"cp -al": (case.source, links), "rm -r": (links,)}.get(nearest, (case.source,))
        local = Side("", None, None, [])
        return f"a local {nearest}", local.measure(partial(run, *nearest.split(), *paths), is_change=False)[0]
    if name != "write" and "at the peer" not in case.states:
        peer.measure(partial(peer.jobs.write, case), is_change=True)
    case.states.add("at the peer")
    unedited = copy.copy(case)
    unedited.states = set()
    return peer.title, checked_seconds(peer, name, unedited)


def measure(interface, names, pool, moosefs, file_count):
    """Yield the figures of one interface."""
    with sides_of(interface, pool, moosefs) as (side, peer):
        small_seconds = {}
        for count in (file_count // SCALE, file_count):
            case = Case(folder := Path(tempfile.mkdtemp(dir=pool.folder)), count)
            for name in (name for name in names if hasattr(side.jobs, name)):
                prepare(case, FEATURES[name].needs, Commands(pool), side)
                seconds = checked_seconds(side, name, case)
                if count < file_count:
                    small_seconds[name] = seconds
                else:
                    yield from figures(f"{name}, {interface}", small_seconds[name], seconds, peer, name, case)
                if name == "rename":
                    case.name = case.other_name
                elif name == "copy":
                    case.other_name += "-2"
            shutil.rmtree(folder)


def figures(what, small_seconds, seconds, peer, name, case):
    title, theirs = peer_seconds(peer, name, case)
    ratio = seconds / max(theirs, FLOOR_SECONDS_PER_FILE * len(case.files))
    growth = seconds / max(small_seconds, FLOOR_SECONDS_PER_FILE * len(case.files) / SCALE)
    detail = f"CPU {small_seconds:.3f} and {seconds:.3f} s, growth {growth:.1f}; {title} {theirs:.3f} s"
    yield Figure(what.replace("_", " "), ratio, "×", None, False, detail)
    if growth > GROWTH_MAX:
        yield Figure(f"{what}: growth".replace("_", " "), growth, "×", GROWTH_MAX, False)


def main():
    parser = options(__doc__)
    add_executable_option(parser, SOURCE)
    parser.add_argument("--features", nargs="+", choices=FEATURES, default=FEATURES, help="default: all")
    parser.add_argument("--interfaces", nargs="+", choices=INTERFACES, default=INTERFACES, help="default: all")
    parser.add_argument("--files", type=positive, default=sized(500, 30), help="in the larger tree (%(default)s)")
    arguments = parser.parse_args()
    if arguments.files < 3 * SCALE:
        parser.error(f"--files must be at least {3 * SCALE}")
    if not private_network.is_permitted():
        leave_out("all figures, since the mounts and the private network need root")
        return report([])
    peers = (str(TOOLS / "bin/garage"), str(MOOSEFS / "usr/bin/mfsmount"))
    if not has_programs("fusermount3", "rsync", "smbd", "smbclient", *peers):
        return report([])
    names = [name for name in FEATURES if name in arguments.features]
    enter_namespace()
    with (
        tempfile.TemporaryDirectory(prefix="ral-") as name,
        BulkPool(arguments.program, Path(name) / "pool", sized(20_000, 500) << 20, has_page=True).running() as pool,
        moosefs_drive(Path(name) / "moosefs") as moosefs,
    ):
        (moosefs.path / TOP).mkdir()
        pool.s3(0).put([(TOP, b"")], 1)
        found = []
        for interface in dict.fromkeys(arguments.interfaces):
            found += collect(measure(interface, names, pool, moosefs, arguments.files))
        return report(sorted(found, key=lambda figure: -figure.value))


if __name__ == "__main__":
    raise SystemExit(main())
