"""Writes the file from which all nodes of this machine take their host and boot id; see core/config/host.py.

The nodes' units run `ralnode --share-host /` before each start, as root and outside their sandbox. Only the first such
run of a boot writes the file.
"""

from __future__ import annotations

import sys
from contextlib import suppress
from pathlib import Path
from threading import Thread
from typing import Final

from ralnode.api import RalnodeError
from ralnode.api.files import atomic_write
from ralnode.core.config import host
from ralnode.internal.system.layout import Layout

_ASK_SECONDS_MAX: Final = 10.0
"""The longest wait for the running nodes. A node that hangs must not keep another from starting."""


def main(root: Path) -> None:
    """Share the host of the installation below `root`, unless it is shared already."""
    layout = Layout(root)
    file = layout.at(str(host.SHARED_FILE))
    if host.read_shared(file):
        return
    # Read again, since another node may have written a good file just now.
    is_unusable = file.exists() and not host.read_shared(file)
    shared = host.SharedHost(_host_in_use(layout) or host.derive_host(), host.visible_boot_id())
    try:
        with suppress(FileExistsError):  # another node starts at the same moment, and the first value counts
            atomic_write(file, shared.encode(), 0o644, may_replace=is_unusable)
    except OSError as error:
        sys.exit(f"ralnode: cannot write {file}: {error.strerror}. Each node derives its host by itself")


def _host_in_use(layout: Layout) -> str:
    """Return the derived host of a running node, preferably the main one, or an empty string if there is none.

    After an upgrade, a node of an earlier release may still run. Its host may stem from a former host name.
    """
    configs = (layout.config, *layout.instances)
    sockets = [path for path in map(layout.control_socket, configs) if path.exists()]
    hosts: list[str] = []
    asking = Thread(target=_collect_hosts, args=(sockets, hosts), daemon=True)
    asking.start()
    asking.join(_ASK_SECONDS_MAX)
    return next(filter(host.is_derived, hosts), "")


def _collect_hosts(sockets: list[Path], hosts: list[str]) -> None:
    """Append the host of each node that answers on one of these sockets."""
    from ralnode.cli.client import NodeClient
    from ralnode.control.protocol.answers import NodesAnswer

    for path in sockets:
        with suppress(RalnodeError):
            nodes = NodeClient([path]).ask(NodesAnswer, "nodes").nodes
            hosts.extend(node.host for node in nodes if node.is_me)
