"""One Samba server with each kind of share twice: on a mount, and with the same options on a local folder."""

import os
import pwd
import subprocess
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

import pytest
from interop.tools import TOOLS
from mounting.mounts import Mount
from pools.spawned_pool import Pool

from ralnode_command_mount.client.file_numbers import NUMBERS_VARIABLE
from ralnode_command_mount.client.presentation import SMB_VARIABLE
from ralnode_smb.options import share_options
from ralnode_smb.places import Places
from smb.client import SmbClient
from smb.hosts import PASSWORD, SMBD, Samba

USER = "daemon"
SUITES = {"4.17": "bookworm", "4.22": "trixie"}
"""The Debian release that has each version of Samba."""
KINDS = {
    "ordinary": {"is_time_machine": False, "has_native_names": True},
    "backup": {"is_time_machine": True, "has_native_names": True},
    "released": {"is_time_machine": False, "has_native_names": False},
}
_ENTER_TREE = """tree=$1 root=$2; shift 2
mount -t tmpfs tmpfs "$tree/tmp"
mkdir -p "$tree$root"
for each in "$root" /proc /dev; do mount --rbind "$each" "$tree$each"; done
exec chroot "$tree" "$@"
"""


class Lab(NamedTuple):
    mount: Mount
    local: Path
    samba: Samba
    prefix: list
    """The words before a command that runs where the server's programs are."""
    pool: Pool

    def connect(self, share="ordinary", **options):
        return SmbClient(self.samba.port, share, **options)


def samba_tree(version):
    """Return the Debian tree with a version of Samba, or skip the test."""
    tree = TOOLS / f"samba-{SUITES[version]}"
    if os.geteuid() or not (tree / ".has-samba").exists():
        pytest.skip(f"needs root and Samba {version}: `sh packaging/interop` fetches it")
    return tree


@contextmanager
def smb_lab(tree=None, *, more="", local_options=None):
    """Yield a `Lab` with the Samba of a tree or of this machine. Its shares are `KIND` and `local-KIND`, and let guests in.

    `more` is added to `[global]`.
    """
    with ExitStack() as stack:
        pool = stack.enter_context(Pool())
        node, account = pool.machine("attic").start(), pwd.getpwnam(USER)
        root = node.folder.parent
        root.chmod(0o755)
        (root / "etc/samba").mkdir(parents=True)
        (local := root / "local").mkdir()
        os.chown(local, account.pw_uid, account.pw_gid)
        variables = {SMB_VARIABLE: "1", NUMBERS_VARIABLE: str(root / "numbers.db")}
        mount = stack.enter_context(Mount(node, f"--uid={account.pw_uid}", f"--gid={account.pw_gid}", env=variables))
        lines = [more, f"guest account = {USER}", "guest ok = yes", "read only = no", f"force user = {USER}"]
        for name, kind in KINDS.items():
            lines += _section(name, mount.path, share_options(**kind, has_lookup_module=True))
            lines += _section(f"local-{name}", local, share_options(**kind) | (local_options or {}))
        samba = Samba(Places(root), (), "\n".join(lines))
        prefix = ["unshare", "--mount", "sh", "-ec", _ENTER_TREE, "sh", tree, root] if tree else []
        command = [*prefix, "smbpasswd", "-c", samba.config, "-s", "-a", USER]
        subprocess.run(command, input=f"{PASSWORD}\n" * 2, text=True, check=True, capture_output=True)
        command = [*prefix, "/usr/sbin/smbd" if tree else SMBD, "--foreground", "--no-process-group"]
        command += [f"--configfile={samba.config}", f"-l{samba.state}"]
        samba.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, start_new_session=True)
        stack.push(samba)
        samba.wait_until_listening()
        yield Lab(mount, local, samba, prefix, pool)


def _section(name, path, options):
    settings = {"path": path, "shadow:mountpoint": path, **options}
    return [f"[{name}]", *(f"{key} = {value}" for key, value in settings.items())]
