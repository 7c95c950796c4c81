"""A household's files through real Samba servers of both supported versions."""

import os
import stat
import struct
import subprocess
import time
from contextlib import contextmanager
from itertools import count

import pytest
from mounting.clients import MIB, a_moment_ago, versions
from mounting.mounts import needs_fuse
from smb import client as smb
from smb.lab import SUITES, samba_tree, smb_lab
from waits import wait_for

pytestmark = [pytest.mark.release, needs_fuse]

COLON = "\uf022"
FILETIME_EPOCH_SECONDS = 11_644_473_600
NUMBERS = count()


@pytest.fixture(scope="module", params=SUITES)
def version(request):
    return request.param


@pytest.fixture(scope="module")
def lab(version):
    with smb_lab(samba_tree(version)) as made:
        yield made


@pytest.fixture
def client(lab):
    with lab.connect() as made:
        yield made


@pytest.fixture
def folder(lab):
    (path := lab.mount / f"folder{next(NUMBERS)}").mkdir()
    owner = lab.mount.path.stat()
    os.chown(path, owner.st_uid, owner.st_gid)
    return path.name


@contextmanager
def refused(status):
    with pytest.raises(smb.SmbError) as raised:
        yield
    assert raised.value.status == status


def test_a_file_opens_by_any_spelling_also_in_a_previous_version(lab, client, folder):
    client.put(f"{folder}/A\u0308rger.txt", b"first")
    moment = (int(a_moment_ago(lab.mount.node, folder).timestamp()) + FILETIME_EPOCH_SECONDS) * 10**7
    client.put(f"{folder.upper()}/ärger.TXT", b"second")
    assert client.names(folder) == ["A\u0308rger.txt"]
    assert client.get(f"{folder}/ÄRGER.TXT") == b"second"
    assert client.get(f"{folder}/Ärger.Txt", context=(b"TWrp", struct.pack("<Q", moment))) == b"first"


def test_a_name_is_taken_in_any_case_before_its_first_close_and_can_change_its_case(client, folder):
    with client.opened(f"{folder}/new", smb.READ_WRITE, smb.CREATE), refused(smb.NAME_COLLISION):
        client.put(f"{folder}/NEW", b"text", smb.CREATE)
    client.rename(f"{folder}/new", f"{folder}/New")
    assert client.names(folder) == ["New"]


def test_long_names_are_as_the_manual_says(lab, client, folder, version):
    longest = {"4.17": 227, "4.22": 255}[version]
    client.put(f"{folder}/{'a' * longest}", b"text")
    with pytest.raises(smb.SmbError):
        client.put(f"{folder}/{'a' * (longest + 1)}", b"text")
    (lab.mount / folder / ("b" * 250)).write_bytes(b"stored otherwise")
    assert client.get(f"{folder}/{'b' * 250}") == b"stored otherwise"


@pytest.mark.parametrize(("writer", "stored"), [("ordinary", "12:30"), ("released", f"12{COLON}30")])
@pytest.mark.parametrize("reader", ["ordinary", "released"])
def test_each_share_keeps_its_encoding_and_reads_that_of_the_other(lab, folder, writer, stored, reader):
    path, stream = f"{folder}/12{COLON}30", f":com.apple.metadata{COLON}kMDItemWhereFroms:$DATA"
    with lab.connect(writer) as one, lab.connect(reader) as other:
        one.put(path, b"talk")
        one.put(path + stream, b"address")
        assert [each.name for each in (lab.mount / folder).iterdir()] == [stored]
        (listed,) = other.names(folder)
        assert listed == f"12{COLON}30" or (writer, reader) == ("ordinary", "released")  # there it is shortened
        assert (other.get(path), other.get(path + stream)) == (b"talk", b"address")
        other.rename(path, f"{folder}/plain")
        one.rename(f"{folder}/plain", path)
        other.delete(path)
        assert not one.names(folder)


def test_a_file_opens_with_all_rights_without_becoming_executable(lab, client, folder):
    client.put(path := f"{folder}/setup.exe", b"MZ")
    assert client.get(path, smb.ALL_RIGHTS) == b"MZ"
    client.write_back_acl(path)
    assert stat.S_IMODE((lab.mount / path).stat().st_mode) == 0o644


def test_the_private_file_of_another_owner_stays_closed(lab, client, folder):
    (lab.mount / folder / "private").touch(0o600)
    with refused(smb.ACCESS_DENIED):
        client.get(f"{folder}/private")


def test_an_appledouble_file_is_an_ordinary_file(client, folder):
    client.put(f"{folder}/._photo.jpg", b"from an archive")
    assert client.names(folder) == ["._photo.jpg"]
    client.delete(f"{folder}/._photo.jpg")
    client.delete(folder)


def test_long_streams_fit_once_they_are_allowed(lab, client, folder):
    client.put(path := f"{folder}/download", b"text")
    with refused(smb.DISK_FULL):
        client.put(f"{path}:Zone.Identifier", bytes(4096))
    lab.mount.node.ask("large_attributes")
    client.put(f"{path}:Zone.Identifier", address := os.urandom(11 * 1024))
    assert client.get(f"{path}:Zone.Identifier") == address


@pytest.mark.parametrize("share", ["ordinary", "released"])
def test_other_shares_than_time_machines_grant_no_caching(lab, folder, share):
    with lab.connect(share) as client:
        handle = open_durably(client, f"{folder}/file")
        assert not handle.oplock and b"DHnQ" not in handle.contexts


def test_an_open_file_follows_the_rename_of_its_folder(lab, client, folder):
    with client.opened(f"{folder}/letter", smb.READ_WRITE, smb.CREATE) as handle:
        client.write(handle, b"before")
        lab.mount.node.run("mv", folder, f"renamed {folder}")
        client.write(handle, b" and after", 6)
    assert lab.mount.node.run("cat", f"renamed {folder}/letter") == b"before and after"
    assert folder not in client.names("")


def open_durably(client, path):
    return client.open(path, smb.READ_WRITE, smb.CREATE, oplock=smb.BATCH_OPLOCK, context=(b"DHnQ", bytes(16)))


@pytest.mark.parametrize("offset", [0, 3 * MIB], ids=["plain", "with a hole"])
def test_a_durable_handle_outlasts_a_stalled_connection(lab, folder, offset):
    with lab.connect("backup") as client:
        client.write(handle := open_durably(client, path := f"{folder}/band"), b"before", offset)
        time.sleep(
            4
        )  # the stall: Samba sets the file's time after two seconds, and the commit must come well after that
    wait_for(lambda: lab.mount.node.attempt("cat", path).returncode == 0)
    time.sleep(1.1)  # the kernel forgets the attributes
    with lab.connect("backup") as client, client.opened(path, context=(b"DHnC", handle.id)) as again:
        client.write(again, b" and after", offset + 6)
    assert lab.mount.node.run("cat", path)[offset:] == b"before and after"


def test_a_save_by_rename_keeps_the_old_version_and_leaves_no_temporary_file_in_the_trash(lab, client, folder):
    lab.mount.node.add(name := f"{folder}.docx", f"the first text of {name}".encode())
    client.put("~WRD0001.tmp", f"the second text of {name}".encode())
    client.rename(name, "~WRL0002.tmp")
    client.rename("~WRD0001.tmp", name)
    client.delete("~WRL0002.tmp")
    assert len({each["size_bytes"] for each in versions(lab.mount.node, name)}) == 2
    assert b"~WR" not in lab.mount.node.run("ls", "--deleted")


def test_a_server_side_copy_moves_few_bytes_and_respects_the_quota(lab, folder):
    def copy_to(name):
        command = ["smbclient", "//127.0.0.1/ordinary", "-N", "-p", str(lab.samba.port), "-s", lab.samba.config]
        return subprocess.run([*command, "-D", folder, "-c", f"scopy film {name}"], capture_output=True, text=True)

    node = lab.mount.node
    (lab.mount / folder / "film").write_bytes(os.urandom(20 * MIB + 5))
    with lab.mount.receiving_less_than(5 * MIB):
        assert copy_to("copy").returncode == 0
    assert node.ask("cid", path=f"{folder}/copy")["cid"] == node.ask("cid", path=f"{folder}/film")["cid"]
    node.ask("set", path=folder, settings={"quota_bytes": 30 * MIB})
    assert "NT_STATUS_DISK_FULL" in copy_to("second").stdout
    assert node.ask("unstored")["files"] == []


def test_an_open_file_follows_a_folder_that_is_renamed_elsewhere(lab, client, folder):
    node = lab.mount.node
    client.put(f"{folder}/letter", b"first")
    with client.opened(f"{folder}/letter", smb.READ_WRITE) as handle:
        node.ask("mv", old=folder, new=f"{folder} renamed")
        client.write(handle, b"second")
    assert node.read(f"{folder} renamed") == {"letter": b"second"}
    assert folder not in client.names("")
