"""Defines problems: the typed faults that a node reports about itself, and that keep the pool from being called
healthy.

A node publishes its problems in its node record, so every machine can show them. This module lists the built-in kinds,
with the words and the advice that the status prints for each. Plugins add their own kinds with `ProblemKind`.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Final

WATCH_MISSING: Final = "watched disk missing"
WATCH_FAILED: Final = "watcher failed"
NEVER_COPIED: Final = "never copied"
LEFT_OUT: Final = "left out"
SCANNING: Final = "scanning"
WAITING: Final = "waiting"
WATCH_KINDS: Final = (WATCH_MISSING, WATCH_FAILED, NEVER_COPIED, LEFT_OUT, SCANNING, WAITING)
READ_ONLY: Final = "disk refuses writes"
UNREADABLE: Final = "disk refuses reads"
DISK_FILLED: Final = "disk full"
DISK_GONE: Final = "disk gone"
FILE_FAILING: Final = "data file failing"
DISK_KINDS: Final = (READ_ONLY, UNREADABLE, DISK_FILLED, DISK_GONE, FILE_FAILING)
DISK_PREDICTS_FAILURE: Final = "disk predicts failure"
"""A warning from SMART. It is not among `DISK_KINDS`, because the disk still works and its replicas count."""
DISK_LOCKED: Final = "disk locked"
"""Other encrypted disks of the reporting node's machine lack their key. `Problem.machines` names their nodes."""
UNREACHABLE: Final = "peer unreachable"
PUSHES_FAILING: Final = "peer takes no writes"
NAMES_STUCK: Final = "names not merging"
COPIES_LOST: Final = "copies lost"
NAMES_DAMAGED: Final = "names damaged"
NAMES_MISSING: Final = "names missing"
NAMES_DIFFERED: Final = "names differed"
NAMES_TOO_LARGE: Final = "names too large"
NAMES_BEHIND: Final = "catching up"
NAMES_IN_DOUBT: Final = "changes may be missing"
LIST_WITHHELD: Final = "list withheld"
"""WebDAV and S3 refuse listings. It always comes with `NAMES_IN_DOUBT`."""
CLOCK_WRONG: Final = "clock wrong"
MOUNT_DOWN: Final = "mount down"
ADDRESS_FAILING: Final = "address failing"
SMB_CLOSED: Final = "SMB shares closed"
STRAY_FILES: Final = "stray files"
SERVICE_FAILING: Final = "service failing"
UNSTORED: Final = "unstored"
LONG_AWAY: Final = "away too long"
MOUNT_WAITING: Final = "mount changes waiting"
MOUNT_LOST: Final = "mount changes lost"
UNSTORED_CHANGE_KINDS: Final = (MOUNT_WAITING, MOUNT_LOST)
"""The kinds whose text names the affected files. The headline and notifications show that text."""
OFFSITE_OVERDUE: Final = "off-site copy overdue"
"""A problem of the whole pool. Each node works it out and shows it as its own, and does not publish it."""
RESTORE_UNFINISHED: Final = "restore unfinished"
"""A restore from the off-site copy is running or was interrupted. Like `OFFSITE_OVERDUE`, it concerns the whole pool."""
RUNNING_KINDS: Final = (
    *DISK_KINDS,
    DISK_PREDICTS_FAILURE,
    DISK_LOCKED,
    UNREACHABLE,
    PUSHES_FAILING,
    NAMES_STUCK,
    COPIES_LOST,
    NAMES_DAMAGED,
    NAMES_TOO_LARGE,
    NAMES_BEHIND,
    NAMES_IN_DOUBT,
    LIST_WITHHELD,
    CLOCK_WRONG,
    MOUNT_DOWN,
    SMB_CLOSED,
    ADDRESS_FAILING,
)
"""The kinds that matter only while their node is online. Once it is offline, its replicas are replaced anyway."""

_ACCEPT: Final = "`ralnode verify --accept-loss` on that machine"
_LIST: Final = "`ralnode watch left-out`"
_TEXTS: Final = {
    WATCH_MISSING: ("watched folder is missing", "watched folders are missing", "mount its disk, or stop watching it with `ralnode watch remove`"),
    WATCH_FAILED: ("folder cannot be watched", "folders cannot be watched", "check its disk, and that the node's user may read it"),
    NEVER_COPIED: ("watched file was deleted before it was copied", "watched files were deleted before they were copied", f"put each file back, or remove it from the pool; {_LIST} shows how"),
    LEFT_OUT: ("watched item is not stored", "watched items are not stored", f"{_LIST} says why; fix that, or exclude each in a .ralignore file"),
    SCANNING: ("watched folder is being scanned", "watched folders are being scanned", "keep that machine on until it is done"),
    WAITING: ("watched file waits to be stored", "watched files wait to be stored", "keep that machine on until it is done"),
    READ_ONLY: ("disk refuses writes", "disks refuse writes", "check that disk (dmesg), and restart its node if this does not end"),
    UNREADABLE: ("disk cannot be read", "disks cannot be read", "check that disk (dmesg) and its cable"),
    DISK_FILLED: ("disk is full", "disks are full", "make room on it"),
    DISK_GONE: ("disk has gone", "disks have gone", "connect and mount it again; a service then restarts by itself, and any other node needs a restart"),
    DISK_LOCKED: ("disk is locked", "disks are locked", "mount the stick with the disk key, or run `sudo ralnode disk unlock` on that machine"),
    FILE_FAILING: ("file in the data folder cannot be used", "files in the data folder cannot be used", "check that disk (dmesg), the file's permissions, and the node's limits on memory and open files; the node keeps trying"),
    DISK_PREDICTS_FAILURE: ("disk may fail soon", "disks may fail soon", "replace it on that machine, or in its RAID; `ralnode smart --node NAME` shows more, and with `--dismiss` ends this warning until the disk gets worse"),
    COPIES_LOST: ("damaged block is being fetched again", "damaged blocks are being fetched again", "if this recurs, check that machine's disk"),
    UNREACHABLE: ("machine cannot be reached", "machines cannot be reached", "let TCP through to that machine's [node] transport_port (10090)"),
    PUSHES_FAILING: ("machine takes no second copies of new files", "machines take no second copies of new files", "check that machine's disk and network; unless a third machine is on, keep the originals of new files"),
    NAMES_STUCK: ("machine's changes cannot be taken in", "machines' changes cannot be taken in", "see the logs of both machines"),
    NAMES_DAMAGED: ("list of files is being repaired", "lists of files are being repaired", "keep that machine on until it is done"),
    NAMES_MISSING: ("list of files is incomplete", "lists of files are incomplete", f"switch on the other machines, or restore a backup; if the missing names are gone for good, run {_ACCEPT}"),
    NAMES_TOO_LARGE: ("list of files does not fit the capacity", "lists of files do not fit the capacity", "share more of that machine's disk with `ralnode capacity`"),
    NAMES_BEHIND: ("list of files is behind and catching up", "lists of files are behind and catching up", "keep the machines on until it is done; requests for files wait meanwhile"),
    NAMES_IN_DOUBT: ("list of files may be missing recent changes", "lists of files may be missing recent changes", "switch on the other machines and mend their problems before a two-way sync program runs; `ralnode forget` any that is gone for good"),
    LIST_WITHHELD: ("list of files is withheld from WebDAV and S3", "lists of files are withheld from WebDAV and S3", "switch on the other machines, or accept the list with `ralnode verify --accept-list` on that machine; a sync program may then delete its newer files"),
    NAMES_DIFFERED: ("file differed from another machine's list", "files differed from another machine's list", f"bring back what you miss from `ralnode ls --deleted`, then run {_ACCEPT}"),
    CLOCK_WRONG: ("clock is wrong", "clocks are wrong", "set it right on that machine: timedatectl set-ntp true"),
    MOUNT_DOWN: ("mount is down", "mounts are down", "on that machine, see `sudo journalctl -u UNIT` and run `sudo systemctl restart UNIT`; disable the unit if you no longer need it"),
    ADDRESS_FAILING: ("address of the pool needs attention", "addresses of the pool need attention", "run `ralnode address` on that machine; if another device has the name, rename that device or the pool"),
    SMB_CLOSED: ("SMB server has closed shares", "SMB servers have closed shares", "`sudo ralnode smb list` on that machine says why; they open again once the cause is gone"),
    STRAY_FILES: ("folder has files that were written while a mount was down", "folders have files that were written while a mount was down", "they are not in the pool; move them into the mount, and delete that folder"),
    SERVICE_FAILING: ("service cannot report its problems", "services cannot report their problems", "fix its plugin, or remove it"),
    UNSTORED: ("file is not in the pool yet", "files are not in the pool yet", "connect that laptop to the pool, and keep it on until `ralnode status` shows it as all stored"),
    MOUNT_WAITING: ("file in a mount waits to be stored", "files in a mount wait to be stored", "keep that mount running; `ralnode unstored` on that machine says why"),
    MOUNT_LOST: ("file in a mount has lost changes", "files in a mount have lost changes", "write each file again, then run `ralnode unstored --dismiss` on that machine"),
    LONG_AWAY: ("day has passed without contact to the pool", "days have passed without contact to the pool", "connect that laptop to the pool, or `ralnode forget` it if it is gone for good"),
    RESTORE_UNFINISHED: ("restore is unfinished", "restores are unfinished", "if it no longer runs, repeat `ralnode offsite restore`, or end it with `ralnode offsite restore --give-up`"),
    OFFSITE_OVERDUE: ("off-site copy is overdue", "off-site copies are overdue", "see `ralnode offsite`, and `sudo journalctl -u ralnode-offsite` on the machine that makes it; `ralnode offsite off` ends this warning"),
}  # fmt: skip
"""The singular wording, the plural wording and the advice for each built-in kind."""
KINDS: Final = tuple(_TEXTS)
_PLUGIN_TEXTS: Final[dict[str, tuple[str, str, str]]] = {}


@dataclass(frozen=True, slots=True)
class ProblemKind:
    """The words for a plugin's own kind of problem. `singular` and `plural` follow a count, as in "2 tapes are full"."""

    kind: str
    """The `kind` of the problems that these words describe."""
    singular: str
    """The words after a count of 1, such as `tape is full`."""
    plural: str
    """The words after any other count."""
    advice: str
    """The remedy that `ralnode doctor` and the page show."""

    def register(self) -> None:
        """Make the words known in this process, as loading the plugin does. The words of built-in kinds cannot change."""
        words = (self.singular, self.plural, self.advice)
        singular, plural, advice = (str(each).encode(errors="replace").decode() for each in words)
        _PLUGIN_TEXTS[self.kind] = (singular, plural, advice)


@dataclass(frozen=True, slots=True)
class Problem:
    """One kind of problem on one node, with a count. Later releases and plugins add kinds, so `kind` may be any
    text.
    """

    kind: str
    """A short label, such as `disk full` or `clock wrong`. Later releases and plugins may add others."""
    count: int = 1
    """A number whose unit depends on `kind`, such as files, peers or days; 1 if there is nothing to count."""
    text: str = ""
    """An example or the cause. It is cut short, or empty, when the node's record has no room."""
    is_lower_bound: bool = False
    """Whether the true number may be higher than `count`."""
    is_transient: bool = False
    """Whether the problem ends without anybody's help while the node runs."""
    words: ProblemKind | None = field(default=None, compare=False)
    """The words for a plugin's kind, if the node that made the status has that plugin. Only the node sets this."""
    is_consequence: bool = False
    """Whether it only follows from a wrong clock that the status names, and so is not shown. Only the node sets this."""
    machines: tuple[str, ...] = ()
    """For `changes may be missing`, the names of the absent machines. Empty if they are online, or are not reported.
    For `disk locked`, the names of the locked nodes.
    """
    since: str = ""
    """For `changes may be missing`, the time of the last contact in that machine's time zone, if it is reported."""

    @property
    def missed_changes(self) -> str:
        """Return the words that follow the machine's name instead of `summary`, or "" if the problem names no time."""
        return f"may lack changes made since {self.since}" if self.since else ""

    @property
    def summary(self) -> str:
        """Return the count in words: `at least 3 watched files wait to be stored`."""
        one, many, _ = self._texts()
        return f"{'at least ' * self.is_lower_bound}{self.count:,} {one if self.count == 1 else many}"

    @property
    def advice(self) -> str:
        return self._texts()[2]

    def with_words(self) -> Problem:
        """Attach the words of its plugin, for readers of the status that have not loaded the plugin."""
        if self.kind in _TEXTS or self.kind not in _PLUGIN_TEXTS:
            return self
        return replace(self, words=ProblemKind(self.kind, *_PLUGIN_TEXTS[self.kind]))

    def _texts(self) -> tuple[str, str, str]:
        if self.words:
            return self.words.singular, self.words.plural, self.words.advice
        unknown = (f"problem ({self.kind})", f"problems ({self.kind})", "run `ralnode doctor` on that machine")
        return _TEXTS.get(self.kind) or _PLUGIN_TEXTS.get(self.kind, unknown)
