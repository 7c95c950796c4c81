"""Runs an executable of ralnode with no more rights than a node has, so that plugin_check.py can let it load plugins.

Under systemd it runs in a temporary copy of the node's unit. For a disk image, and without systemd, it runs in a jail.
The caller must be root.
"""

from __future__ import annotations

import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from ralnode.cli import system
from ralnode.internal.system import account
from ralnode.internal.system.layout import USER, Layout
from ralnode.internal.system.unit_copy import TIMEOUT_SECONDS, Output, run_in_copy, service_settings

_JAIL: Final = """
jail=$1 etc=$2 program=$3 user=$4 group=$5
shift 5
umask 022
mount -t tmpfs -o mode=755 jail "$jail"
cd "$jail"
mkdir dev proc
mkdir -m 1777 tmp
show() { mkdir "$2"; mount --bind -o ro "$1" "$2"; }
for folder in bin lib lib64 sbin usr; do [ ! -d /$folder ] || show /$folder $folder; done
show "$etc" etc
show "$program" program
for device in null urandom; do touch dev/$device; mount --bind /dev/$device dev/$device; done
mount -t proc proc proc
exec env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin LANG=C.UTF-8 chroot . \
    setpriv --reuid="$user" --regid="$group" --clear-groups --no-new-privs --pdeathsig=KILL /program/ralnode "$@"
"""
"""The jail has the host's programs and libraries and the installation's /etc, all read-only, and no network."""


def run_confined(layout: Layout, unit: str, program: Path, arguments: Sequence[str]) -> Output:
    """Run `program`, an executable in its one-folder form, with at most the rights of the node of `unit`."""
    with tempfile.TemporaryDirectory(prefix="ralnode-check-") as scratch:
        if settings := service_settings(layout, unit):
            if not layout.state_dir(unit).exists():  # `install` takes that folder as a sign that the node has run
                settings += "\nStateDirectory="
            return run_in_copy(unit, settings, [str(program), *arguments], Path(scratch))
        return _run_in_jail(layout, program, arguments, Path(scratch))


def _run_in_jail(layout: Layout, program: Path, arguments: Sequence[str], scratch: Path) -> Output:
    if not account.exists(layout):
        return Output("", f"there is no user {USER}", has_failed=True)
    unshare = ["unshare", "--mount", "--net", "--ipc", "--pid", "--fork", "--kill-child"]
    parameters = map(str, (scratch, layout.at("/etc"), program.parent, *account.owner(layout)))
    command = [*unshare, "sh", "-ec", _JAIL, "jail", *parameters, *arguments]
    try:
        done = system.run(command, stdin=subprocess.DEVNULL, start_new_session=True, timeout=TIMEOUT_SECONDS)
    except subprocess.TimeoutExpired:
        return Output("", f"it did not end within {TIMEOUT_SECONDS} s", has_failed=True)
    except OSError as error:
        return Output("", str(error), has_failed=True)
    return Output(done.stdout, done.stderr or f"it ended with the status {done.returncode}", done.returncode != 0)
