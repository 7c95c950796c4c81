"""Words the errors with which every entrance refuses a write for lack of room. It does not decide when to raise them."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass

from ralnode.api import StorageFullError
from ralnode.api.policy import QuotaError
from ralnode.engine.blockmap.trash_size import estimate_snapshots, estimate_trash
from ralnode.engine.health.room_remedies import RemedyFinder, advise_on_snapshots, advise_on_trash
from ralnode.engine.pool_view import PoolView
from ralnode.files.write.local_space import LocalSpace
from ralnode.files.write.room_account import RoomAccount
from ralnode.files.write.space_request import SpaceRequest
from ralnode.files.write.stalls import describe_stall, offline_advice
from ralnode.files.write.unfinished import UploadEvictor
from ralnode.room_balance import BytesByCopies
from ralnode.util.quantities import format_size


@dataclass(frozen=True, eq=False, repr=False)
class Refusals:
    """Builds the refusals of one node, with the remedies that would help."""

    engine: PoolView
    room: RoomAccount
    space: LocalSpace
    upload_evictor: UploadEvictor

    def for_lack_of_room(
        self,
        request: SpaceRequest,
        missing_bytes: int,
        uncommitted: BytesByCopies,
        *,
        is_upper_bound: bool = False,
        fits_pool: bool = False,
    ) -> StorageFullError:
        """Return the error for a write that does not fit.

        `missing_bytes` is the size of the files that a user would have to delete, and `uncommitted` the room that this
        write and the other open ones need beside the pool's files. `fits_pool` means that the pool has the room, but this
        node cannot pass enough blocks on.
        """
        is_disk_full = self.space.is_disk_full()
        no_room = f"there is no room for {request.destination.path or 'this upload'}"
        if self.engine.is_away():
            return StorageFullError(
                f"{no_room} on this laptop, which is away from its pool. "
                "Nothing was stored. Connect it, or give it more space for waiting files (ralnode capacity)"
            )
        if fits_pool and not is_disk_full:
            return StorageFullError(f"{no_room}: {describe_stall(self.engine)}")
        missing = f"{'up to ' if is_upper_bound else ''}{format_size(missing_bytes)} are missing"
        copies = self.room.balance().capped(request.destination.policy.copies)
        if copies > 1:
            missing += f" for {copies} copies of it"
        advice = self._advise(uncommitted, is_disk_full=is_disk_full)
        if request.can_link and not self.room.has_peers():
            advice += " `ralnode add --link` shares it from where it is."
        return StorageFullError(f"{no_room}: {missing}. Nothing was stored. {advice.removesuffix('.')}")

    def for_uncertain_quota(self, path: str, folder: str, most_charged_bytes: int) -> QuotaError:
        """Return the error for a write that would evict something, although a folder's quota may still refuse it."""
        return QuotaError(
            f"there is no room for {path} unless old trash or idle uploads go. They were kept, because "
            f"with up to {format_size(most_charged_bytes)} it may exceed the quota of {folder}. Nothing was stored. "
            f"{self.upload_evictor.advice()}{self._trash_advice()}You can also raise that quota (ralnode set --quota)",
            folder,
        )

    def _advise(self, uncommitted: BytesByCopies, *, is_disk_full: bool) -> str:
        engine = self.engine
        uploads = self.upload_evictor.advice()
        content = Counter(self.room.content()) + Counter(uncommitted)
        offers = self.room.current_offers().by_node  # a write that barely fails may fit the recent ones
        if offers and not is_disk_full:
            trash = estimate_trash(engine.table, engine.content_set)
            snapshots = estimate_snapshots(engine.table, engine.content_set)
            finder = RemedyFinder(engine.storing_members(), offers, content, trash, snapshots=snapshots)
            if remedies := finder.find():
                return uploads + " ".join(each.sentence for each in remedies)

        # This node's own store is the limit.
        disk = ""
        remedy = f"raise the capacity of {engine.me.name} (ralnode capacity)"
        if is_disk_full:
            disk = f"The disk of {engine.me.name} is full, apart from what `[node] disk_floor` keeps free. "
            remedy = "make room on that disk"
        return (
            f"{disk}{offline_advice(engine)}{uploads}{self._trash_advice()}{self._snapshot_advice()}"
            f"You can {remedy}, or delete other files for good (ralnode rm --now)."
        )

    def _snapshot_advice(self) -> str:
        snapshots = estimate_snapshots(self.engine.table, self.engine.content_set)
        return f"{advise_on_snapshots(snapshots).sentence} " if snapshots else ""

    def _trash_advice(self) -> str:
        trash = estimate_trash(self.engine.table, self.engine.content_set)
        return f"{advise_on_trash(trash).sentence} " if trash else ""
