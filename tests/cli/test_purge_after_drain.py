"""An owner who has begun to drain a machine wants to keep its files, so a purge waits until every disk is drained."""

import os
import platform

import pytest

from ralnode.internal.system.layout import Layout

pytestmark = [pytest.mark.slow, pytest.mark.skipif(os.geteuid() != 0, reason="uninstall needs root")]


def install(layout, name, node):
    """Make a running node look like a unit of the installation, and return the folder that a purge would delete."""
    config = layout.config_dir / f"{name}.toml"
    socket, folder = layout.control_socket(config), layout.state_dir(layout.unit_of(config))
    for each in (layout.program_dir, layout.config_dir, socket.parent, folder):
        each.mkdir(parents=True, exist_ok=True)
    config.touch()
    socket.symlink_to(node.socket)
    return folder


def test_a_partly_drained_machine_is_not_purged(new_node, cli):
    nas = new_node("--name", "nas")
    code, host = nas.ask("invite")["code"], {"RALNODE_HOST": "attic"}
    attic, disk = (new_node("--name", name, "--join", code, env=host) for name in ("attic", "attic-red"))
    layout = Layout(nas.folder / "tree")
    folders = [install(layout, "ralnode", attic), install(layout, "red", disk)]
    purge = ("uninstall", "--purge-data", "--root", layout.root, "--confirm", platform.node())

    def drain(node):
        node.wait_for(lambda: [each["liveness"] for each in node.ask("nodes")["nodes"]] == ["alive"] * 3)
        node.ask("drain", draining=True, one_copy=True)
        node.wait_for(lambda: node.ask("drain")["is_done"])

    cli.ok(*purge, "--dry-run")
    drain(attic)
    for options in ((), ("--dry-run",)):
        refused = cli(*purge, *options)
        assert refused.code == 77 and "ralnode drain --node attic-red" in refused.err
    disk.wait_for(lambda: any(each["draining"] for each in disk.ask("nodes")["nodes"]))
    for node, unit in ((attic, "ralnode"), (disk, "ralnode@red")):
        node.end()
        assert f"systemctl restart {unit}." in cli(*purge).err
        node.start()
    assert all(folder.exists() for folder in folders)

    drain(disk)
    drain(attic)
    assert "No file exists only on this machine." in cli.ok(*purge).err
    assert not any(folder.exists() for folder in folders)
