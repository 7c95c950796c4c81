"""The table that says which section of the manual explains each problem that the page reports.

Templates call `help_link` with a node's kind of problem, the pool's health, or the name of one of the page's own findings.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from markupsafe import Markup

from ralnode.api import ClusterStatus, Health, problems
from ralnode_ui_web.manual_html import manual_url

_SUBJECTS: Final[Mapping[str, tuple[str, ...]]] = {
    "address#the-name": (problems.ADDRESS_FAILING,),
    "clocks#a-wrong-clock": (problems.CLOCK_WRONG,),
    "disk-health#warnings": (problems.DISK_PREDICTS_FAILURE,),
    "encryption#if-the-key-file-is-lost": (problems.DISK_LOCKED,),
    "folders#settings": ("folder settings",),
    "guide/machines#add-a-machine": (Health.TOO_FEW_MACHINES,),
    "guide/machines#retire-a-machine-that-still-works": ("drained",),
    "guide/machines#when-a-machine-dies": (Health.REPAIRING, "offline"),
    "guide/planner#when-something-is-in-the-way": ("planner",),
    "guide/troubleshooting": ("other",),
    "guide/troubleshooting#a-machine-is-on-but-the-others-do-not-see-it": (
        problems.UNREACHABLE,
        problems.PUSHES_FAILING,
    ),
    "guide/troubleshooting#a-write-is-refused-for-lack-of-room": (Health.FULL, Health.NO_ROOM),
    "laptops#alarms": (problems.UNSTORED, problems.LONG_AWAY),
    "links#who-can-open-it": ("link",),
    "machines#a-cloned-machine": ("clone",),
    "machines#a-full-disk": (problems.DISK_FILLED,),
    "machines#after-a-restart": (problems.NAMES_BEHIND, problems.NAMES_IN_DOUBT, problems.LIST_WITHHELD),
    "machines#joining": ("joining",),
    "monitoring#events-and-usage": ("errors",),
    "monitoring#notifications": ("notifications",),
    "monitoring#problems": (Health.AT_RISK, problems.NAMES_STUCK, problems.NAMES_TOO_LARGE, problems.FILE_FAILING),
    "mount#when-storing-fails": problems.UNSTORED_CHANGE_KINDS,
    "mount#while-the-mount-is-down": (problems.MOUNT_DOWN, problems.STRAY_FILES),
    "offsite#if-it-stops": (problems.RESTORE_UNFINISHED,),
    "offsite#knowing-that-it-works": (problems.OFFSITE_OVERDUE,),
    "page#uploads": ("upload",),
    "plugins#services-and-node-commands": (problems.SERVICE_FAILING,),
    "recovery#a-damaged-list-of-files": (problems.NAMES_DAMAGED, problems.NAMES_MISSING, problems.NAMES_DIFFERED),
    "recovery#find-out-what-is-damaged": (Health.UNAVAILABLE,),
    "recovery#when-a-disk-fails": (problems.READ_ONLY, problems.UNREADABLE, problems.DISK_GONE, problems.COPIES_LOST),
    "smb#when-access-ends": (problems.SMB_CLOSED,),
    "upgrading#one-machine-at-a-time": ("versions",),
    "watching#what-is-left-out": problems.WATCH_KINDS,
}
TOPICS: Final = {subject: topic for topic, subjects in _SUBJECTS.items() for subject in subjects}


def help_link(subject: str) -> Markup:
    """Return a link to the section about `subject`. A plugin's or a later release's kind leads to troubleshooting."""
    return Markup('<a class="help" href="{}">Help</a>').format(manual_url(TOPICS.get(subject, TOPICS["other"])))


def subject_of(status: ClusterStatus) -> str:
    """Return the subject of the pool's headline, or "" if it reports no problem."""
    kinds = {each.kind for node in status.nodes for each in node.primary_problems if not each.is_transient}
    if status.health is Health.AT_RISK and status.stored_health is not Health.AT_RISK and len(kinds) == 1:
        return kinds.pop()
    return status.health if status.health in TOPICS else ""
