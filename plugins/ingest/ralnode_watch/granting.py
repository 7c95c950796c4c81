"""This module grants a folder to the reader, and undoes the grant unless the reader can then open the folder.
`ralnode watch` and the upgrade of ACLs call it, as root.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from ralnode.internal.system import account, units
from ralnode.internal.system.grants import ReaderGrant
from ralnode.internal.system.service_grants import Service
from ralnode_watch.files import MissingError
from ralnode_watch.reader.client import ReaderAddress, ReaderConnection


@contextmanager
def granting(service: Service, folder: Path, grant: ReaderGrant) -> Iterator[None]:
    """Save a grant and test the reader with it. If the test or the `with` body fails, the earlier grant is put back."""
    if service.layout.is_running_system:
        units.systemctl("reset-failed", "ralnode-reader.socket", "ralnode-reader.service", may_fail=True)
        units.systemctl("start", "ralnode-reader.socket")
    earlier = service.grants().get(folder)
    service.record(folder, grant)
    try:
        _test_reader(service, folder)
        yield
    except Exception:
        service.record(folder, earlier)
        raise


def _test_reader(service: Service, folder: Path) -> None:
    """Have the reader open a folder, asking as the node's user, since it answers nobody else. Raises ReaderError."""
    address = ReaderAddress(service.layout.reader_socket, service.grants_file)
    os.seteuid(account.owner(service.layout).uid)
    try:
        with closing(ReaderConnection(address, folder)) as reader, suppress(MissingError):
            reader.reconnect()
    finally:
        os.seteuid(0)
