"""The step of `install --join`, and the command line with which further machines join a new pool."""

from __future__ import annotations

import json
import shlex
import sys
from itertools import pairwise
from pathlib import Path

from ralnode import api
from ralnode.api import LocalError, RalnodeError, UsageError
from ralnode.cli import system, systemd_service
from ralnode.cli.client import NodeClient
from ralnode.identity.join_code import JoinCode
from ralnode.internal.system.layout import Layout
from ralnode.internal.system.step import Step
from ralnode.util.phrases import join_words
from ralnode_install.plan import Plan


def check_systemd(layout: Layout, option: str) -> None:
    if not layout.is_running_system:
        raise UsageError(f"{option} needs a running systemd, and cannot be combined with --root. Nothing was changed")


def join_step(code: JoinCode, plan: Plan, *, accepts_plain: bool = False) -> Step:
    """Return the step that runs `ralnode join`, which saves the secret before it starts the service."""

    def join() -> None:
        unset = [f"--unset={name}" for name in systemd_service.OVERRIDES]
        options = ["--no-encrypt"] if accepts_plain else []
        done = system.run(["env", *unset, *system.program(), "--json", "join", *options], input=code.encode())
        if done.returncode:
            raise _error_in(done.stderr)
        joined = json.loads(done.stdout)
        plan.notes += [note for note in (joined["fault"], joined["warning"]) if note and note not in plan.notes]
        if joined["has_left_pool"]:
            plan.notes.append(
                "any users, access keys and settings that this machine had before joining no longer apply"
            )
        if not joined["reached"]:
            plan.outcome = "This machine has not reached another member yet. To see its state: sudo ralnode status"
        else:
            plan.outcome = f"This machine is a member of the pool, and has reached {join_words(joined['reached'])}."

    return Step("give the service the join code", join)


def _error_in(error_output: str) -> RalnodeError:
    """Return the error that `ralnode --json join` has printed, with its class and therefore its exit code."""
    try:
        report = json.loads(error_output.splitlines()[-1])
    except IndexError, ValueError:
        report = {"class": "", "error": error_output.strip()}
    message, *notes = report["error"].splitlines() or [""]
    error_class = getattr(api, report["class"], LocalError)
    message = message.replace("Nothing was changed", "Its node was not changed")
    error: RalnodeError = error_class(f"ralnode is installed, but joining has failed: {message}")
    for note in notes:
        error.add_note(note)
    return error


def describe_invitation(layout: Layout, disk: Path | None) -> str:
    """Return the command for further machines, and the join code. That is the pool's secret, so show it only to a person."""
    code = NodeClient([layout.control_socket(layout.config)]).command("invite")["code"]
    disk_option = ["--disk", str(disk)] if disk else []
    program = "ralnode" if layout.debian_program.exists() else "./ralnode"
    command = shlex.join(["sudo", program, "install", "--now", *disk_option, "--join"])
    return (
        f"\nThis machine has founded a pool. On each further machine, before it stores files:\n  {command}\n"
        f"It asks for this join code, which you must treat like a password:\n  {code}\n"
        "To use the web page from other devices, add a user:\n  sudo ralnode user add NAME --admin"
    )


def typed_words() -> list[str]:
    """Return this command's words as they were typed, but without a join code."""
    words = []
    for previous, word in pairwise(["", *sys.argv]):
        if word.startswith("--join="):
            words.append("--join")
        elif previous != "--join" or word.startswith("-"):
            words.append(word)
    return words
