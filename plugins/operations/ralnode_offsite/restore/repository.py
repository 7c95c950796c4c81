"""Lists the pool's snapshots in a restic repository, and opens them for reading through one `restic mount`.

Unlike `restic dump`, a mount lets a resumed restore skip files without downloading them. Nothing here takes a lock or
writes, so the repository may be read-only.
"""

from __future__ import annotations

import os
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path
from typing import Any, Final

from ralnode.api import LocalError, NotFoundError, UsageError
from ralnode.cli import system
from ralnode_offsite import restic
from ralnode_offsite.pool_ids import POOL_ID

_POLL_SECONDS: Final = 0.05
_NAMED_SNAPSHOTS_MAX: Final = 5


@dataclass(frozen=True, slots=True)
class SavedSnapshot:
    """A snapshot that `ralnode offsite run` has made."""

    id: str
    time: datetime
    is_complete: bool
    tree: str
    """The id of the blob that lists the top folder."""
    paths: tuple[str, ...]
    uid: int
    """The user who made the snapshot. Files without a stored owner appear as that user's; likewise for `gid`."""
    gid: int
    pool_ids: frozenset[str]
    """The ids of the pool that it belongs to (pool_ids.py). They are empty for the pool of the untagged snapshots."""
    is_tagged: bool
    """Whether it names its pool itself."""

    @property
    def short_id(self) -> str:
        return self.id[:8]

    @property
    def unix_ms(self) -> int:
        return round(self.time.timestamp() * 1000)

    def belongs_to(self, pool_ids: frozenset[str]) -> bool:
        """Tell whether the snapshot is of the pool with these ids, or of a pool that has adopted one of them."""
        return self.pool_ids == pool_ids or bool(self.pool_ids & pool_ids)

    def describe(self) -> str:
        return f"snapshot {self.short_id} of {self.time.astimezone():%Y-%m-%d %H:%M}"


def list_snapshots(*, only_untagged: bool) -> list[SavedSnapshot]:
    """Return the snapshots of all pools, newest first. Raises LocalError.

    Untagged snapshots belong to the pool that first tagged one, which is usually the same pool after an upgrade.
    With `only_untagged` they are a pool of their own, and the others are left out.
    """
    found = [_parse_snapshot(each) for each in restic.query("snapshots", "--host=ralnode")]
    found.sort(key=lambda each: each.time, reverse=True)
    tagged = [each for each in found if each.is_tagged]
    if only_untagged or not tagged:
        return [each for each in found if not each.is_tagged]
    first_pool_ids = tagged[-1].pool_ids
    return [each if each.is_tagged else replace(each, pool_ids=first_pool_ids) for each in found]


def _parse_snapshot(listed: Mapping[str, Any]) -> SavedSnapshot:
    tags = listed.get("tags") or ()
    pool_ids = frozenset(filter(POOL_ID.fullmatch, tags))
    return SavedSnapshot(
        listed["id"],
        datetime.fromisoformat(listed["time"]),
        "complete" in tags,
        listed["tree"],
        tuple(listed["paths"]),
        listed.get("uid", 0),
        listed.get("gid", 0),
        pool_ids,
        is_tagged=bool(pool_ids),
    )


def newest_of_pool(snapshots: Sequence[SavedSnapshot], pool_ids: frozenset[str]) -> SavedSnapshot | None:
    """Return the newest complete snapshot of a pool, or of the pool that has adopted its ids."""
    for each in snapshots:
        if each.is_complete and each.belongs_to(pool_ids):
            return each
    return None


def newest_of_each_pool(snapshots: Sequence[SavedSnapshot]) -> list[SavedSnapshot]:
    """Return each pool's newest complete snapshot, newest first."""
    pools = {each.pool_ids for each in snapshots}
    newest = {newest_of_pool(snapshots, pool_ids) for pool_ids in pools}
    return [each for each in snapshots if each in newest]


def choose_snapshot(snapshots: Sequence[SavedSnapshot], wanted: str) -> SavedSnapshot:
    """Return the snapshot whose id begins with `wanted`, or the newest complete one for "" and `latest`."""
    latest = ", ".join(each.describe() for each in snapshots[:_NAMED_SNAPSHOTS_MAX])
    advice = f"Nothing was changed. The newest choices for --snapshot: {latest}" if latest else "Nothing was changed"
    if wanted in ("", "latest"):
        if newest := newest_of_each_pool(snapshots):
            return newest[0]
        raise NotFoundError(f"the repository has no complete snapshot of a pool. {advice}")
    matches = [each for each in snapshots if each.id.startswith(wanted)]
    if not matches:
        raise NotFoundError(f"the repository has no snapshot {wanted!r} of a pool. {advice}")
    if len(matches) > 1:
        raise UsageError(f"several snapshots begin with {wanted!r}. {advice}")
    return matches[0]


@contextmanager
def open_snapshots() -> Iterator[Path]:
    """Yield a folder that has each snapshot under its short id, for this process alone. Raises RalnodeError.

    The mount is detached as soon as it is open. So it ends with this process, even after a kill, and restic with it.
    """
    fusermount = system.find_fusermount()
    with ExitStack() as stack:
        try:
            with _mount_point(fusermount) as folder:
                command = ["restic", "mount", "--no-lock", "--no-default-permissions", str(folder)]
                stderr = stack.enter_context(restic.relay_stderr([]))
                # If this process is killed early, restic ends when it writes its greeting to the pipe.
                process = stack.enter_context(
                    subprocess.Popen(
                        command,
                        env=restic.environment(),
                        stdin=subprocess.DEVNULL,
                        stdout=subprocess.PIPE,
                        stderr=stderr,
                    )
                )
                stack.callback(process.kill)
                while not (folder / "ids").exists():  # a large index may take any time to download
                    if process.poll() is not None:
                        raise LocalError("restic could not mount the repository. Nothing was changed")
                    time.sleep(_POLL_SECONDS)
                descriptor = os.open(folder / "ids", os.O_PATH)
                stack.callback(os.close, descriptor)
                stack.callback(process.kill)  # before the mount ends, or restic complains that it cannot unmount
        except OSError as error:
            raise LocalError(f"cannot mount the repository: {error.strerror}. Nothing was changed") from None
        yield Path(f"/proc/self/fd/{descriptor}")


@contextmanager
def _mount_point(fusermount: str) -> Iterator[Path]:
    """Yield a private folder. Afterwards detach what is mounted there, and remove the folder."""
    folder = Path(tempfile.mkdtemp(prefix="ralnode-restore-"))
    try:
        yield folder
    finally:
        subprocess.run([fusermount, "-u", "-z", folder], env=system.environment(), capture_output=True, check=False)
        with suppress(OSError):
            folder.rmdir()
