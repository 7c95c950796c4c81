"""Applies the rule of `ralnode.internal.pool_encryption` to `install`, which gets its join code from `--join` or from
the service's settings.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from ralnode.api import RalnodeError
from ralnode.core.config.schema import NodeOptions
from ralnode.identity.fscrypt import is_encrypted
from ralnode.identity.join_code import JoinCode
from ralnode.identity.join_source import find_join_code
from ralnode.identity.move_marker import is_occupied
from ralnode.internal import pool_encryption
from ralnode.internal.system import account
from ralnode.internal.system.layout import Layout
from ralnode.internal.system.step import Step
from ralnode_install.config_editor import write_settings
from ralnode_install.disks import Disk
from ralnode_install.node_migration import Choice
from ralnode_install.plan import Plan


@dataclass(frozen=True, slots=True)
class FirstJoin:
    """What is known about the pool that an installation enters. The default stands for one that enters none."""

    is_pool_encrypted: bool | None = False
    """None if no member has answered. False also if the owner has made a choice, so that none was asked."""
    is_code_configured: bool = False
    """Whether the code is in the settings, so that the service joins by itself at its start."""
    code: JoinCode | None = None


def examine(
    layout: Layout, choice: Choice, given_code: JoinCode | None, list_folders: Callable[[], Sequence[Path]]
) -> FirstJoin:
    """Ask the pool if this machine is new to it. `list_folders` returns the folders that may hold the machine's nodes."""
    if layout.is_image:
        return FirstJoin()
    if os.geteuid() != 0 and account.exists(layout):  # a dry run that cannot see the service's nodes
        return FirstJoin()
    options, configured_code = _read_settings(layout)
    code = given_code or configured_code
    if code is None or options.no_encrypt:
        return FirstJoin()
    folders = [] if choice.is_new else list_folders()
    if given_code and not all(pool_encryption.is_first_join(folder, code) for folder in folders):
        return FirstJoin()
    # This may be an upgrade. If it is not, the service applies the rule at its start.
    if not given_code and any(map(is_occupied, folders)):
        return FirstJoin()
    is_pool_encrypted = pool_encryption.ask_if_encrypted(code, options) if choice.encrypt is None else False
    return FirstJoin(is_pool_encrypted, is_code_configured=given_code is None, code=code)


def _read_settings(layout: Layout) -> tuple[NodeOptions, JoinCode | None]:
    try:
        options = Disk.read(layout, layout.config).options
        return options, find_join_code(options, {"CREDENTIALS_DIRECTORY": str(layout.at("/etc/credstore"))})
    except RalnodeError:  # the plan or the service's start reports the fault
        return NodeOptions(), None


def settle(layout: Layout, first_join: FirstJoin, choice: Choice, plan: Plan, *, may_ask: bool) -> bool:
    """Tell whether the owner accepts a plain disk. If no member has answered, `confirm_plain_disk` decides."""
    accepts_plain = choice.encrypt is False
    folder = plan.main_folder
    stays_plain = folder is not None and folder not in plan.to_encrypt and not is_encrypted(folder)
    if first_join.code and first_join.is_pool_encrypted is None and stays_plain:
        accepts_plain = pool_encryption.confirm_plain_disk(first_join.code, may_ask=may_ask)
        if not accepts_plain:
            plan.notes.append(pool_encryption.NO_ANSWER)
    if accepts_plain and first_join.is_code_configured:
        write = partial(write_settings, layout, {("node", "no_encrypt"): True})
        plan.steps.append(Step(f"set no_encrypt in {layout.config}", write))
    return accepts_plain
