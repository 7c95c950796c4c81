"""Sets the household's pool up, and plays the rounds of its story until the time is over."""

import threading
import time
import traceback
from collections import Counter
from concurrent.futures import Future
from contextlib import suppress
from itertools import count
from random import Random

from mounting.mounts import Mount
from pools.aged_pool import past_of
from pools.spawned_node import end_all
from smb.machines import SmbMachine

from chaos.auditor import COPIES, Complaint, is_green, is_in_doubt
from chaos.clocks import History
from chaos.faults import KILL
from chaos.household import disaster, members, memory_log, programs
from chaos.household.doors import Refusal
from chaos.household.referee import LIMIT_SECONDS, Referee
from chaos.household.resources import Resources
from chaos.household.story import PHASES
from chaos.ledger import ABSENT, is_within
from chaos.trial import Trial
from ralnode.api import NotFoundError

_VAULT_COPIES = 3
_KEPT_FOLDERS = ("photos", "home/teen")
"""They get a `keep`, which guarantees their history. Elsewhere, versions may be thinned out when room is short."""
_HEALTH_LOOKS_MAX = 60
"""Looks are at least a second apart, and further on a busy machine."""
_STORING_LOOKS_MAX = 30
"""A file is stored when `close` returns, or else reported within a second. The rest is for a busy machine."""
_UNPLANNED_BYTES = 50_000
"""Every node keeps the interior nodes of all files, beside its share."""
_AGED_STARTS = 6000
_AGED_DELETED_NAMES = 1000


class Household(Trial):
    """The machine `attic` and the mounts are not restarted during the rounds, so that a leak has time to show."""

    _poll_seconds = 1.0
    _always_reads_disks = True

    def __init__(self, folder, seed, layout):
        super().__init__(folder, seed, layout)
        self.seed, self.dice = seed, Random(f"{seed}/story")
        self.attic, self.nas, self.pi, self.laptop = self.nodes
        self.referee = Referee(self, time.monotonic)
        self._resources = Resources(peer_ports={node.peer_ports["tcp"] for node in self.nodes})
        self._memory_file = folder / memory_log.FILE
        self._memory_log = memory_log.MemoryLog(self._memory_file)
        # Only at debug level does a mount log every refusal, and the referee needs the reasons.
        self._mounts = [Mount(self.attic, "--debug"), Mount(self.laptop, "--debug")]
        self._history = History(self.nodes, lambda path: any(is_within(path, each) for each in _KEPT_FOLDERS))
        self._is_killed = False
        self._is_measuring = True
        self.smb = None
        """The Samba of `attic`. Release 0.3.0 has none for its users."""
        self.members = {}
        self.programs = []
        """The members that hold files open. There are none on release 0.3.0, which does not keep what it accepts."""
        self.kill_counts = Counter()
        """How often each node was killed since the trash was emptied."""
        self.moves = []
        """The old path, the new path and the digest of each file that was to be moved since the pool last settled."""
        self.is_resting = True
        self.round_number = 0
        self.album_number = 0
        """The members put new files into a subfolder of this number. It changes whenever the pool has settled."""

    # --- for the story and the members ------------------------------------------------------------------------------

    def complain(self, complaint):
        """Note a fault. The round goes on, since what follows may show its cause. For any thread."""
        self.note(f"COMPLAINT {complaint}")
        self.complaints.append(complaint)

    def until(self, condition, otherwise):
        self._until(condition, otherwise)

    def act(self, name, action):
        """Call `action` with a member, in place of its next habit, and audit until it has ended or is late."""
        member, outcome = self.members[name], Future()

        def act():
            try:
                with member.turn:
                    outcome.set_result(action(member))
            except Exception as error:
                outcome.set_exception(error)

        def is_over():
            return outcome.done() or self.referee.is_late(name)

        threading.Thread(target=act, daemon=True).start()
        while not is_over():  # each request gets the whole time, however many the action has
            sent = member.request_count
            self._until(lambda sent=sent: is_over() or member.request_count > sent, f"{name} gets no answer")
        try:
            return outcome.done() and outcome.result()
        except Refusal as refusal:
            raise Complaint(f"the story cannot go on, since {name} was refused for {refusal}") from None

    def set_quota(self, folder, quota_bytes):
        self.referee.quotas[folder] = quota_bytes
        self.attic.client.command("set", {"path": folder, "settings": {"quota_bytes": quota_bytes}, "create": True})

    def set_copies(self, folder, copies, sync=False):
        self.referee.copies[folder] = copies
        self.referee.synced |= {folder} if sync else set()
        self.attic.client.command("set", {"path": folder, "settings": {"copies": copies, "sync": sync}, "create": True})

    def switch_off(self, node, seconds=float("inf")):
        """Kill a node, as a power cut would. It stays off for this long, or until `switch_on`."""
        self._until(lambda: self.is_spare(node), f"{node.name} does not come back")
        self.kill_counts[node.name] += 1
        self._begin(KILL, node, self.dice, seconds, is_held=False)

    def switch_on(self, node):
        (fault,) = (each for each in self._active if each.node is node)
        fault.ends_at = 0.0

    def restart(self, node):
        """Kill a node for a few seconds, which may be more or less than the repair grace. Does not wait for it."""
        self.switch_off(node, self.dice.choice((1, 2, 3, 8)))

    def are_all_on(self):
        return not self._active and all(
            status and all(each["liveness"] == "alive" for each in status["nodes"])
            for status in self.auditor.statuses.values()
        )

    def expect_health(self, node, health):
        """Wait until a node's status has this health, apart from the nodes' own problems. Complain if it takes long.

        The status may instead say that a file cannot be read, if a machine went off just after it had taken a write.
        It may not say that changes may be missing, because `attic` has stayed on.
        """
        looks = count()

        def is_shown():
            status = self.auditor.statuses[node.name]
            if not status or is_in_doubt(status):
                return False
            shown = status["health_without_problems"] or status["health"]
            off = [each.name for each in self.nodes if not each.is_running]
            may_lack_file = any(each.node in off and not each.is_promised for each in self.ledger.changes())
            return shown == health or (shown == "data unavailable" and may_lack_file)

        self._until(lambda: is_shown() or next(looks) > _HEALTH_LOOKS_MAX, f"{node.name} does not say {health!r}")
        if not is_shown():
            self.complain(f"false status: {node.name} should say {health!r}, but says {self._last_statuses[node.name]}")

    def expect_stored(self, program):
        """Raise Complaint unless the bytes that a closed or synced file has accepted are stored, or it is reported."""
        looks, faults = count(), {}

        def is_accounted_for():
            nonlocal faults
            faults = program.unstored(program.node)
            if faults and not faults.keys() <= self._reported(program.node):
                return False
            self.auditor.counts[f"times that the {program.name}'s bytes were {'reported' if faults else 'stored'}"] += 1
            faults = {}
            return True

        def is_overdue():
            return self.auditor.statuses[program.node.name] and next(looks) > _STORING_LOOKS_MAX

        self._until(lambda: is_accounted_for() or is_overdue(), f"{program.node.name} does not answer")
        if faults:
            raise Complaint(f"accepted bytes are neither stored nor reported: {faults}")

    def _reported(self, node):
        """Return the paths that `ralnode unstored` lists. They count only while the status is not green."""
        status = self.auditor.statuses[node.name]
        answer = status and not is_green(status) and node.ask("unstored")
        return {each["path"] for each in answer["files"]} if answer else set()

    def copy_bytes(self, node):
        """Return the size of the blocks that a node's disk has as copies."""
        copies, blocks = node.disk.copies(), node.disk.blocks()
        return sum(len(blocks.get(cid, b"")) for cid in copies)

    def live_files(self, *folders):
        """Return the changes that wrote the files which are sure to be in these folders."""
        found = [each for each in self.ledger.changes() if each.is_owed and each.after != ABSENT]
        return [each for each in found if any(is_within(each.path, folder) for folder in folders)]

    def may_be_moved(self, node, folder):
        """Tell whether a folder gets no new files any more, and each change in it is promised and known to a node."""
        if folder.endswith(f"/album{self.album_number}"):
            return False
        changes = [each for each in self.ledger.changes() if is_within(each.path, folder)]
        return all(each.is_promised and self.auditor.shown(node.name, each.path) == each.after for each in changes)

    def empty_trash(self):
        """Have the owner empty the whole trash. Until now, no guaranteed version may have left it."""
        self._history.check()
        self._history.forget()
        self.kill_counts.clear()
        self.act("owner", lambda owner: owner.ask(owner.doors[0], self.attic, "empty_trash", ""))

    def settle(self):
        """Let the members rest until the pool has settled, and check what can only be checked at rest."""
        self.is_resting = True
        self._until(lambda: all(each.is_at_rest for each in self.programs), "a program gets no answer")
        for program in self.programs:
            self.expect_stored(program)
        self._settle()
        for program in self.programs:
            program.note_settled()
        self._conclude_unanswered()
        self.auditor.counts["times that the pool has settled"] += 1
        self.album_number += 1
        self.is_resting = False

    # --- the trial --------------------------------------------------------------------------------------------------

    def run(self, plan):
        """Play rounds until the next one would end further from the planned time than this one. Play at least one."""
        ends_at = time.monotonic() + 60 * plan["minutes"]
        self.start()
        while plan["goes_on"] or not self.complaints:
            began, self.round_number = time.monotonic(), self.round_number + 1
            for phase in PHASES:
                self.note(f"PHASE {phase.__name__}, round {self.round_number}")
                for program in self.programs:
                    program.turns_left = programs.TURNS_IN_A_PHASE
                phase(self)
                self.auditor.counts[phase.__name__] += 1
            if time.monotonic() + (time.monotonic() - began) / 2 > ends_at:
                break
        self.finish()

    def start(self):
        self._launch_all()
        if self.seed % 2 and not self.attic.is_old:
            self._age()
        self._activate_groups()
        self._resources.watch("the node on attic", self.attic.process)
        for mount in self._mounts:
            self._resources.watch(f"the mount on {mount.node.name}", mount.start().process)
        if not self.attic.is_old:
            self.smb = SmbMachine(self.attic.socket, program=self.attic.program).__enter__()
            self.smb.ralnode("smb", "enable")
        self.members = members.move_in(self, self._mounts)
        if not self.attic.is_old:
            self.smb.wait_for_share("home/teen", "teen")
            self.programs = programs.install(self, *self._mounts)
            self.members |= {each.name: each for each in self.programs}
        for folder in _KEPT_FOLDERS:
            self.attic.client.command("set", {"path": folder, "settings": {"keep_seconds": 30 * 86_400}})
        self.set_copies("vault", _VAULT_COPIES, sync=True)
        self._until(lambda: all(map(self._knows_everybody, self.nodes)), "the users do not reach every node")
        for program in self.programs:
            self.act(program.name, type(program).set_up)
        for member in self.members.values():
            if member.habits:
                threading.Thread(target=self._employ, args=(member,), daemon=True).start()
        self.settle()
        self._resources.measure(round_number=1)
        self._read_a_missing_file()

    def _launch_all(self):
        for node in self.nodes:
            node.launch()
        self.auditor.statuses = {}  # those of an earlier run would show all machines as on
        self._until(self.are_all_on, "the machines do not find each other")

    def _age(self):
        """Give the pool years of starts and deleted names. The audit knows every live file, so none is added."""
        end_all(self.nodes)
        with past_of({node.name: node.data for node in self.nodes}) as past:
            past.add_starts(_AGED_STARTS)
            past.add_deleted_names(_AGED_DELETED_NAMES)
        self._launch_all()
        self.auditor.counts["starts in the pool's past"] = min(len(node.disk.version_vector()) for node in self.nodes)

    def _read_a_missing_file(self):
        """Make the node import `multiformats` while it warms up, instead of in whichever round first asks for a
        missing file. The node tries such a path as a CID, and the import takes about 3 MiB.
        """
        with suppress(NotFoundError):
            list(self.attic.client.frames("/v1/read", {"ref": "missing"}))

    def finish(self):
        """Read every file through some node, judge the use of memory and descriptors, and restore the off-site copy."""
        self.settle()
        self.is_resting = True
        grown = self._resources.complaints()  # now, so that the last measurement is one at rest

        def read_all(owner):
            for change in self.live_files(*{each.path.partition("/")[0] for each in self.ledger.changes()}):
                owner.read(*owner.pick("read"), change)
                self.auditor.counts["files read back"] += 1

        self._until(self._is_idle, "requests are not answered")
        self.act("owner", read_all)
        self.complaints += grown + memory_log.complaints(self._memory_file)
        self._is_measuring = False
        if not self.attic.is_old:
            self.note("PHASE restore_the_survivors_copy")
            disaster.restore_the_survivors_copy(self, self._folder / "offsite")
        self.complaints += [f"{mount.log} has a traceback" for mount in self._mounts if "Traceback" in mount.read_log()]
        self.complaints += [f"{node.log} has a traceback" for node in self.nodes if "Traceback" in node.read_log()]
        if self.smb and "Traceback" in self.smb.read_logs():
            self.complaints.append(f"a unit of SMB has a traceback: {self.smb.read_logs()}")

    def kill(self):
        self.is_resting = self._is_killed = True
        for each in filter(None, (*self._mounts, self.smb)):
            with suppress(AssertionError):  # `finish` reports a traceback in its log
                each.__exit__()
        for program in self.programs:
            program.kill()
        super().kill()

    def result(self):
        longest = self.referee.longest_seconds
        waits = [f"{row}: {longest[row]:.0f} s ({limit} s stated)" for row, limit in LIMIT_SECONDS.items()]
        figures = [f"longest waits: {', '.join(waits)}", *self._resources.figures()]
        figures += memory_log.figures(self._memory_file)
        versions = [f"{each.name}: {each.most_versions}" for each in self.programs]
        figures.append(f"most versions of one file at rest: {', '.join(versions)}")
        return super().result() | {"requests": self.referee.counts, "figures": figures}

    def _knows_everybody(self, node):
        """The folder `vault` was made last."""
        return any(each["name"] == "vault" for each in (self.auditor.statuses[node.name] or {"entries": ()})["entries"])

    def _employ(self, member):
        try:
            member.work()
        except Exception:
            if not self._is_killed:
                self.complain(traceback.format_exc())

    def _attend_to_clients(self, now):
        for complaint in self.referee.check():
            self.complain(complaint)
        for mount in self._mounts:
            if mount.process and mount.process.poll() is not None:
                raise Complaint(f"the mount on {mount.node.name} has exited: {mount.read_log()[-600:]!r}")
        if self.round_number and self._is_measuring:
            self._resources.measure(self.round_number)
            self._memory_log.record(now - self._began, self._pids())

    def _pids(self):
        nodes = {f"the node on {node.name}": node.process.pid for node in self.nodes if node.is_running}
        return nodes | {f"the mount on {mount.node.name}": mount.process.pid for mount in self._mounts}

    def _is_idle(self):
        return self.referee.is_idle and not any(member.turn.locked() for member in self.members.values())

    def _is_settled(self):
        return super()._is_settled() and self._is_idle() and not self._unsettled()

    def _unsettled(self):
        """Describe each way in which a running node is not at its share, or a program's files are not as they should be."""
        found, total_bytes = [], 0
        for node in self.nodes:
            if not (status := self.auditor.statuses[node.name]):
                continue
            (me,) = (each for each in status["nodes"] if each["is_me"])
            copy_bytes, share_bytes = self.copy_bytes(node), 0 if node.is_laptop else me["planned_bytes"]
            total_bytes += copy_bytes
            if abs(copy_bytes - share_bytes) > _UNPLANNED_BYTES:
                found.append(f"{node.name} keeps {copy_bytes:,} bytes for a share of {share_bytes:,}")
            if me["used_bytes"] > node.capacity_bytes:
                found.append(f"{node.name} uses {me['used_bytes']:,} bytes of a capacity of {node.capacity_bytes:,}")
        wanted_bytes = self._wanted_bytes()
        if total_bytes > wanted_bytes + len(self.nodes) * _UNPLANNED_BYTES:
            found.append(f"the nodes keep {total_bytes:,} bytes, while the files and the trash need {wanted_bytes:,}")
        return found + [fault for program in self.programs for fault in program.unsettled()]

    def _wanted_bytes(self):
        """Return the size of all copies of the files and the trash. A block that versions or holes share counts once."""
        blocks = self.auditor.blocks()
        copies = {
            cid: _VAULT_COPIES if is_within(path, "vault") else COPIES
            for path, root, _ in self.attic.disk.sizes()
            if root
            for cid in self.auditor.cids_of(root)
        }
        return sum(len(blocks.get(cid, b"")) * number for cid, number in copies.items())

    def _describe_pool(self):
        return ". ".join([*self._unsettled(), super()._describe_pool()])

    def _conclude_unanswered(self):
        """Note what has become of the requests that got no clear answer. No move may have lost or doubled a file."""
        unanswered = {each.path: each for each in self.ledger.changes() if not each.is_owed}
        for path, change in unanswered.items():
            self.ledger.conclude(change, self.auditor.shown(self.attic.name, path))
        for old, new, digest in self.moves:
            # The unanswered change of the new path may also be a later write, move or deletion.
            is_interrupted = new in unanswered and unanswered[new].after == digest
            if is_interrupted and [self.ledger.latest(path).after for path in (old, new)].count(digest) != 1:
                self.complain(f"an interrupted move has not left exactly one of {old} and {new}")
        self.moves.clear()
