"""The steps of one `ralnode offsite restore`, in their order. Every step may be repeated after an interruption."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass, replace
from pathlib import Path

import typer

from ralnode.api import Health, LocalError, NotFoundError, RalnodeError, StorageFullError, UnavailableError, UsageError
from ralnode.cli.client import NodeClient
from ralnode.cli.confirmation import confirm
from ralnode.cli.text import count
from ralnode.util.quantities import format_size
from ralnode_offsite import household
from ralnode_offsite.caveats import is_catching_up
from ralnode_offsite.configuration import Configuration, read_configuration
from ralnode_offsite.pool_ids import ask_pool_ids
from ralnode_offsite.remaining import remaining_steps
from ralnode_offsite.restore import repository
from ralnode_offsite.restore.messages import COMMAND, DECLINED, RESTORED, Restore, RestoreParams, RestoreState
from ralnode_offsite.restore.progress import RestoreMeter, say
from ralnode_offsite.restore.repository import SavedSnapshot
from ralnode_offsite.restore.request import Request
from ralnode_offsite.restore.snapshot_tree import SnapshotTree
from ralnode_offsite.restore.transfer import Counts, Transfer
from ralnode_offsite.run import settled_status
from ralnode_offsite.variables import SetupFiles


@dataclass(frozen=True, slots=True)
class RestoreReport:
    """The result of a restore that has tried every file."""

    snapshot: str
    is_finished: bool
    files: Counts
    access: household.AccessReport | None
    """The restored users, keys and notifications, or None if none were to be restored."""
    notes: list[str]
    """Sentences on the settings that were not restored."""
    remaining_steps: list[str]
    readers: str
    """A sentence on who can read the files, if no users came with them."""
    newer_snapshots: list[str]
    """Sentences on the pool's newer snapshots, each with the command that takes it."""


def restore_pool(
    ctx: typer.Context, client: NodeClient, request: Request, files: SetupFiles, *, yes: bool
) -> RestoreReport:
    """Begin or resume a restore. Raises RalnodeError."""
    earlier = _ask(client, RestoreParams())
    untagged = request.untagged or bool(earlier and earlier.untagged)
    snapshots = repository.list_snapshots(only_untagged=untagged)
    snapshot = _choose_snapshot(snapshots, request, earlier)
    params = RestoreParams(
        "check", snapshot.short_id, request.folder, request.overwrite, request.merge, untagged=untagged
    )
    with_users = not request.no_users
    _check_knows_pool(client)
    _ask(client, params)
    with repository.open_snapshots() as mounted:
        tree = SnapshotTree(mounted, snapshot)
        say(f"{'Resuming the restore of' if earlier else 'Reading'} the {snapshot.describe()}.")
        if not snapshot.is_complete:
            say("Warning: this snapshot is incomplete, so it may lack files.")
        for line in describe_newer(snapshots, snapshot, replace(request, untagged=untagged)):
            say(line)
        tree.find(params.folder)
        settled = earlier.access if earlier else ""
        if settled:
            say(f"The users, access keys and notifications were {settled} in an earlier attempt, and stay as they are.")
        wants_users = with_users and not params.folder and settled != DECLINED
        newest = _read_household(mounted, snapshots, snapshot) if wants_users else None
        has_access = _confirm(None if settled else newest, overwrites=params.overwrites, yes=yes)
        restore = _ask(client, replace(params, action="begin"))
        if restore is None:
            raise UnavailableError("another command has given this restore up")
        is_declined = settled == DECLINED or not (with_users or settled)
        if is_declined and not settled:
            _note_access(client, restore, DECLINED)
        transfer, access = Transfer(client, tree, restore, say), None
        with _advising_to_resume(transfer.counts):
            settings, notes = _read_settings(tree, transfer), list[str]()
            transfer.make_folders()
            if newest and (has_access or settled):  # before the files, since a pool without users asks for no sign-in
                access = _restore_access(client, newest, restore)
                transfer.counts.failed_count += len(access.failures)
            if settings:
                household.restore_fewer_copies(client, settings, folder=params.folder)
            counts = transfer.counts
            say(f"Restoring {count(counts.file_count, 'file')}, {format_size(counts.size_bytes)}.")
            with RestoreMeter(ctx, counts.size_bytes) as meter:
                transfer.store_files(meter.advance)
            if settings:
                notes = _restore_settings(client, settings, restore, counts)
            if not counts.failed_count:
                # A part of a pool, or a pool without its users, must not become that pool's newest snapshot.
                if snapshot.is_complete and not (params.folder or is_declined):
                    _carry_pool_on(client, snapshots, snapshot)
                _end(client, restore)
    steps = remaining_steps(newest, files) if newest else []
    has_users = bool(newest and newest.household and newest.household.users and access and (settled or access.users))
    readers = "" if has_users else _describe_readers(client, params.folder)
    # A second restore would take the same users, and replacing them would end their new keys and sign-ins.
    newer = describe_newer(snapshots, snapshot, replace(request, untagged=untagged, no_users=True))
    return RestoreReport(snapshot.short_id, not counts.failed_count, counts, access, notes, steps, readers, newer)


def give_up(client: NodeClient, *, with_settings: bool, yes: bool) -> Restore:
    """End the unfinished restore, and return it. The restored files stay. Raises RalnodeError.

    `with_settings` opens the repository, and applies the settings that were waiting for the missing files.
    """
    restore = _ask(client, RestoreParams())
    if restore is None:
        raise NotFoundError("no restore is unfinished. Nothing was changed")
    confirm("give the restore up, so that the next off-site copy lacks the files that are still missing", yes=yes)
    if with_settings:
        snapshot = repository.choose_snapshot(repository.list_snapshots(only_untagged=False), restore.snapshot)
        with repository.open_snapshots() as mounted:
            try:
                settings = read_configuration(snapshot.paths, SnapshotTree(mounted, snapshot).read_record)
            except LocalError as error:
                say(f"Could not restore the settings of folders: {error}")
                settings = Configuration(settings={})
        report = _apply_settings(client, settings, restore, with_limits=True)
        for line in (*report.notes, *report.failures):
            say(line)
    _end(client, restore)
    return restore


def _choose_snapshot(
    snapshots: list[repository.SavedSnapshot], request: Request, earlier: Restore | None
) -> repository.SavedSnapshot:
    """Return the snapshot to restore. Raise UsageError if the owner must choose between pools.

    The newest snapshot may be that of a pool which has replaced the lost one, and an older pool may have users who
    must not get in. So neither is a safe guess.
    """
    wanted = request.snapshot or (earlier.snapshot if earlier else "")
    pools = repository.newest_of_each_pool(snapshots)
    if wanted in ("", "latest") and len(pools) > 1:
        for each in pools:
            choice = replace(request, snapshot=each.short_id)
            say(f"For the pool that ends with the {each.describe()}, run: {choice.command_line}")
        raise UsageError(f"the repository has snapshots of {len(pools)} pools, so choose one. Nothing was changed")
    chosen = repository.choose_snapshot(snapshots, wanted)
    untagged = [each for each in snapshots if each.is_complete and each.pool_ids and not each.is_tagged]
    if untagged and not earlier:
        other = replace(request, snapshot="" if chosen.is_tagged else request.snapshot, untagged=True)
        say(
            f"The {untagged[0].describe()} and earlier ones name no pool, so they belong to the pool that came "
            f"next. If they are from a lost pool that it has replaced, run instead: {other.command_line}"
        )
    return chosen


def _carry_pool_on(
    client: NodeClient, snapshots: list[repository.SavedSnapshot], restored: repository.SavedSnapshot
) -> None:
    """Adopt the ids of a restored snapshot, and those that its pool has adopted since."""
    newest = repository.newest_of_pool(snapshots, restored.pool_ids) or restored
    if ids := restored.pool_ids | newest.pool_ids:
        ask_pool_ids(client, tuple(sorted(ids)))


def _restore_settings(client: NodeClient, settings: Configuration, restore: Restore, counts: Counts) -> list[str]:
    """Apply the settings, count the refused ones as failures, and return sentences on the withheld ones.

    The limits come last, and only if nothing has failed, because they could refuse the files of the next attempt.
    """
    report = _apply_settings(client, settings, restore, with_limits=False)
    if not (counts.failed_count or report.failures):
        report = _apply_settings(client, settings, restore, with_limits=True)
    for failure in report.failures:
        say(failure)
    counts.failed_count += len(report.failures)
    return report.notes


def _apply_settings(
    client: NodeClient, settings: Configuration, restore: Restore, *, with_limits: bool
) -> household.SettingsReport:
    return household.restore_settings(
        client, settings, restore.folder, overwrite=restore.overwrites, merge=restore.merges, with_limits=with_limits
    )


def _describe_readers(client: NodeClient, folder: str) -> str:
    readers = client.command("offsite.readers", {"folder": folder})["readers"]
    return f"No users were restored. These can now read restored files: {readers}."


def _ask(client: NodeClient, params: RestoreParams) -> Restore | None:
    return client.ask(RestoreState, COMMAND, asdict(params)).unfinished


def _restore_access(client: NodeClient, newest: Configuration, restore: Restore) -> household.AccessReport:
    """Restore the users, keys and notifications only once, so that resuming brings back none that was removed since."""
    if restore.access:
        return household.recall_keys(client, newest)
    report = household.restore_access(client, newest, overwrite=restore.overwrites)
    if not report.failures:
        _note_access(client, restore, RESTORED)
    return report


def _note_access(client: NodeClient, restore: Restore, access: str) -> None:
    _ask(client, RestoreParams("note", began_unix_ms=restore.began_unix_ms, access=access))


def _end(client: NodeClient, restore: Restore) -> None:
    _ask(client, RestoreParams("end", began_unix_ms=restore.began_unix_ms))


def _check_knows_pool(client: NodeClient) -> None:
    """Raise UnavailableError if the pool may have files of which this node has not heard."""
    status = settled_status(client)
    if status.is_away or is_catching_up(status) or status.stored_health is Health.CHECKING:
        raise UnavailableError(
            "this machine does not know yet which files the pool has. Nothing was changed. See `ralnode status`"
        )


def _read_settings(tree: SnapshotTree, transfer: Transfer) -> Configuration | None:
    """Return a snapshot's configuration, or report why it is unusable. The files are worth restoring without it."""
    try:
        return read_configuration(tree.snapshot.paths, tree.read_record)
    except LocalError as error:
        transfer.fail("the settings of folders", str(error))
        return None


def _read_household(
    mounted: Path, snapshots: list[repository.SavedSnapshot], chosen: repository.SavedSnapshot
) -> Configuration | None:
    """Return the configuration of its pool's newest complete snapshot, so that old files bring back no removed user."""
    newest = repository.newest_of_pool(snapshots, chosen.pool_ids)
    if newest is None:
        say("Warning: no snapshot of this pool is complete, so no users, access keys or notifications are restored.")
        return None
    if newest != chosen:
        say(f"The newest complete one, {newest.describe()}, decides on the users.")
    try:
        return read_configuration(newest.paths, SnapshotTree(mounted, newest).read_record)
    except LocalError as error:
        raise LocalError(f"{error}. --no-users restores the files alone") from None


def _confirm(newest: Configuration | None, *, overwrites: bool, yes: bool) -> bool:
    """Ask before anybody is let in or anything is replaced. Return whether there is access to restore."""
    lines = household.describe_access(newest) if newest else []
    if lines:
        say("The newest complete snapshot also has:")
    for line in lines:
        say(f"- {line}")
    actions = ["restore all of these with the files"] if lines else []
    if overwrites:
        actions.append(
            f"replace the pool's files{', users, access keys' if lines else ''} and settings where they differ"
        )
    if actions:
        confirm(", and ".join(actions), yes=yes)
    return bool(lines)


@contextmanager
def _advising_to_resume(counts: Counts) -> Iterator[None]:
    try:
        yield
    except StorageFullError:
        left = format_size(counts.size_bytes - counts.restored_bytes - counts.skipped_bytes)
        say(f"The restore needs more room: about {left} of files are left, not counting their further copies.")
        say("What was restored stays; make room, and repeat the command to resume.")
        raise
    except RalnodeError, KeyboardInterrupt:
        say("The restore has stopped. What was restored stays; repeat the command to resume.")
        raise


def describe_newer(snapshots: Sequence[SavedSnapshot], chosen: SavedSnapshot, request: Request) -> list[str]:
    """Return a line on the pool's newest snapshot and one on its newest complete one, if they are newer than `chosen`.

    Each line ends with a command that also works once the pool has the files of `chosen`.
    """
    newer = [each for each in snapshots if each.time > chosen.time and each.belongs_to(chosen.pool_ids)]
    complete = [each for each in newer if each.is_complete]
    named = dict.fromkeys(newer[:1] + complete[:1])
    return [_describe_snapshot(each, request) for each in named]


def _describe_snapshot(snapshot: SavedSnapshot, request: Request) -> str:
    caveat = "" if snapshot.is_complete else ", which is incomplete and may lack files or have older versions of them"
    purpose = "To take its files (the replaced versions stay in the history)"
    if request.merge:  # the owner wants to keep the pool's own files
        purpose = "To add its further files (--overwrite in place of --merge also takes the changed ones)"
    command = replace(request, snapshot=snapshot.short_id, overwrite=not request.merge).command_line
    return f"This restore passes over the newer {snapshot.describe()}{caveat}. {purpose}, run: {command}"
