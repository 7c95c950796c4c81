"""`DiskHealth` records what is wrong with the store's disk at present, in the words that the status shows. The writer,
the index and `DiskMonitor` set its fields, and `SpaceAccount.usage` reports them. The errors for failed reads and
failed fsyncs are defined here too.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final

from ralnode.api import StorageError

REBUILD: Final = "Stop the node and run `ralnode rebuild-index`"
CHECK_DISK: Final = "Check the disk and its cables"


class UnreadableError(StorageError):
    """A read failed for a reason that says nothing about the stored bytes, so a later read may succeed."""

    def __init__(self, reason: str, remedy: str = CHECK_DISK, *, segments: Collection[int] = ()) -> None:
        super().__init__(f"the disk cannot be read: {reason}. No block was deleted. {remedy}.")
        self.reason = reason
        self.segments = segments
        """The segments in which the read failed. It is empty if another file failed."""


class SyncError(OSError):
    """An fsync failed. The kernel may have dropped the data, and a second fsync would then report success."""


@contextmanager
def syncing() -> Iterator[None]:
    """Turn every OSError into SyncError, so that not even a full disk makes the caller try again."""
    try:
        yield
    except OSError as error:
        raise SyncError(*error.args) from error


@dataclass(slots=True)
class DiskHealth:
    """Each string gives the reason for one kind of fault, or is empty. The object outlives a rebuild of the index."""

    failed_write: str = ""
    """A write or an fsync has left the disk in an unknown state. This lasts until the next start."""
    refused_write: str = ""
    """A write met a passing condition and was undone. This lasts until a test write succeeds."""
    full_write: str = ""
    """A write found no space. Other changes are still tried, since deleting must work. A test write ends this too."""
    failed_read: str = ""
    """The latest read that has failed. This lasts until every file that failed a read can be read again."""
    failed_probe: str = ""
    """The periodic probe could not read any segment."""
    hung_write: str = ""
    hung_read: str = ""
    reopening: str = ""
    """The store is closed while its index is checked and rebuilt."""
    is_index_suspect: bool = False
    """The index seems to be corrupt. Any thread may set this."""
    is_index_inconsistent: bool = False
    """Rows that were read without an error contradict each other, which is proof of damage."""
    may_rebuild: bool = True
    """A running store rebuilds its index only once, since the disk or the memory must be bad if it is needed again."""

    @property
    def will_rebuild(self) -> bool:
        """Tell whether the store deals with a corrupt index by itself. It never writes again after a failed write."""
        return self.may_rebuild and not self.failed_write

    @property
    def index_remedy(self) -> str:
        if self.failed_write:  # a disk that fails makes a sound index look corrupt, and a start checks it anyway
            return f"{CHECK_DISK}, then restart the node"
        return "The node checks it by itself; see `ralnode status`" if self.will_rebuild else REBUILD

    @property
    def index_damage(self) -> str:
        if not self.is_index_suspect:
            return ""
        return "index.db cannot be read properly" + ("" if self.will_rebuild else "; run `ralnode rebuild-index`")

    @property
    def read_only_reason(self) -> str:
        lasting = self.failed_write or self.reopening or self.index_damage
        return lasting or self.hung_write or self.hung_read or self.refused_write

    @property
    def unreadable_reason(self) -> str:
        return self.reopening or self.hung_read or self.failed_read or self.failed_probe
