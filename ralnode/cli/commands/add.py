"""`ralnode add`."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Annotated, Any, Final

import typer
from rich.text import Text

from ralnode.api import ClusterStatus, Health, LocalError, NotFoundError, UnavailableError, UsageError
from ralnode.api.quantities import format_size
from ralnode.cli.client import NodeClient
from ralnode.cli.context import global_options, node_client
from ralnode.cli.cutting import ChunkSize, Hidden, MaxLinks, ProfileName, RawLeaves
from ralnode.cli.packing import pack, survey
from ralnode.cli.placing import Copies, Name, Priority, Replace, To, placed
from ralnode.cli.progress import Meter, results
from ralnode.cli.pulling import pull, refuse_with_from
from ralnode.cli.text import clean, count, quoted
from ralnode.compat.cli.output import show_added
from ralnode.dag.profile import V1_2025
from ralnode.node.add.model import Item
from ralnode.node.add.tree import pool_name, resolve, text_of
from ralnode.node.commands.answers import AddedAnswer, CopiesAnswer

_LOOK_SECONDS: Final = 0.5
_STUCK_MAX: Final = 20
"""Looks in a row that find no place for a copy: plans may still change."""


def command(
    ctx: typer.Context,
    *,
    paths: Annotated[list[Path], typer.Argument(metavar="PATH…", help="Files and folders, or CIDs with --from.")],
    places: Annotated[
        list[str] | None,
        typer.Option(
            "--from",
            metavar="PLACE",
            help="Fetch from an IPFS gateway (URL), IPFS nodes (/ip4/…/p2p/…), or whoever has it (ipfs).",
        ),
    ] = None,
    insecure: Annotated[
        bool, typer.Option("--insecure", help="With --from: accept any certificate; blocks are still checked.")
    ] = False,
    name: Name = "",
    to: To = "",
    mirror: Annotated[
        bool, typer.Option("--mirror", help="Remove files there that are no longer in the folder you add.")
    ] = False,
    replace: Replace = False,
    copies: Copies = None,
    priority: Priority = None,
    hidden: Hidden = False,
    link: Annotated[
        bool, typer.Option("--link", help="Read the file where it is, and store only the copies that belong here.")
    ] = False,
    wait: Annotated[
        bool, typer.Option("--wait", help="Return once every copy is made: then the original may go.")
    ] = False,
    profile: ProfileName = V1_2025.name,
    chunk_size: ChunkSize = None,
    max_links: MaxLinks = None,
    raw_leaves: RawLeaves = None,
) -> None:
    """Add files or folders to the cluster.

    The node on this machine stores the files and copies them to the others. If interrupted, run the same command again to
    resume. With --link the node reads the file where it is and stores only its share of the copies; it needs permission
    to read the file.

    With --from it fetches CIDs and checks every block: with `--from ipfs` from the IPFS nodes in your network that have them, directly
    from nodes whose addresses you give (repeat --from for several), or over HTTP from a trustless gateway (--from http://ADDRESS:8080). That of
    a Kubo serves only its own machine by default.

    Add the same folder again to bring the cluster up to date: files that have changed get a new version, and the versions before are
    kept for 30 days, or as set with `ralnode set --keep`.

    \b
    Examples:
      ralnode add holiday
      ralnode add *.iso --copies 3
      ralnode add scan.pdf --to papers/2026
      ralnode add camera --wait && rm -r camera
      ralnode add /srv/films --link --priority 5
      ralnode add --from ipfs bafybeid… --name photos
    """
    if name and len(paths) > 1:
        raise UsageError("--name works with one path only; leave it out, or add the paths one by one")
    cut = {
        "profile": profile,
        "chunk_size": chunk_size,
        "max_links": max_links,
        "raw_leaves": raw_leaves,
        "mirror": mirror or None,
    }
    given: dict[str, Any] = placed(name, to, copies, priority, replace=replace)
    given |= {key: value for key, value in cut.items() if value is not None}
    client = node_client(ctx)
    if places:
        refuse_with_from(given, link=link, hidden=hidden)
        for answer in pull(ctx, client, places, list(map(str, paths)), {**given, "insecure": insecure}):
            show_added(ctx, answer, format_added)
            if wait:
                await_copies(ctx, client, answer, copies)
        return
    if insecure:
        raise UsageError("--insecure works with --from only; leave it out")
    sizes, left_out = [], list[str]()
    for path in paths:
        send = add_linked if link else add_streamed
        try:
            answer = send(ctx, client, path, given, left_out, hidden=hidden)
        except KeyboardInterrupt:
            typer.echo(f"interrupted at {clean(str(path))}; run the same command again to resume", err=True)
            raise
        show_added(ctx, answer, format_added)
        sizes.append(answer.size_bytes)
        if wait:
            await_copies(ctx, client, answer, copies)
    if len(sizes) > 1 and not global_options(ctx).json:
        typer.echo(f"{len(sizes):,} added, {format_size(sum(sizes))} in total")
    lacking = [name for name in left_out if wait or not _is_hidden(name)]
    if lacking:  # so that `add --wait camera && rm -r camera` deletes nothing that is nowhere else
        raise LocalError(
            f"{count(len(lacking), 'file')} of it {'is' if len(lacking) == 1 else 'are'} not in the cluster, see above"
        )


def add_linked(
    ctx: typer.Context, client: NodeClient, path: Path, params: dict[str, Any], left_out: list[str], *, hidden: bool
) -> AddedAnswer:
    """Nothing is sent. Each file is opened and lent, which proves to the node that this user may read it."""
    top, since = resolve(path), len(left_out)
    found = survey(top, _nothing_is_there, hidden=hidden, leave_out=left_out.append)
    _tell_left_out(left_out[since:])
    params = {**params, "origin": _origin(top)}
    with client.lender() as lender, Meter(ctx, pool_name(top.name), found.content_bytes) as meter:
        body = pack(top, _nothing_is_there, lender.prove, hidden=hidden, lent_bytes_min=0)
        return _follow(
            client.upload("/v1/add", {"name": pool_name(top.name), "link": True, **asdict(found), **params}, body),
            meter,
        )


def add_streamed(
    ctx: typer.Context, client: NodeClient, path: Path, params: dict[str, Any], left_out: list[str], *, hidden: bool
) -> AddedAnswer:
    top, since = resolve(path), len(left_out)
    params = {"name": pool_name(top.name), **params, "origin": _origin(top)}

    def offsets_of(items: Sequence[Item]) -> Sequence[int]:
        files = [[item.origin, item.stamp.size_bytes, item.stamp.mtime_ns] for item in items]
        return [int(offset) for offset in client.post("/v1/add-offsets", params, {"files": files})["offsets"]]

    found = survey(top, offsets_of, hidden=hidden, leave_out=left_out.append)
    _tell_left_out(left_out[since:])
    with client.lender() as lender, Meter(ctx, pool_name(top.name), found.content_bytes) as meter:
        body = pack(top, offsets_of if found.here_bytes else _nothing_is_there, lender.lend, hidden=hidden)
        return _follow(client.upload("/v1/add", {**asdict(found), **params}, body), meter)


def _origin(top: Path) -> str:
    """By which the node knows that the same is added again."""
    return text_of(str(top))


def _tell_left_out(names: Sequence[str]) -> None:
    """People must not believe that something is safe which is not."""
    hidden = list(filter(_is_hidden, names))
    for those, why in (
        (hidden, "hidden; --hidden adds them too"),
        ([n for n in names if n not in hidden], "names too long"),
    ):
        if those:
            more = f" and {len(those) - 5:,} more" if len(those) > 5 else ""
            typer.echo(f"left out: {', '.join(map(clean, those[:5]))}{more} ({why})", err=True)


def _is_hidden(name: str) -> bool:
    return name.rpartition("/")[2].startswith(".")


def _nothing_is_there(items: Sequence[Item]) -> Sequence[int]:
    return [0] * len(items)


def _follow(lines: Iterator[dict[str, Any]], meter: Meter) -> AddedAnswer:
    """Progress until the result comes."""
    return next(results(lines, lambda told: meter.at(told.bytes_done, told.bytes_total or None)))


def await_copies(ctx: typer.Context, client: NodeClient, added: AddedAnswer, asked_copies: int | None = None) -> None:
    """Wait until the machines confirm the copies that were asked for, and those that each file inherits.

    Raises UnavailableError when there are too few machines, or there is no room, for all of them.
    """
    total_bytes = left_bytes = stuck = 0
    with Meter(ctx, f"copying {added.path}", None) as meter:
        while True:
            try:
                found = client.ask(CopiesAnswer, "copies", {"path": added.path})
            except NotFoundError:
                raise NotFoundError(f"{added.path} was removed while it was copied") from None
            least = added.copies if found.is_complete is None else asked_copies or 0
            if found.is_complete is not False and found.copies >= least:
                return
            status, top = client.ask(ClusterStatus, "status"), added.path.partition("/")[0]
            health = next((entry.health for entry in status.entries if entry.name == top), None)
            wanted = max(least, found.wanted_copies)
            has_no_place = (
                health in (Health.TOO_FEW_MACHINES, Health.NO_ROOM) and not 0 < status.deficit_bytes < left_bytes
            )
            is_unplanned = found.is_complete or (found.is_complete is None and health is Health.HEALTHY)
            stuck, left_bytes = stuck + 1 if has_no_place or is_unplanned else 0, status.deficit_bytes
            if stuck > _STUCK_MAX:
                raise UnavailableError(
                    f"{added.path} was added, but not all of its {wanted} copies can be made now. {status.sentence}"
                )
            total_bytes = max(total_bytes, status.deficit_bytes)
            what = f"copying {added.path}" if status.deficit_bytes else status.sentence
            meter.at(total_bytes - status.deficit_bytes, total_bytes, what)
            time.sleep(_LOOK_SECONDS)


def format_added(answer: AddedAnswer) -> Text:
    """Also for `import` and `sources import`."""
    kept = " by reference" if answer.is_linked else ""
    again = f", {format_size(answer.reused_bytes)} already here" if answer.reused_bytes else ""
    what = f"{count(answer.file_count, 'file')}, " if answer.file_count and answer.is_folder else ""
    lines = [
        f"{_deed(answer)} {clean(answer.path)}  {what}{format_size(answer.size_bytes)}{kept}{again}",
        *_changes(answer),
    ]
    if 0 < answer.machine_count < answer.copies:
        machines, copies = count(answer.machine_count, "machine"), count(answer.machine_count, "copy", "copies")
        lines.append(f"only {machines}: {copies} for now")
    if answer.lacking_bytes:
        lines.append(
            f"there is no room for {format_size(answer.lacking_bytes)} of further copies: add a machine, or raise a capacity"
        )
    return Text("\n".join(lines))


def _deed(answer: AddedAnswer) -> str:
    if answer.changed_count or answer.removed_count or (answer.new_count and answer.same_count):
        return "updated"
    return "unchanged:" if answer.same_count and not answer.new_count else "added"


def _changes(answer: AddedAnswer) -> Iterator[str]:
    """What became of files that were there before."""
    if answer.changed_count or (answer.new_count and answer.same_count):
        counts = (("new", answer.new_count), ("changed", answer.changed_count), ("unchanged", answer.same_count))
        told = ", ".join(f"{number:,} {what}" for what, number in counts if number)
        kept = f"; to see old versions: ralnode log {quoted(answer.path)}" if answer.changed_count else ""
        yield f"{told}{kept}" if answer.is_folder else kept.removeprefix("; ")
    if answer.removed_count:
        yield f"{count(answer.removed_count, 'file')} moved to the trash: no longer in your folder"
    elif answer.missing_count:
        is_one = answer.missing_count == 1
        yield (
            f"{count(answer.missing_count, 'file')} {'is' if is_one else 'are'} no longer in your folder, but {'stays' if is_one else 'stay'} "
            f"in {clean(answer.path)}; to remove {'it' if is_one else 'them'}: --mirror"
        )
