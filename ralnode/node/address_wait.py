"""Lets a service wait for its `listen_host`, which a VPN or DHCP may give to the machine long after the boot."""

from __future__ import annotations

import errno
import socket
import time
from collections.abc import Mapping
from typing import Final

from ralnode.cli.systemd_service import WAITS_FOR_ADDRESS
from ralnode.core.process.logs import logger
from ralnode.core.process.sd_notify import Notifier

_POLL_SECONDS: Final = 1.0


def wait_for_address(host: str, environ: Mapping[str, str]) -> None:
    """Block until this machine has the address `host`. A node that systemd has not started does not wait.

    The service reports that it is ready before it waits, so that neither the boot nor a package manager is held up.
    """
    if not (host and environ.get("NOTIFY_SOCKET") and _is_missing(host)):
        return
    notifier, log = Notifier(environ), logger("node")
    reason = f"{WAITS_FOR_ADDRESS} {host} ([node] listen_host), which this machine does not have yet"
    log.warning("%s", reason)
    notifier.status(reason)
    notifier.ready()
    while _is_missing(host):
        notifier.ping()
        time.sleep(_POLL_SECONDS)
    log.info("this machine has the address %s now", host)
    notifier.progress("starting")


def _is_missing(host: str) -> bool:
    """Tell whether binding to a host fails because the machine lacks its address. The start reports any other error."""
    try:
        family, kind, _, _, address = socket.getaddrinfo(host, 0, type=socket.SOCK_DGRAM)[0]
        with socket.socket(family, kind) as probe:
            probe.bind(address)
    except OSError as error:
        return error.errno == errno.EADDRNOTAVAIL
    return False
