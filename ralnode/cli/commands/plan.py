"""Implements `ralnode plan`, which shows a node's share of the plan or explains where one block is placed.

`plan regroup` activates file groups, and `plan use` chooses the pool's planner. Plugins may add further subcommands.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable
from typing import Annotated

import typer
from rich.console import Group, RenderableType
from rich.text import Text

from ralnode.api import RefusedError, UsageError
from ralnode.cli.advice import with_sudo
from ralnode.cli.answer_output import ask_and_show
from ralnode.cli.confirmation import Yes, confirm_preview
from ralnode.cli.context import global_options, node_client
from ralnode.cli.output import show, show_notes
from ralnode.cli.table import grid
from ralnode.cli.text import clean, count
from ralnode.protocol.answers import PlanAnswer, WhyAnswer
from ralnode.protocol.groups import RegroupAnswer
from ralnode.protocol.planners import UseAnswer, UsePreview
from ralnode.util.quantities import format_size

app = typer.Typer(rich_markup_mode="rich" if sys.stdout.isatty() else None)


@app.callback(invoke_without_command=True)
def overview(
    ctx: typer.Context,
    why: Annotated[
        tuple[str, int] | None,
        typer.Option("--why", metavar="NAME BLOCK", help="Explain where one block of a file goes."),
    ] = None,
) -> None:
    """
    \b
    Examples:
      ralnode plan
      ralnode plan --why film.mp4 17   which machines block 17 goes to, and why
      ralnode plan --node attic
      ralnode plan simulate --help     compare planners
      ralnode plan use mirror          swap the planner of the whole pool
    """
    if ctx.invoked_subcommand is not None:
        return
    if why is None:
        ask_and_show(ctx, PlanAnswer, "plan", {}, _format_share)
        return
    path, index = why
    if index < 0:
        raise UsageError("blocks are counted from 0")
    ask_and_show(ctx, WhyAnswer, "plan_why", {"path": path, "index": index}, _format_why)


def _format_share(answer: PlanAnswer) -> RenderableType:
    """Render the plan's summary, and a table with this node's share of each top-level entry."""
    agreement = "all machines agree" if answer.agreement else "the machines do not agree yet"
    head = Text(
        f"{clean(answer.node)} shares {answer.share:.1%} of the space of {count(answer.node_count, 'machine')}. "
        f"Plan {answer.digest[:16] or '-'} by {clean(answer.planner)}; {agreement}."
    )
    figures = ("PLANNED", "MISSING", "TO LET GO", "BYTES")
    table = grid("NAME", *figures, "WHY", right=figures)
    for line in answer.entries:
        table.add_row(
            clean(line.name), f"{line.planned_count:,}", f"{line.missing_count:,}", f"{line.extra_count:,}",
            format_size(line.planned_bytes), clean(line.why),
        )  # fmt: skip
    hint = Text(with_sudo("To explain one block: ralnode plan --why NAME BLOCK"), style="dim")
    return Group(head, Text(), table, Text(), hint)


def _format_why(answer: WhyAnswer) -> RenderableType:
    """Render which nodes hold one block, and the planner's reasons for its placement."""
    here = f"{'wanted' if answer.wanted_here else 'not wanted'} and {'stored' if answer.stored_here else 'not stored'}"
    lines = [f"Block {answer.index:,} of {answer.leaf_count:,} of {clean(answer.name)} ({answer.root})"]
    lines.append(f"on {clean(answer.node)}: {here}")
    lines.append(f"copies: {', '.join(map(clean, answer.holders)) or 'none online'}")
    if answer.there:
        lines.append(f"in the cache, or in a user's file: {', '.join(map(clean, answer.there))}")
    lines.append(f"planner {clean(answer.planner)}: " + ("" if answer.lines else "gives no reasons for single blocks"))
    lines += [f"  {clean(line)}" for line in answer.lines]
    return Text("\n".join(lines))


@app.command("regroup")
def regroup(
    ctx: typer.Context,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only show how much would move.")] = False,
    yes: Yes = False,
) -> None:
    """Keep each file on the same machines, so that a disaster costs few files.

    New pools do this from the start. An older pool scatters each file over all machines, and must move a
    part of its copies once. The command says how much, and asks. Every file keeps its copies meanwhile.

    There is no way back.

    \b
    Examples:
      ralnode plan regroup --dry-run
      ralnode plan regroup
    """
    client = node_client(ctx)
    answer = client.ask(RegroupAnswer, "plan_regroup_preview")
    if not (dry_run or answer.is_active):
        confirm_preview(answer.preview, "regroup the pool", yes=yes)
        answer = client.ask(RegroupAnswer, "plan_regroup")
    show(ctx, answer, _format_regrouping)


def _format_regrouping(answer: RegroupAnswer) -> Text:
    if answer.is_changed:
        progress = with_sudo(" To follow the move: ralnode status") if answer.moved_bytes else ""
        return Text(f"The pool now uses file groups.{progress}")
    return _text([*answer.preview.lines, *answer.preview.warnings, "Nothing was changed."])


@app.command("use")
def use(
    ctx: typer.Context,
    name: Annotated[str, typer.Argument(metavar="NAME", help="The planner, as `ralnode plugins` lists it.")],
    force: Annotated[
        bool, typer.Option("--force", help="Accept a planner that places fewer copies than the default.")
    ] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only check, and show how much would move.")] = False,
    yes: Yes = False,
) -> None:
    """Swap the planner of the whole pool, without a restart.

    The command tries the planner on your files, says how much will move, and asks. Only the name travels: every storing
    machine must be online, and have the same plugin with the same options. Returning to rendezvous needs none of that.

    \b
    Examples:
      ralnode plan use mirror --dry-run
      ralnode plan use mirror
      ralnode plan use rendezvous   return to the default
    """
    client, params = node_client(ctx), {"name": name, "force": force}
    preview = client.ask(UsePreview, "plan_use_preview", params)
    if preview.refusal:
        if global_options(ctx).json:
            raise RefusedError(f"{preview.refusal} Nothing was changed")
        show_notes(preview.refusal.splitlines())  # an error is printed as one line
        raise RefusedError(f"the pool cannot change to the planner {name}. Nothing was changed")
    if dry_run:
        show(ctx, preview, lambda _: _text([*preview.lines, *preview.warnings, "Nothing was changed."]))
        return
    if preview.is_needed:
        confirm_preview(preview, f"use the planner {clean(name)} on all machines", yes=yes)
    else:
        show_notes(preview.warnings)
    show(ctx, client.ask(UseAnswer, "plan_use", params), lambda answer: _text(answer.lines))


def _text(lines: Iterable[str]) -> Text:
    return Text("\n".join(map(clean, lines)))
