"""The loop of the root helper, which keeps this machine's shares in step with the pool.

The node has no privileges and cannot call the helper. The helper asks the node instead, and checks each answer. Whenever
it cannot learn or apply the users' rights, it closes their shares.
"""

from __future__ import annotations

import os
import time
from contextlib import suppress
from dataclasses import asdict, replace
from itertools import starmap
from pathlib import Path
from typing import Final

import typer

from ralnode.access.nt_hashes import public_key_of
from ralnode.api import ConfigError, LocalError, RalnodeError
from ralnode.cliapi.terminal import clean
from ralnode.core.process.sd_notify import Notifier
from ralnode.internal.system import node_requests
from ralnode.internal.system.layout import Layout
from ralnode.internal.system.lease_unit import accepted_ip
from ralnode.internal.system.units import systemctl
from ralnode.util.phrases import counted
from ralnode_smb import accounts, other_shares, renames, samba, sharing, state, user_shares
from ralnode_smb.address_sessions import AddressSessions
from ralnode_smb.messages import NamedShare, NoAnswer, ServingParams, SmbAccounts
from ralnode_smb.places import Places
from ralnode_smb.units import socket_of
from ralnode_smb.user_plan import SambaPlan

_POLL_SECONDS: Final = 1.0
_ANSWER_SECONDS_MAX: Final = 7.0
"""The longest wait for the list of users. It leaves time to close the shares within ten seconds of a change."""
_REPORT_SECONDS_MAX: Final = 1.0
_REVIEW_SECONDS: Final = 60.0
"""The interval at which unchanged users are applied again, because the administrator may have changed Samba."""
_RETRY_SECONDS: Final = 5.0


def run(places: Places) -> None:
    """Serve until the process is ended. Its unit then calls `close`."""
    notifier, last_error = Notifier(os.environ), ""
    users = UserFollower(places) if places.pool_unit.exists() else None
    try:
        sharing.drop_missing_module(places)
    except RalnodeError as error:
        _log(f"Cannot check the modules of the shares: {error}")
    sessions = AddressSessions()
    while True:
        notifier.ping()
        with suppress(OSError):  # the next round tries again
            if ended_count := sessions.update(accepted_ip(Layout(places.root))):
                _log(f"The pool's address has left this machine, which ends {counted(ended_count, 'SMB session')}.")
        if users:
            users.update(time.monotonic())
            users.tell_node()
        try:
            renames.follow(places)
        except RalnodeError as error:
            if str(error) != last_error:
                _log(f"The shares of `ralnode smb add` cannot follow renames for now: {error}")
            last_error = str(error)
        time.sleep(_POLL_SECONDS)


def close(places: Places) -> None:
    """Close the users' shares, because no helper follows their rights any more."""
    if places.pool_unit.exists():
        user_shares.close(places)
        with suppress(LocalError):
            _tell(socket_of(places.pool_unit), ServingParams(state.describe_stopped_helper(places)))
    places.report.unlink(missing_ok=True)


class OtherSharesGuard:
    """Closes Samba's other shares to the users again when the administrator may have changed them, with or without a node."""

    def __init__(self, places: Places) -> None:
        self._places = places
        self._files: dict[str, int] = {}
        self._closed: list[str] = []
        self._due_at = 0.0

    def update(self, now_seconds: float) -> None:
        """Raise RalnodeError or OSError if the other shares may be open."""
        files = other_shares.look_at_files(self._places)
        if files != self._files:
            self._files = files
            self._due_at = min(self._due_at, now_seconds + _POLL_SECONDS)  # an editor may still be writing
        if now_seconds < self._due_at:
            return
        try:
            closed = other_shares.close_to_users(self._places)
        except ConfigError:
            with suppress(RalnodeError):  # the first error says more
                accounts.write_hashes(self._places, {})  # without a password, an account enters no share at all
            raise
        for line in other_shares.describe_closed([name for name in closed if name not in self._closed]):
            _log(line)
        self._closed, self._due_at = closed, now_seconds + _REVIEW_SECONDS


class UserFollower:
    """The state of the users' shares, which begin closed."""

    def __init__(self, places: Places) -> None:
        self._places = places
        self._socket = socket_of(places.pool_unit)
        self._plan: SambaPlan | None = None
        """The plan that Samba has, or None while the shares are closed."""
        self._answer: SmbAccounts | None = None
        self._pool_ip = ""
        self._due_at = 0.0
        self._report = state.Report()
        self._serving = ServingParams()
        """What the node is told while the shares are open."""
        self._guard = OtherSharesGuard(places)
        close(places)

    def update(self, now_seconds: float) -> None:
        """Ask the node for its users, and apply any change."""
        if self._plan is None and now_seconds < self._due_at:
            return
        try:
            self._guard.update(now_seconds)
            answer = node_requests.ask(self._socket, SmbAccounts, "smb_accounts", {}, _ANSWER_SECONDS_MAX)
            pool_ip = accepted_ip(Layout(self._places.root))
            if answer is None:  # without its node the mount serves nothing, so sessions may wait for a restart
                self._answer = None
                self._publish(state.Report("the node is not running"))
            elif (
                self._plan is None or (answer, pool_ip) != (self._answer, self._pool_ip) or now_seconds >= self._due_at
            ):
                self._pool_ip = pool_ip
                self._apply(answer)
                self._answer, self._due_at = answer, now_seconds + _REVIEW_SECONDS
        except (RalnodeError, OSError) as error:  # any other error ends the process, and its unit closes the shares
            user_shares.close(self._places, is_samba_hung=isinstance(error, samba.HungError))
            self._plan, self._due_at = None, now_seconds + _RETRY_SECONDS
            reason = error.without_outcome if isinstance(error, RalnodeError) else str(error)
            self._publish(state.Report(reason[:500] or "the node refuses"))

    def tell_node(self) -> None:
        """Tell the node whether the shares are open, and for whom. It needs that to serve the pool's address."""
        report = self._serving
        if self._report.closed_because:
            report = replace(report, closed_because=self._report.closed_because, refused_ip="", unrecorded=())
        _tell(self._socket, report)

    def _apply(self, answer: SmbAccounts) -> None:
        setup = state.read_setup(self._places)
        if setup is not None:
            self._serving = replace(self._serving, requires_encryption=setup.requires_encryption)
        if setup is None or answer.public_key != public_key_of(setup.private_key):
            raise LocalError("the pool does not have this machine's key. Run `sudo ralnode smb enable` again")
        plan = user_shares.apply(self._places, setup, answer, self._plan or SambaPlan(), self._pool_ip)
        if self._plan is None:  # closing may have stopped the mount
            systemctl("start", "--no-block", self._places.pool_unit.name, may_fail=True)
            samba.end_idle_guests(self._places.samba_config)
        self._plan = plan
        self._serving = replace(
            self._serving,
            users=tuple(login.name for login in plan.logins),
            conflict=plan.conflict,
            refused_ip=self._pool_ip if plan.conflict else "",
            unrecorded=tuple(starmap(NamedShare, plan.unrecorded.items())),
        )
        self._publish(_describe(plan))

    def _publish(self, report: state.Report) -> None:
        if report.closed_because != self._report.closed_because:
            _log(f"The users' shares are {f'closed: {report.closed_because}' if report.closed_because else 'open.'}")
        for note in sorted({*report.notes} - {*self._report.notes}):
            _log(note)
        self._report = report
        state.write_report(self._places, report, self._socket)


def _tell(socket: Path, report: ServingParams) -> None:
    with suppress(RalnodeError):  # the node may be restarting, and gets the next report in a second
        node_requests.ask(socket, NoAnswer, "smb_serving", asdict(report), _REPORT_SECONDS_MAX)


def _describe(plan: SambaPlan) -> state.Report:
    shares = []
    for name, folder in plan.folders.items():
        writers = tuple(login.name for login in plan.writers(folder))
        readers = tuple(login.name for login in plan.readers(folder) if login.name not in writers)
        if readers or writers:
            shares.append(state.UserShare(name, folder, readers, writers))
    return state.Report("", tuple(shares), plan.notes)


def _log(line: str) -> None:
    typer.echo(clean(line), err=True)
