"""Answered writes outlive the machine that took them. Three node processes stand for three hosts."""

import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, nullcontext

import pytest
from lan.slow_link import slow_link
from mounting.mounts import Mount
from pools.entrances import USABLE_ENTRANCES, Entrances
from pools.spawned_pool import Pool
from smb.hosts import Samba, needs_samba

from ralnode.api import NotFoundError
from ralnode.api.limits import KIB, MIB
from ralnode_command_mount.client.file_numbers import NUMBERS_VARIABLE
from ralnode_command_mount.client.presentation import SMB_VARIABLE
from ralnode_smb.options import share_options
from ralnode_smb.places import Places

pytestmark = pytest.mark.needs_plugin("smb")
ANSWERING_ENTRANCES = [each for each in USABLE_ENTRANCES if each != "watcher"]
PHOTO_BYTES = 3 * MIB
LINKS = [
    pytest.param(40, 1, id="40 Mbit"),
    pytest.param(40, 10, id="40 Mbit, many", marks=pytest.mark.release(reason="CI tries fewer photos")),
    pytest.param(
        None, 30, id="full speed", marks=pytest.mark.release(reason="CI tries the slow link, which is harder")
    ),
]


@pytest.fixture
def pool():
    with Pool() as pool:
        for name in ("writer", "reader", "third"):
            machine = pool.machine(name, gateway="pinning")
            machine.variables["RALNODE_CAPACITY"] = "2 GB"
            machine.add_s3()
            machine.add_webdav()
            machine.start()
        pool.wait_until_connected()
        yield pool


def entrances_of(machine):
    ports = {"page": machine.ports.page, "s3": machine.s3_port, "webdav": machine.webdav_port}
    return Entrances(machine.client, ports, machine.folder)


def link_of(pool, mbits):
    writer, *peers = pool.members
    return (
        slow_link(mbits, writer.ports.transport, [peer.ports.transport for peer in peers]) if mbits else nullcontext()
    )


@contextmanager
def smb_share(machine, queued_bytes=0):
    """Yield a function that copies bytes to a path with smbclient, which gives up on a call after 20 seconds.

    Those include the time behind its earlier writes, of which it queues 16 MiB unless `queued_bytes` is given.
    """
    with ExitStack() as stack:
        variables = {SMB_VARIABLE: "1", NUMBERS_VARIABLE: str(machine.folder / "numbers.db")}
        mount = stack.enter_context(Mount(machine, env=variables))
        options = {"path": mount.path, "shadow:mountpoint": mount.path, "read only": "no"}
        options |= share_options(is_time_machine=False, has_native_names=True, has_lookup_module=True)
        (machine.folder / "etc/samba").mkdir(parents=True)
        section = "\n".join(["[share]", *(f"{key} = {value}" for key, value in options.items())])
        samba = stack.enter_context(Samba(Places(machine.folder), ["root"], section))

        def write(path, content):
            (mount / path).parent.mkdir(exist_ok=True)
            (machine.folder / "upload").write_bytes(content)
            output = samba.run("share", "root", f"iosize {queued_bytes}; put {machine.folder / 'upload'} {path}")
            assert "putting file" in output and "NT_STATUS" not in output, output

        yield write


def check_survivors_have(pool, folder, files):
    _, reader, third = pool.members

    def survivors_agree():
        try:
            return reader.ask("cid", path=folder)["cid"] == third.ask("cid", path=folder)["cid"]
        except NotFoundError:  # the write was answered when one of them had the folder
            return False

    reader.wait_for(survivors_agree, what="the survivors to exchange their names", pause_seconds=0.3)
    found = reader.read(folder)
    assert [name for name, content in files.items() if found.get(name) != content] == [], folder


def kill_after_writing(pool, mbits, write, folder, files):
    with link_of(pool, mbits):
        for name, content in files.items():
            write(f"{folder}/{name}", content)
        pool.members[0].kill()
    check_survivors_have(pool, folder, files)


def photos(count):
    return {f"photo{number}": os.urandom(PHOTO_BYTES) for number in range(count)}


def test_every_answered_put_is_read_through_another_node_after_the_writer_is_killed(pool):
    files = {f"file{number}": os.urandom(4 * KIB) for number in range(200)}
    s3 = entrances_of(pool.members[0])
    s3.write("s3", "bucket/first", b"first")
    with ThreadPoolExecutor(4) as clients:
        list(clients.map(lambda name: s3.ask_s3("PUT", f"/bucket/{name}", files[name]), files))
    pool.members[0].kill()
    check_survivors_have(pool, "bucket", files)


@pytest.mark.parametrize(("mbits", "photo_count"), LINKS)
def test_no_answered_photo_is_lost_with_its_machine_through_any_entrance(pool, mbits, photo_count):
    writer = pool.members[0]
    entrances = entrances_of(writer)
    for entrance in ANSWERING_ENTRANCES:

        def write(path, content, entrance=entrance):
            entrances.write(entrance, path, content)

        try:
            kill_after_writing(pool, mbits, write, entrance.replace("_", "-") + "-photos", photos(photo_count))
        finally:
            entrances.close()
        writer.start()
        entrances.await_open()
        pool.wait_until_connected()


@needs_samba
@pytest.mark.parametrize(("mbits", "photo_count"), LINKS)
def test_no_photo_that_was_copied_over_smb_is_lost_with_its_machine(pool, mbits, photo_count):
    with smb_share(pool.members[0]) as write:
        kill_after_writing(pool, mbits, write, "photos", photos(photo_count))


@needs_samba
@pytest.mark.release(reason="it takes a minute, and CI tests the limits that it rests on")
@pytest.mark.parametrize(
    ("mbits", "queued_bytes"), [(10, MIB), (40, 0)], ids=["10 Mbit, single writes", "40 Mbit, queued writes"]
)
def test_an_smb_client_outlasts_a_film_on_a_slow_link(pool, mbits, queued_bytes):
    """The small writer keeps few blocks, so the peers fetch the film's last copies from the first periodic commit on."""
    pool.members[0].ask("capacity", capacity_bytes=500 * MIB)
    with smb_share(pool.members[0], queued_bytes) as write:
        kill_after_writing(pool, mbits, write, "films", {"film": os.urandom(7 * mbits * MIB)})
