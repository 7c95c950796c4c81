"""Print how the systemd units of a release call ralnode: the installed ones, and those that `mount` and `smb` write.

An upgrade leaves the written units and an administrator's copies as they are, so their command lines must keep working.
Record a release with the Python that it is installed in, and the folder `systemd` of its commit:

    RELEASE/bin/python -P tests/support/releases/unit_surface.py CHECKOUT/systemd > tests/compat/units/COMMIT.txt

A recording has a `[unit]` line, and then the lines of that unit that start a command or set its surroundings.
"""

import contextlib
import io
import pwd
import re
import sys
from pathlib import Path
from unittest import mock

from ralnode.cli.main import main
from ralnode.cliapi.process import program
from ralnode_command_mount.smb.places import Places
from ralnode_command_mount.smb.share import Share
from ralnode_command_mount.smb.units import helper_unit_text, pool_unit_text, unit_text

SOCKET = "/run/ralnode/ralnode.sock"
MOUNTS = {
    "plain": ["/mnt/pool"],
    "photos": ["/mnt/100% photos", "--folder", "our photos", "--read-only", "--all-users", "--socket", SOCKET],
    "shared": ["/mnt/shared", "--shared", "--uid", "1000", "--gid", "100", "--config", "/etc/ralnode/ralnode.toml"],
    "umask": ["/mnt/umask", "--umask", "027"],
    "links": ["/mnt/links", "--hard-links", "copy"],
}
_RECORDED = re.compile(r"(Type|Exec\w+|Environment\w*|StandardInput)=|# The share of ")


def units(installed_dir):
    """Yield the name and the text of each service."""
    for file in sorted(installed_dir.glob("*.service")):
        yield file.name, file.read_text()
    for name, arguments in MOUNTS.items():
        with contextlib.redirect_stdout(io.StringIO()) as printed:
            assert main(["mount", *arguments, "--unit"]) == 0
        yield f"ralnode-mount-{name}.service", printed.getvalue()
    share, account = Share("Our Photos", "our photos", "anna"), pwd.struct_passwd(("anna", "", 1000, 100, "", "", ""))
    with mock.patch("ralnode_command_mount.smb.samba.program", "/usr/bin/{}".format):  # Samba need not be installed
        text = unit_text(Places(), share, account, Path(SOCKET))
    yield Places().unit(share).name, text
    yield Places().pool_unit.name, pool_unit_text(Places(), account, Path(SOCKET))
    yield Places().helper_unit.name, helper_unit_text(Places())


if __name__ == "__main__":
    for unit, text in units(Path(sys.argv[1])):
        joined = re.sub(r"\\\n\s*", "", text)  # a backslash continues a line
        lines = joined.replace(" ".join(program()), "/usr/bin/ralnode").splitlines()
        print(f"[{unit}]", *filter(_RECORDED.match, lines), sep="\n")
