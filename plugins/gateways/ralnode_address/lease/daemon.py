"""The loop of the root unit, which has the pool's IP address for as long as this machine's node holds the name.

The address has a lifetime of a few seconds, which each answer of the node renews. So the kernel drops it if the node or
this unit hangs, before another machine can win the name.

A holder that meets another device with the address falls silent, and leaves the election some seconds to settle the
matter. It then gives the address up, and probes again after a random pause. A stranger therefore keeps the address, and
a machine that returns from an island draws no client to itself.
"""

from __future__ import annotations

import os
import random
import signal
import sys
import time
from contextlib import suppress
from dataclasses import asdict
from ipaddress import IPv4Address
from pathlib import Path
from typing import Final

import typer

from ralnode.api import RalnodeError, RefusedError
from ralnode.core.clock import seconds_since_boot
from ralnode.core.process.sd_notify import Notifier
from ralnode.internal.system import node_requests
from ralnode_address.lease import netlink
from ralnode_address.lease.arp import ArpLink
from ralnode_address.lease.subnet import find_device, find_route_to_router
from ralnode_address.messages import LeaseAnswer, LeaseReport

LIFETIME_SECONDS: Final = 7
"""The lifetime of the address. A successor claims the name no sooner than eight seconds after the holder has stopped."""
_POLL_SECONDS: Final = 1.0
_ANSWER_SECONDS_MAX: Final = 3.0
_ANNOUNCE_ROUNDS: Final = 3
"""The holder probes and announces once in this many rounds, for devices that have missed the takeover."""
_PAUSE_SECONDS_MAX: Final = 2.0
_OCCUPANT_SECONDS: Final = 60.0
_CONFLICT_SECONDS: Final = 10.0
"""The time for which the holder keeps an address that another device has too. The election needs less than that."""
_REPLY_SECONDS: Final = 0.05
"""The time from a probe to its announcement. An island whose link returned in between would draw all clients."""
_UNANSWERED_MAX: Final = 2
_CUT_OFF_SECONDS: Final = 10.0
"""The time for which a holder still counts as cut off after its router has answered again."""


def run(ip: IPv4Address, socket_path: Path) -> None:
    """Serve until the process is ended, and then remove the address."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    notifier = Notifier(os.environ)
    lease = Lease(ip)
    try:
        while True:
            notifier.ping()
            lease.follow(_ask_node(socket_path, lease.report()))
    finally:
        lease.release()


def _ask_node(socket_path: Path, report: LeaseReport) -> bool | None:
    """Tell whether the node holds the name. Return None if it runs but gives no answer."""
    try:
        answer = node_requests.ask(socket_path, LeaseAnswer, "address_lease", asdict(report), _ANSWER_SECONDS_MAX)
    except RalnodeError, OSError:
        return None
    return answer is not None and answer.is_holder


class Lease:
    """This machine's hold on the address."""

    def __init__(self, ip: IPv4Address) -> None:
        self._ip = ip
        self._device = ""
        self._hardware_address = ""
        self._link: ArpLink | None = None
        """The socket that watches over the address. It is open exactly while the address is leased."""
        self._renewed_at = 0.0
        self._round_count = 0
        self._fault = "its unit is starting"
        self._occupant = ""
        self._occupied_at = self._cut_off_at = float("-inf")
        self._conflict_since: float | None = None

    def report(self) -> LeaseReport:
        occupant = self._occupant if seconds_since_boot() - self._occupied_at < _OCCUPANT_SECONDS else ""
        is_leased = self._link is not None
        is_cut_off = seconds_since_boot() - self._cut_off_at < _CUT_OFF_SECONDS
        hardware = (self._device, self._hardware_address)
        return LeaseReport(str(self._ip), is_leased, *hardware, self._fault, occupant, is_cut_off)

    def follow(self, is_holder: bool | None) -> None:
        """Take, keep or release the address, and spend about a second. With None, a lease is left to run out."""
        fault = ""
        try:
            self._follow(is_holder)
        except (RefusedError, OSError) as error:
            self.release()
            fault = f"it cannot take the address: {error}"
            time.sleep(_POLL_SECONDS)
        if fault and fault != self._fault:
            _log(fault)
        self._fault = fault

    def _follow(self, is_holder: bool | None) -> None:
        if is_holder is False or self._has_run_out():
            self.release()
        device = find_device(self._ip, may_be_here=bool(self._link), present_device=self._device if self._link else "")
        if device != self._device:
            self.release()
            self._device = device
        if self._link is not None:
            self._keep(self._link, may_renew=bool(is_holder))
        elif is_holder:
            self._take()
        else:
            time.sleep(_POLL_SECONDS)

    def _has_run_out(self) -> bool:
        return seconds_since_boot() - self._renewed_at >= LIFETIME_SECONDS

    def _take(self) -> None:
        link = ArpLink(self._device, self._ip)
        self._hardware_address = link.hardware_address
        try:
            link.route = find_route_to_router(self._device, self._ip)
            occupant = link.find_occupant()
            if not occupant:
                self._renew()
                self._link = link
        finally:
            if self._link is None:
                link.close()
        if occupant:
            self._give_way(occupant)
            return
        self._occupant = ""
        self._round_count = 0
        self._conflict_since = None
        link.announce()
        _log(f"{self._ip} is on {self._device} now.")

    def _keep(self, link: ArpLink, *, may_renew: bool) -> None:
        if may_renew:
            self._renew()
        self._round_count += 1
        if link.unanswered_count >= _UNANSWERED_MAX:
            self._cut_off_at = seconds_since_boot()
        is_due = self._round_count % _ANNOUNCE_ROUNDS == 0
        if is_due or link.unanswered_count:
            link.route = find_route_to_router(link.device, self._ip)
            link.probe()
        occupant = link.listen(_REPLY_SECONDS)
        is_island = link.unanswered_count and self._round_count > _ANNOUNCE_ROUNDS
        if is_due and may_renew and not (is_island or occupant or self._has_run_out()):
            link.announce()
        occupant = occupant or link.listen(_POLL_SECONDS - _REPLY_SECONDS)
        if occupant:
            self._meet(link, occupant)
        elif is_due:
            self._conflict_since = None
            self._occupant = ""

    def _meet(self, link: ArpLink, occupant: str) -> None:
        now = seconds_since_boot()
        if self._conflict_since is None:
            self._conflict_since = now
        if now - self._conflict_since >= _CONFLICT_SECONDS:
            self._give_way(occupant)
        else:
            self._note_occupant(occupant)
            self._round_count = _ANNOUNCE_ROUNDS - 1  # the next round probes, and announces if the other has gone
            link.drain(_POLL_SECONDS)

    def _renew(self) -> None:
        self._renewed_at = seconds_since_boot()
        netlink.add_address(self._device, self._ip, LIFETIME_SECONDS)

    def _give_way(self, occupant: str) -> None:
        self._note_occupant(occupant)
        self.release()
        time.sleep(random.uniform(0, _PAUSE_SECONDS_MAX))

    def _note_occupant(self, occupant: str) -> None:
        if occupant != self._occupant:
            _log(f"The device with the MAC address {occupant} has {self._ip}.")
        self._occupant = occupant
        self._occupied_at = seconds_since_boot()

    def release(self) -> None:
        """Remove the address if this unit has added it."""
        if self._link is None:
            return
        with suppress(OSError):  # the device has gone, and otherwise the kernel removes the address soon
            netlink.remove_address(self._link.device, self._ip)
        self._link.close()
        self._link = None
        _log(f"{self._ip} has left this machine.")


def _log(line: str) -> None:
    typer.echo(line, err=True)
