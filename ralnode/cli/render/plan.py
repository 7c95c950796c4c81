"""Renders a node's share of the plan and the explanation of one block's placement, for `ralnode plan`."""

from __future__ import annotations

from rich.console import Group, RenderableType
from rich.text import Text

from ralnode.api.quantities import format_size
from ralnode.cli.output import grid
from ralnode.cli.text import clean, count
from ralnode.control.protocol.answers import PlanAnswer, WhyAnswer


def whole(answer: PlanAnswer) -> RenderableType:
    """Render the plan's summary, and a table with this node's share of each top-level entry."""
    agreement = "all machines agree" if answer.agreement else "the machines do not agree yet"
    head = Text(
        f"{clean(answer.node)} shares {answer.share:.1%} of the space of {count(answer.node_count, 'machine')}. "
        f"Plan {answer.digest[:16] or '-'} by {clean(answer.planner)}; {agreement}."
    )
    figures = ("PLANNED", "MISSING", "TO LET GO", "BYTES")
    made = grid("NAME", *figures, "WHY", right=figures)
    for line in answer.entries:
        made.add_row(
            clean(line.name), f"{line.planned_count:,}", f"{line.missing_count:,}", f"{line.extra_count:,}",
            format_size(line.planned_bytes), clean(line.why),
        )  # fmt: skip
    hint = Text("To explain one block: ralnode plan --why NAME BLOCK", style="dim")
    return Group(head, Text(), made, Text(), hint)


def why(answer: WhyAnswer) -> RenderableType:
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
