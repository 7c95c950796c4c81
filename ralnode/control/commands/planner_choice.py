"""Handles the control commands with which the owner chooses the planner of the whole pool, for `ralnode plan use`.

A planner is accepted only if every storing node can run it, and if it passes a trial on the pool's real blocks. The
default planner needs neither, because returning to it is the way out of any trouble.

`survey` asks the nodes at the time of the command, because their records have no room for a list of their plugins.
"""

from __future__ import annotations

import asyncio
import re
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from ralnode.api import NodeInfo, NotFoundError, PluginError, RalnodeError, RefusedError
from ralnode.control.access import ControlAccess
from ralnode.control.commands.declaration import command
from ralnode.control.commands.lookup import ask_peer
from ralnode.control.commands.plan_preview import Trial, describe_moves, try_planner
from ralnode.core.config.effective import SYSTEM_FILE, Config
from ralnode.core.config.parsing import suggest
from ralnode.core.plugins.planners import BUILD_SECONDS_MAX, DEFAULT_PLANNER, planner_label
from ralnode.engine.cluster.features import PLANNER_CHOICE
from ralnode.engine.cluster.planner_records import is_other_code
from ralnode.engine.health.pool_status import has_left
from ralnode.protocol import parameters
from ralnode.protocol.planners import (
    PlannerCheck,
    PlannerParams,
    PlannersAnswer,
    UseAnswer,
    UseParams,
    UsePreview,
)
from ralnode.util.planner_flags import needs_files
from ralnode.util.quantities import format_size

_ANSWER_SECONDS_MAX: Final = BUILD_SECONDS_MAX + 2


@command("planners", from_page=True)
async def planners(node: ControlAccess, _params: parameters.Nothing) -> PlannersAnswer:
    """List the planners that are installed on this node, and name the pool's."""
    chosen = node.engine.planner_choice.name
    current = chosen or node.chosen.one("planner").provider.name
    return PlannersAnswer(tuple(sorted(node.planners.offers)), DEFAULT_PLANNER, current, chosen)


@command("plan_use_preview", from_page=True)
async def plan_use_preview(node: ControlAccess, params: UseParams) -> UsePreview:
    """Tell how much `plan_use` would move, or why it would refuse."""
    preview = await _review(node, params)
    if params.name != DEFAULT_PLANNER or preview.refusal or not preview.is_needed:
        return preview
    try:
        return replace(preview, lines=describe_moves(await _try(node, DEFAULT_PLANNER)))
    except RalnodeError:  # for example, the planner in use has never delivered a plan to compare with
        return replace(preview, lines=("It is not known how much data will move.",))


@command("plan_use", from_page=True)
async def plan_use(node: ControlAccess, params: UseParams) -> UseAnswer:
    """Choose the planner of the whole pool. The nodes change over without a restart."""
    name, before = params.name, node.engine.planner_choice
    preview = await _review(node, params)
    if preview.refusal:
        raise RefusedError(f"{preview.refusal} Nothing was changed")
    if name != DEFAULT_PLANNER and node.engine.planner_choice != before:
        raise RefusedError(f"somebody has chosen {node.engine.planner_choice.name} meanwhile. Nothing was changed")
    # A repeated choice is recorded too, so that it wins over an earlier one of which this node has yet to hear.
    if preview.is_needed or node.engine.planner_choice.name:
        await node.admin.choose_planner(name)
    lines = (f"The pool now uses {_describe_use(preview)}.",) if preview.is_needed else preview.lines
    return UseAnswer(name, preview.is_needed, lines, preview.warnings)


def _describe_use(preview: UsePreview) -> str:
    pins = f", except on {', '.join(preview.pinned)}, where another is pinned" if preview.pinned else ""
    return f"the planner {preview.target}{pins}"


async def _review(node: ControlAccess, params: UseParams) -> UsePreview:
    """Make all checks of a choice. Raise NotFoundError if no node has the planner."""
    name, chosen = params.name, node.engine.planner_choice.name
    if name != DEFAULT_PLANNER:
        node.admin.check_feature(PLANNER_CHOICE, "choosing the pool's planner")
    found = await survey(node, name)
    if name != DEFAULT_PLANNER and not any(check and (check.label or check.fault) for _, check in found):
        raise NotFoundError(
            f"no running node has a planner {name[:80]!r}{suggest(name[:80], node.planners.offers).rstrip('.')}"
            " (a new plugin needs a restart of ralnode; see `ralnode plugins`). Nothing was changed"
        )
    refusals, warnings = _judge_nodes(node, name, found)
    pinned = tuple(info.name for info, check in found if check and check.pin and check.pin != name)
    preview = UsePreview(name, (), tuple(warnings), "\n".join(refusals), pinned=pinned)
    if refusals:
        return preview
    if name == (chosen or DEFAULT_PLANNER):
        return replace(preview, lines=(f"The pool already uses {_describe_use(preview)}.",), is_needed=False)
    if name == DEFAULT_PLANNER:
        return preview
    return await _judge_plan(node, params, preview)


def _judge_nodes(node: ControlAccess, name: str, found: Sequence[Surveyed]) -> tuple[list[str], list[str]]:
    """Return the reasons to refuse the planner, and the warnings about nodes that will not follow at once."""
    me, is_default = node.engine.me.id, name == DEFAULT_PLANNER
    # If the pool has never chosen, only pins keep it from the default, and recording a choice would not help.
    is_returning = is_default and bool(node.engine.planner_choice.name)
    model = max(found, key=lambda each: (bool(each.check and each.check.label), each.info.id == me))
    refusals, warnings = list[str](), list[str]()
    for each in found:
        machine = each.info.name
        is_required = not each.info.laptop or each.info.id == me  # the trial runs on this node
        if each.check is not None:
            (refusals if is_required and not is_returning else warnings).extend(obstacles(name, each, model))
        elif is_required and not is_default:
            refusals.append(
                f"{machine} is offline or does not answer. Switch it on, or use `ralnode forget` if it is gone for good."
            )
        else:
            warnings.append(f"{machine} is offline, and follows the pool's choice when it returns.")
    return refusals, warnings if is_default else [*warnings, *_matching_pins(name, found)]


def _matching_pins(name: str, found: Sequence[Surveyed]) -> Iterator[str]:
    for info, check in found:
        if check is not None and check.pin == name:
            yield f"{info.name} pins {name}, and will follow no later choice. To remove the pin, {check.pin_remedy}."


async def _judge_plan(node: ControlAccess, params: UseParams, preview: UsePreview) -> UsePreview:
    """Try the planner beside the default, and add the result to the preview."""
    name = params.name
    try:
        trial, default = await asyncio.gather(_try(node, name), _try(node, DEFAULT_PLANNER))
    except (RefusedError, PluginError) as error:
        return replace(preview, refusal=f"{str(error).rstrip('.')}. Repair its plugin, or choose another planner.")
    if trial.overfilled:
        machines = ", ".join(trial.overfilled)
        refusal = f"The planner {name} would overfill {machines}. Raise the capacity there, or choose another planner."
        return replace(preview, refusal=refusal)
    preview = replace(preview, lines=describe_moves(trial))
    if (lost_bytes := default.placed_bytes - trial.placed_bytes) <= 0:
        return preview
    fewer = (
        f"The planner {name} leaves {format_size(lost_bytes)} more of copies without a place than {DEFAULT_PLANNER}."
    )
    if params.force:
        return replace(preview, warnings=(fewer, *preview.warnings), needs_force=True)
    return replace(preview, refusal=f"{fewer} To use it anyway, say --force.", loss=fewer, needs_force=True)


async def _try(node: ControlAccess, name: str) -> Trial:
    planner = await node.planners.build(name)
    return await try_planner(node.engine, planner, needs_files=needs_files(planner))


class Surveyed(NamedTuple):
    info: NodeInfo
    check: PlannerCheck | None
    """None if the node is offline, or gave no usable answer."""


@command("planner_check")
async def planner_check(node: ControlAccess, params: PlannerParams) -> PlannerCheck:
    """Tell whether this node could run a planner, and with which version, code and options."""
    # Building the status records that the pool has all its replicas. The moves that follow are then not taken for repairs.
    node.status()
    planners = node.planners
    check = PlannerCheck(pin=planners.pin, pin_remedy=pin_remedy(node.config) if planners.pin else "")
    try:
        planner = await planners.build(params.name)
    except NotFoundError:
        return check
    except PluginError as error:
        return replace(check, fault=str(error))
    return replace(
        check,
        label=planner_label(planner),
        options_digest=planners.options_digest(params.name).hex(),
        code_digest=planners.code_digest(params.name).hex(),
    )


def pin_remedy(config: Config) -> str:
    """Say how to remove `[use] planner`, with the exact commands for a service that `ralnode install` has set up."""
    origin, path = config.provenance.get("use.planner", "setting [use] planner"), config.path
    if path is None or origin != str(path):
        return f"restart it without the {origin.replace('environment', 'variable')}"
    line = config.lines.get("use", {}).get("planner")
    is_only_match = sum("planner" in keys for table, keys in config.lines.items() if table) == 1
    if path.parent != SYSTEM_FILE.parent or not (line and is_only_match and re.match("planner *=", line.text)):
        return f"delete `planner` under [use] in {path} and restart it"
    unit = "ralnode" if path == SYSTEM_FILE else f"ralnode@{path.stem}"
    edit = f"sudo sed -i 's/^planner *=/#&/' {shlex.quote(str(path))}"
    return f"run `{edit} && sudo systemctl restart {shlex.quote(unit)}` there"


async def survey(node: ControlAccess, name: str) -> list[Surveyed]:
    """Ask all members about the planner `name`, this node included. Return them in the order of their names."""
    members = [info for info in node.engine.nodes() if not has_left(info, node.engine.liveness(info.id))]
    checks = await asyncio.gather(*(_ask(node, info, name) for info in members))
    return list(map(Surveyed, members, checks, strict=True))


async def _ask(node: ControlAccess, info: NodeInfo, name: str) -> PlannerCheck | None:
    engine = node.engine
    if info.id == engine.me.id:
        return await planner_check(node, PlannerParams(name))
    if info.id not in engine.live():
        return None
    try:
        answer = await ask_peer(node, info.id, "planner_check", {"name": name}, seconds_max=_ANSWER_SECONDS_MAX)
    except RalnodeError, TimeoutError:
        return None
    return PlannerCheck(**{key: " ".join(str(answer.get(key, "")).split()) for key in PlannerCheck.__match_args__})


def obstacles(name: str, surveyed: Surveyed, model: Surveyed) -> Iterator[str]:
    """Yield each reason, with its remedy, why a node that has answered would not run the planner as `model` does."""
    machine, check, wanted = surveyed.info.name, surveyed.check, model.check
    if check is None or wanted is None:
        return
    if check.pin not in ("", name):
        yield f"{machine} pins the planner {check.pin}. To remove the pin, {check.pin_remedy}."
    if check.fault:
        yield f"{machine} cannot run {name} ({check.fault}). Repair the plugin there, and restart ralnode."
    elif not check.label:
        yield f"{machine} lacks the planner {name}. Install its plugin there, and restart ralnode."
    elif check.label != wanted.label:
        yield (
            f"{machine} has {check.label}, and {model.info.name} has {wanted.label}. "
            "Install the same version on both, and restart ralnode."
        )
    elif is_other_code(check.code_digest, wanted.code_digest):
        yield (
            f"{machine} has other code for {name} than {model.info.name}. "
            "Install the same files of its plugin on both, and restart ralnode."
        )
    elif check.options_digest != wanted.options_digest:
        yield (
            f"{machine} has other options for {name} than {model.info.name}. "
            f"Make [planner.{name}] the same in the settings of both, and restart ralnode."
        )
