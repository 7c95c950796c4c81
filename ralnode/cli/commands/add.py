"""Implements `ralnode add`, which uploads local files to the node on this machine and can wait for their copies."""

from __future__ import annotations

import dataclasses
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Annotated, Any, Final

import typer

from ralnode import api
from ralnode.api import LocalError, NotFoundError, RalnodeError, UnavailableError, UsageError
from ralnode.cli.advice import with_sudo
from ralnode.cli.answer_output import show_added
from ralnode.cli.chunk_options import ChunkSize, Exclude, Hidden, MaxLinks, NoRalignore, ProfileName, RawLeaves
from ralnode.cli.client import NodeClient
from ralnode.cli.context import global_options, node_client
from ralnode.cli.destination_options import Copies, Name, Priority, Replace, To, destination_params
from ralnode.cli.exclude_checks import select_paths
from ralnode.cli.move_originals import Originals, check_movable
from ralnode.cli.path_arguments import file_path
from ralnode.cli.plugin_options import PluginOptions
from ralnode.cli.progress import Meter
from ralnode.cli.text import argument, clean, count
from ralnode.cli.upload import Sender
from ralnode.dag.profile import V1_2025
from ralnode.localfs.excludes import IGNORE_FILE, Excludes
from ralnode.protocol.adds import AddedAnswer, CopiesAnswer, SkippedFile
from ralnode.util.phrases import listed
from ralnode.util.quantities import format_size

_POLL_SECONDS: Final = 0.5
_EXAMPLES_MAX: Final = 5
_STUCK_MAX: Final = 20
"""The most polls in a row that may find no place for a copy. One is not enough, since plans may still change."""


def command(
    ctx: typer.Context,
    *,
    paths: Annotated[
        list[Path], typer.Argument(metavar="PATH…", parser=file_path, help="Files and folders, or CIDs with --from.")
    ],
    plugin_options: PluginOptions,
    name: Name = "",
    to: To = "",
    mirror: Annotated[
        bool, typer.Option("--mirror", help="Remove files there that are no longer in the folder you add.")
    ] = False,
    replace: Replace = False,
    keep_both: Annotated[
        bool, typer.Option("--keep-both", help="Never replace: a file whose name is taken gets a number.")
    ] = False,
    move: Annotated[
        bool, typer.Option("--move", help="Remove each original once its copies are made. Implies --keep-both.")
    ] = False,
    checksum: Annotated[
        bool, typer.Option("--checksum", help="Read every file, also those that look unchanged.")
    ] = False,
    exclude: Exclude = None,
    no_ralignore: NoRalignore = False,
    copies: Copies = None,
    priority: Priority = None,
    hidden: Hidden = None,
    link: Annotated[
        bool, typer.Option("--link", help="Read the file where it is, and store only the copies that belong here.")
    ] = False,
    wait: Annotated[bool, typer.Option("--wait", help="Return once every copy is made.")] = False,
    profile: ProfileName = V1_2025.name,
    chunk_size: ChunkSize = None,
    max_links: MaxLinks = None,
    raw_leaves: RawLeaves = None,
) -> None:
    """The node on this machine stores the files and copies them to the others. If interrupted, run the same command again to
    resume. With --link the node reads the file where it is and stores only its share of the copies; it needs permission
    to read the file.

    With --from it fetches CIDs and checks every block: with `--from ipfs` from the IPFS nodes in your network that have them, directly
    from nodes whose addresses you give (repeat --from for several), or over HTTP from a trustless gateway (--from http://ADDRESS:8080). That of
    a Kubo serves only its own machine by default.

    Add the same folder again to bring the pool up to date: files that have changed get a new version, and the versions before are
    kept for 30 days, or as set with `ralnode set --keep`. If the folder was made anew, older files of the same names move aside.

    What .ralignore files name is left out. So are system files, private keys and files that only their owner may read, if they are
    at or below a dot name. Files that cannot be stored are listed, the others are added, and the exit code is not 0.

    \b
    Examples:
      ralnode add holiday
      ralnode add *.iso --copies 3
      ralnode add scan.pdf --to papers/2026
      ralnode add camera --move
      ralnode add code --exclude '*.o' --exclude build/
      ralnode add /srv/films --link --priority 5
      ralnode add --from ipfs bafybeid… --name photos
    """
    if name and len(paths) > 1:
        raise UsageError("--name works with one path only; leave it out, or add the paths one by one")
    _refuse_together({"--move": move, "--keep-both": keep_both}, {"--replace": replace, "--mirror": mirror})
    _refuse_together({"--move": move}, {"--link": link})
    optional = {
        "profile": profile,
        "chunk_size": chunk_size,
        "max_links": max_links,
        "raw_leaves": raw_leaves,
        "mirror": mirror or None,
        "keep_both": keep_both or move or None,
        "checksum": checksum or move or None,
    }
    given: dict[str, Any] = destination_params(name, to, copies, priority, replace=replace)
    given |= {key: value for key, value in optional.items() if value is not None}
    pulled = plugin_options(given)
    client = node_client(ctx)
    if pulled is not None:
        for answer in pulled:
            show_added(ctx, answer, format_added)
            if wait:
                await_copies(ctx, client, answer, copies)
        return
    paths = select_paths(exclude or (), paths)
    excludes = Excludes.of(exclude or (), obeys_files=not no_ralignore)
    given |= _mark_params(client)  # every path follows the moves from now on
    _LocalAdd(ctx, given, excludes, hidden=hidden, link=link, wait=wait, move=move).run(paths)


def _mark_params(client: NodeClient) -> dict[str, int]:
    """Return the parameter with which later requests follow the moves of folders from now on, if the node offers it."""
    answer = client.command("renamed_path", {"path": ""})
    return {"mark": answer["mark"]} if "mark" in answer else {}


def _refuse_together(these: dict[str, object], those: dict[str, object]) -> None:
    """Raise UsageError if a flag of `these` and a flag of `those` are both set."""
    one, other = (next(filter(options.get, options), "") for options in (these, those))
    if one and other:
        raise UsageError(f"{one} and {other} do not go together; leave one of them out. Nothing was added")


@dataclasses.dataclass(frozen=True, slots=True)
class _LocalAdd:
    """One run of `ralnode add` on local paths. `params` is the query for the node; the flags are the command's own."""

    ctx: typer.Context
    params: dict[str, Any]
    excludes: Excludes
    hidden: bool | None
    link: bool
    wait: bool
    move: bool

    def run(self, paths: Sequence[Path]) -> None:
        """Add each path that can be added, then raise RalnodeError if anything is missing."""
        answers, errors = list[AddedAnswer](), list[RalnodeError]()
        for path in paths:
            try:
                answers.append(self._add(path))
            except KeyboardInterrupt:
                typer.echo(f"interrupted at {clean(str(path))}; run the same command again to resume", err=True)
                raise
            except RalnodeError as error:
                errors.append(error)
                if isinstance(error, UnavailableError):  # the other paths would fare no better
                    break
        if len(answers) > 1 and not global_options(self.ctx).json:
            typer.echo(f"{len(answers):,} added, {format_size(sum(each.size_bytes for each in answers))} in total")
        if errors:
            messages = list(dict.fromkeys(each.without_outcome if answers else str(each) for each in errors))
            if len(paths) > 1:
                messages[0] = f"{len(paths) - len(answers):,} of {len(paths):,} paths are not done: {messages[0]}"
            errors[0].args = ("; ".join(messages),)
            raise errors[0]
        self._check_complete(answers)

    def _add(self, path: Path) -> AddedAnswer:
        sender = Sender(self.ctx, path, self.params)
        if self.move:
            check_movable(path)
        answer = sender.send(hidden=self.hidden, link=self.link, excludes=self.excludes, is_move=self.move)
        _print_left_out(answer.left_out, lists_all_hidden=self.hidden is None)
        try:
            if self.move:
                answer = self._remove_originals(sender, answer)
        finally:
            show_added(self.ctx, answer, self._format)
        if self.wait and not self.move:
            await_copies(self.ctx, node_client(self.ctx), answer, self.params.get("copies"))
        return answer

    def _format(self, answer: AddedAnswer) -> str:
        """Describe an add, without suggesting --mirror where the pool is meant to have more than the folder."""
        has_more = self.params.get("keep_both") or answer.moved_aside
        return format_added(dataclasses.replace(answer, missing_count=0) if has_more else answer)

    def _remove_originals(self, sender: Sender, answer: AddedAnswer) -> AddedAnswer:
        """Wait for all copies, then remove the local files of `--move` and note the outcome in the answer."""
        try:
            path = await_copies(self.ctx, node_client(self.ctx), answer, self.params.get("copies"), self.move)
        except UnavailableError as error:
            raise UnavailableError(f"no original of {answer.path} was removed: {error}") from error
        movable = sender.stored
        if (
            self.excludes.obeys_files and not self.hidden
        ):  # without its rules, the next move would take what they exclude
            movable = [item for item in movable if item.path[-1:] != (IGNORE_FILE,)]
        untrusted_bytes = sum(item.stamp.size_bytes for item in movable if not item.is_stamp_trusted)
        with Meter(self.ctx, f"checking {answer.path}", untrusted_bytes or None) as meter:
            originals = Originals(movable, partial(sender.current_root, advance=meter.advance))
            originals.remove(sender.stored_roots)
        for each in originals.kept:
            typer.echo(clean(f"not removed: {each.path or answer.path} ({each.reason})"), err=True)
        return dataclasses.replace(
            answer, path=path, originals_removed_count=originals.removed_count, originals_kept=tuple(originals.kept)
        )

    def _check_complete(self, answers: Sequence[AddedAnswer]) -> None:
        """Raise LocalError if a file or folder is missing from the pool, or an original could not be removed."""
        # After waiting, a script may go on to delete the whole folder.
        kinds = ("failed", "hidden", "data folder", "mount") if self.wait or self.move else ("failed",)
        if missing_count := sum(each.kind in kinds for answer in answers for each in answer.left_out):
            raise LocalError(
                f"{count(missing_count, 'item')} of it {'is' if missing_count == 1 else 'are'} not in the pool, see above"
            )
        if kept := sum(len(answer.originals_kept) for answer in answers):
            raise LocalError(f"{count(kept, 'original')} could not be removed, see above")


def _print_left_out(left_out: Sequence[SkippedFile], *, lists_all_hidden: bool) -> None:
    """List every failure, and some examples of what was left out on purpose. `lists_all_hidden` is for hidden entries
    that the user has not chosen to leave out.
    """
    by_reason: dict[str, list[str]] = {}
    for each in left_out:
        if each.kind == "failed" or (each.kind == "hidden" and lists_all_hidden):
            typer.echo(clean(f"left out: {each.path} ({each.reason})"), err=True)
        else:
            by_reason.setdefault(each.reason, []).append(each.path)
    for reason, paths in by_reason.items():
        more = f" and {len(paths) - _EXAMPLES_MAX:,} more" if len(paths) > _EXAMPLES_MAX else ""
        typer.echo(f"left out: {', '.join(map(clean, paths[:_EXAMPLES_MAX]))}{more} ({reason})", err=True)


def await_copies(
    ctx: typer.Context,
    client: NodeClient,
    added: AddedAnswer,
    requested_copies: int | None = None,
    is_move: bool = False,
) -> str:
    """Wait until the nodes confirm the copies that were asked for, and the copies that each file's policy requires.
    Raise UnavailableError if there are too few machines or too little space for all of them. Return the path, which may
    have been moved meanwhile.

    A move that asks for no number of copies is content with one copy in a pool that has one storing member.
    """
    total_bytes = left_bytes = stuck = 0
    path, mark_params = added.path, _mark_params(client)
    has_named_absent = False
    with Meter(ctx, f"copying {added.path}", None) as meter:
        while True:
            found = None
            with suppress(NotFoundError):
                found = client.ask(CopiesAnswer, "copies", {"path": path})
            present = client.command("renamed_path", {"path": added.path, **mark_params})["path"]
            if present != path:  # the answer may be about another folder
                path = present
                continue
            if found is None:
                raise NotFoundError(f"{path} was removed while it was copied")
            if is_move and requested_copies is None and found.has_only_copy:
                return path
            least = requested_copies or 0
            if found.is_complete and found.copies >= least:
                return path
            status, top = client.ask(api.ClusterStatus, "status"), path.partition("/")[0]
            health = next((entry.health for entry in status.entries if entry.name == top), None)
            wanted = max(least, found.wanted_copies)
            if not has_named_absent and (absence := _describe_absence(status, wanted)):
                meter.tell(absence)
                has_named_absent = True
            is_lost = health is api.Health.UNAVAILABLE and not found.copies
            is_short = (
                is_lost
                or health in (api.Health.TOO_FEW_MACHINES, api.Health.NO_ROOM)
                or _count_expected(status) < wanted
            )
            has_no_place = is_short and not 0 < status.deficit_bytes < left_bytes
            stuck, left_bytes = stuck + 1 if has_no_place or found.is_complete else 0, status.deficit_bytes
            if stuck > _STUCK_MAX:
                from ralnode.status.text import full_text  # most adds never load the status's classes

                raise UnavailableError(
                    f"{path} was added, but not all of its {wanted} copies can be made now. {full_text(status)}"
                )
            total_bytes = max(total_bytes, status.deficit_bytes)
            what = f"copying {path}" if status.deficit_bytes else status.sentence
            meter.at(total_bytes - status.deficit_bytes, total_bytes, what)
            time.sleep(_POLL_SECONDS)


def _describe_absence(status: api.ClusterStatus, wanted_copies: int) -> str:
    """Name the offline machines if the copies need one of them, or return an empty string. After `stop --away`, the
    wait for such a machine can last hours.
    """
    names = sorted(node.name for node in status.storing_nodes if node.repair_in_seconds)
    online_count = _count_expected(status) - len(names)
    if not names or online_count >= wanted_copies:
        return ""
    verb = "is" if len(names) == 1 else "are"
    return f"waiting for {listed(names)}, which {verb} offline. You can press Ctrl-C, and repeat the command later"


def _count_expected(status: api.ClusterStatus) -> int:
    """Count the storing nodes that are online, or whose return the pool still waits for."""
    return sum(node.liveness.is_live or bool(node.repair_in_seconds) for node in status.storing_nodes)


def format_added(answer: AddedAnswer) -> str:
    """Describe the result of an add for people. `ralnode import` prints its results in the same form."""
    kept = " by reference" if answer.is_linked else ""
    again = f", {format_size(answer.reused_bytes)} already here" if answer.reused_bytes else ""
    what = f"{count(answer.file_count, 'file')}, " if answer.file_count and answer.is_folder else ""
    lines = [
        f"{_choose_verb(answer)} {clean(answer.path)}  {what}{format_size(answer.size_bytes)}{kept}{again}",
        *_changes(answer),
    ]
    if 0 < answer.machine_count < answer.copies:
        machines, copies = count(answer.machine_count, "machine"), count(answer.machine_count, "copy", "copies")
        lines.append(f"only {machines}: {copies} for now")
    if answer.is_away:
        lines.append("this laptop is away: the pool gets it when the laptop is back")
    if answer.lacking_bytes:
        lines.append(
            with_sudo(
                f"there is no room for {format_size(answer.lacking_bytes)} of further copies: `ralnode status` says what helps"
            )
        )
    return "\n".join(lines)


def _choose_verb(answer: AddedAnswer) -> str:
    if answer.changed_count or answer.removed_count or (answer.new_count and answer.same_count):
        return "updated"
    return "unchanged:" if answer.same_count and not answer.new_count else "added"


def _changes(answer: AddedAnswer) -> Iterator[str]:
    """Yield lines about the files that were renamed, changed or removed by the add."""
    for text, renamed in (("the older {} is now {}", answer.moved_aside), ("{} is stored as {}", answer.stored_as)):
        for each in renamed[:_EXAMPLES_MAX]:
            yield "kept both: " + text.format(clean(each.path), clean(each.new_path))
        if len(renamed) > _EXAMPLES_MAX:
            yield f"and {len(renamed) - _EXAMPLES_MAX:,} more like these"
    for each in answer.moved_folders:
        yield f"{clean(each.path)} was moved meanwhile, and is now {clean(each.new_path)}"
    if answer.originals_removed_count:
        yield f"{count(answer.originals_removed_count, 'original')} removed"
    if answer.changed_count or (answer.new_count and answer.same_count):
        counts = (("new", answer.new_count), ("changed", answer.changed_count), ("unchanged", answer.same_count))
        summary = ", ".join(f"{number:,} {what}" for what, number in counts if number)
        hint = with_sudo(f"to see old versions: ralnode log {argument(answer.path)}") if answer.changed_count else ""
        yield "; ".join(filter(None, (summary, hint))) if answer.is_folder else hint
    if answer.removed_count:
        yield f"{count(answer.removed_count, 'file')} moved to the trash: no longer in your folder"
    elif answer.missing_count:
        is_one = answer.missing_count == 1
        yield (
            f"{count(answer.missing_count, 'file')} {'is' if is_one else 'are'} no longer in your folder, but {'stays' if is_one else 'stay'} "
            f"in {clean(answer.path)}; to remove {'it' if is_one else 'them'}: --mirror"
        )
