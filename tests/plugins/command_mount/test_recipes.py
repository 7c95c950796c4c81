"""The recipes of mount.md work as they are printed: for a container, and with the real MiniDLNA and PostgreSQL."""

import os
import re
from pathlib import Path

import pytest
from interop.recipes import DOCS, recipe
from mounting.mounts import needs_fuse
from mounting.recipe_machines import RecipeMachine
from pools.spawned_pool import Pool, write_tree
from releases.installed import ROOT
from waits import wait_for

pytestmark = [pytest.mark.slow, needs_fuse, pytest.mark.skipif(os.geteuid() != 0, reason="these units run as root")]

UNIT = "ralnode-films.service"
FILM = "/media/films/wedding.txt"
DOWN = "Transport endpoint is not connected"
MINIDLNA_UNIT = Path("/lib/systemd/system/minidlna.service")
MINIDLNA_FOLDERS = """
for folder in /var/cache/minidlna /var/lib/minidlna; do mount -n -t tmpfs tmpfs $folder; done
install -d -o minidlna /run/minidlna /var/log/minidlna
mkdir -p /etc/cron.d
"""
INITDB = max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)


@pytest.fixture
def node():
    with Pool() as pool:
        yield pool.machine("nas").start()


@pytest.fixture
def machine(node):
    with RecipeMachine(node.socket) as made:
        yield made


def add_film(node, name, content):
    write_tree(node.folder, {f"films/{name}": content})
    node.run("add", "films")


def assert_can_only_read(container):
    assert container("sudo", "-u", "nobody", "cat", FILM) == "vows"
    assert "Read-only file system" in container("rm", FILM)
    assert "Read-only file system" in container("touch", "/media/stray")


def test_the_guide_makes_the_mount_of_the_recipe():
    command = recipe("mount unit")[0].partition(" | ")[0]
    assert command in (DOCS / "guide/devices.md").read_text()


def test_a_read_only_volume_survives_a_restart_a_crash_and_a_late_start_of_the_mount(node, machine):
    add_film(node, "wedding.txt", b"vows")
    machine.follow("mount unit")
    container = machine.start_container()
    assert_can_only_read(container)

    machine.run("systemctl", "restart", UNIT)
    assert_can_only_read(container)

    machine.run("sh", "-c", f"kill -9 $(cat /run/units/{UNIT}.pid)")
    wait_for(lambda: DOWN in container("cat", FILM), what="the crash")
    machine.run("systemctl", "start", UNIT)
    assert_can_only_read(container)

    machine.run("systemctl", "stop", UNIT)
    assert DOWN in container("cat", FILM)
    node.end()
    machine.run("umount", "/mnt/ralnode-films/films")  # a reboot removes the placeholder
    before_the_unit = machine.start_container()
    machine.run("systemctl", "start", "--no-block", UNIT)
    wait_for(lambda: "Waiting for the node" in machine.read_logs(), explain=machine.read_logs)
    before_the_node = machine.start_container()
    assert DOWN in before_the_node("cat", FILM)
    node.start()
    machine.run("systemctl", "start", UNIT)  # this waits for the start that is under way
    for each in (container, before_the_unit, before_the_node):
        assert_can_only_read(each)


@pytest.mark.release
@pytest.mark.skipif(not MINIDLNA_UNIT.exists(), reason="no MiniDLNA on this machine: apt-get install minidlna")
def test_minidlna_finds_a_new_file_at_night_and_is_left_alone_while_the_mount_is_down(node, machine):
    def read_status():
        return machine.run("curl", "--silent", "http://10.78.0.1:8200/", check=False)

    def has_scanned(count):
        status = read_status()
        return re.search(rf"Audio files\D*{count}<", status) and "in progress" not in status

    song = (ROOT / "sources/falling-tone.wav").read_bytes()
    add_film(node, "concert/first.wav", song)
    machine.run("sh", "-ec", MINIDLNA_FOLDERS)
    machine.run("cp", MINIDLNA_UNIT, "/etc/systemd/system")
    machine.follow("mount unit")
    machine.follow("minidlna")
    wait_for(lambda: has_scanned(1), explain=read_status)

    add_film(node, "concert/second.wav", song)
    assert has_scanned(1)
    *_, user, nightly = machine.path("/etc/cron.d/minidlna-scan").read_text().split(maxsplit=6)
    machine.run("sudo", "-u", user, "sh", "-c", nightly)
    wait_for(lambda: has_scanned(2), explain=read_status)

    machine.run("systemctl", "stop", UNIT)
    machine.run("sh", "-c", nightly, check=False)
    assert has_scanned(2)


@pytest.mark.release
@pytest.mark.skipif(not INITDB, reason="no PostgreSQL on this machine: apt-get install postgresql")
def test_initdb_makes_a_database_that_outlasts_a_restart_of_the_mount(machine):
    def query(statement):
        folder = recipe("postgresql")[-1].split()[-1]
        server = INITDB.with_name("postgres")
        return machine.run("sudo", "-u", "postgres", server, "--single", "-D", folder, stdin=f"{statement}\n")

    assert "Success" in machine.follow("postgresql", VERSION=INITDB.parents[1].name)
    query("create table films as select 'wedding' as title")
    machine.run("systemctl", "restart", "ralnode-db")
    assert 'title = "wedding"' in query("select title from films")
