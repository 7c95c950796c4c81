"""The last part of `ralnode install`, which makes a member a standby, or the successor of another machine.

Each job is set up by the command that the owner would type (ralnode/internal/jobs.py). Any member can write the record
of jobs, so root builds those commands itself, and no option agrees to a replaced machine's jobs unseen.
"""

from __future__ import annotations

import shlex
import subprocess
import sys
import time
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final

import typer

from ralnode.api import LocalError, RalnodeError, UnavailableError
from ralnode.cli import system, systemd_service
from ralnode.cli.client import NodeClient
from ralnode.cli.commands.replace import format_replaced, take_over
from ralnode.cli.render.jobs import format_steps
from ralnode.cli.text import clean
from ralnode.internal import jobs
from ralnode.internal.jobs import Job, JobOffer
from ralnode.internal.system.units import program_for_units

_REPEAT: Final = "Repeat this command to finish"


@dataclass(frozen=True, slots=True)
class MemberJobs:
    """What the owner has asked of this member, and the means to carry it out."""

    client: NodeClient
    page_port: int
    stands_by: bool | None
    """The choice of `--standby` or `--no-standby`, if one was given."""
    predecessor: str | None
    yes: bool
    may_ask: bool
    is_json: bool

    def set_up(self) -> None:
        """Replace the predecessor, stand by, and offer the predecessor's jobs. Raise RalnodeError."""
        if not (self.stands_by or self.predecessor is not None or self.may_ask):
            with suppress(RalnodeError):  # a script that has only asked to join must not fail here
                self._offer_standby(self.client.ask(JobOffer, "jobs.offer"))
            return
        offer = self._await_offer()
        if self.predecessor is not None:
            predecessor_id = self._replace(self.predecessor)
            offer = self._await_offer(predecessor_id)
        failures = self._offer_standby(offer)
        failures += self._offer_inherited(offer.inherited)
        if failures:
            raise LocalError(f"this machine is a member of the pool, but {'; and '.join(failures)}. {_REPEAT}")

    def _replace(self, predecessor: str) -> str:
        """Do what `ralnode replace` does, and return the predecessor's id."""
        try:
            replaced = take_over(self.client, predecessor, one_copy=False, yes=self.yes)
        except RalnodeError as error:
            error.add_note("This machine is a member all the same. Correct that, and then repeat this command.")
            raise
        self._say(format_replaced(replace(replaced, steps=())))
        return replaced.old_id

    def _await_offer(self, predecessor_id: str = "") -> JobOffer:
        """Return the pool's jobs once this node has all its names, which can take minutes in a large pool."""
        has_announced = False
        while (offer := self.client.ask(JobOffer, "jobs.offer", {"node": predecessor_id})).is_behind:
            if not has_announced:
                typer.echo(f"waiting for the pool's list of files. If you interrupt that: {_REPEAT.lower()}", err=True)
                has_announced = True
            time.sleep(1)
        if offer.is_alone and (self.stands_by or self.predecessor is not None):
            raise UnavailableError(f"this machine has not met another member. {_REPEAT} once it has")
        return offer

    def _offer_standby(self, offer: JobOffer) -> list[str]:
        """Set up what the pool serves at its address, if the owner agrees. Return a clause for each failure."""
        standby = [job for job in offer.standby if job.kind in jobs.STANDBY_KINDS and jobs.command_for_root(job)]
        if self.stands_by and not standby:
            self._say("The pool has neither SMB nor an IP address, so a standby needs nothing more.")
        if self.stands_by is False or not standby:
            return []
        if not (self.stands_by or (self.may_ask and typer.confirm(_standby_question(standby), err=True))):
            typer.echo("To let this machine stand by for the pool's drive: sudo ralnode install --standby", err=True)
            return []
        failures = []
        for job in standby:
            command = jobs.command_for_root(job)
            if job.kind == jobs.SMB_USERS:
                failures += self._run(f"{command} --install-samba")
            elif self.page_port != offer.page_port:  # `address set` would move the whole pool to this port
                failures.append(f"its page_port is {self.page_port}, while the pool's address has {offer.page_port}")
            else:
                self._say(f"Accepting the pool's IP address: {clean(command)}")
                failures += self._run(command, is_quiet=True)  # it would ask for the steps that follow
        if offer.page_port and not failures:
            self._say("To see whether this machine can take over: sudo ralnode address")
        return failures

    def _offer_inherited(self, inherited: tuple[Job, ...]) -> list[str]:
        """Ask about each job, and print the commands of those that are left. Return a clause for each failure."""
        failures, left = [], []
        for job, step in zip(inherited, jobs.describe_steps(inherited), strict=True):
            command = jobs.command_for_root(job)
            if command and self.may_ask and typer.confirm(f"To {clean(step)}\nRun that here now?", err=True):
                failures += self._run(command)
            else:
                left.append(step)
        for line in format_steps("To take over its other jobs, do this here:", left):
            self._say(line)
        return failures

    def _run(self, command: str, *, is_quiet: bool = False) -> list[str]:
        """Run a job's command with the installed program and the service's node. Return a clause if it fails."""
        script = f'ralnode() {{ command {shlex.join(program_for_units())} "$@"; }}; {command}'
        unset = [f"--unset={name}" for name in systemd_service.OVERRIDES]
        output = sys.stderr if self.is_json else None
        done = subprocess.run(
            ["env", *unset, "bash", "-o", "pipefail", "-c", script],
            env=system.environment(),
            stdin=None if self.may_ask else subprocess.DEVNULL,
            stdout=subprocess.DEVNULL if is_quiet else output,
            check=False,
        )
        return [f"`{clean(command)}` has failed"] if done.returncode else []

    def _say(self, text: str) -> None:
        typer.echo(text, err=self.is_json)


def _standby_question(standby: list[Job]) -> str:
    lines = format_steps("This machine can stand by for the pool's drive:", jobs.describe_steps(standby))
    if any(job.kind == jobs.SMB_USERS for job in standby):
        lines.append("That installs Samba with apt if it is missing.")
    return "\n".join([*lines, "Stand by?"])
