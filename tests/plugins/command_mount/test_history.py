"""A file system does not flood the history or a quota, and no program can destroy the history through it."""

import errno
import os
from datetime import UTC, datetime, timedelta

import pytest
from mounting.clients import (
    MIB,
    a_moment_ago,
    contents,
    fails_with,
    lose_version,
    opened,
    patched,
    snapshot,
    versions,
    wait_for_copies,
    write_synced,
)
from mounting.mounts import Mount, needs_fuse
from pools.spawned_pool import Pool
from waits import wait_for

from ralnode.api import RefusedError

pytestmark = [pytest.mark.slow, needs_fuse]
DAY_MS = 86_400_000


@pytest.fixture(scope="module")
def mount():
    with Pool() as pool:
        with Mount(pool.machine("solo").start()) as mount:
            yield mount
        assert "Traceback" not in mount.node.read_log(), mount.node.read_log()


@pytest.fixture
def name(mount):
    """The name of a new folder at the top of the pool."""
    (mount / (found := os.urandom(4).hex())).mkdir()
    return found


def lasting(machine, path):
    """Return the versions that are current, or stay for more than two days. Each is listed once."""
    lines = [each for each in versions(machine, path) if each["what"] != "deleted"]
    return [
        each
        for each in lines
        if not each["ended_unix_ms"] or each["kept_until_unix_ms"] > each["ended_unix_ms"] + 2 * DAY_MS
    ]


def restore(machine, path, moment):
    machine.ask("undelete", path=f"{path}@{moment:%Y-%m-%dT%H:%M:%SZ}")


@pytest.mark.release
@pytest.mark.timeout(1800)
def test_a_thousand_synced_edits_of_a_large_file_fit_a_quota_of_three_times_its_size(mount, name):
    node, path, size_bytes = mount.node, f"{name}/disk", 40 * MIB
    node.ask("set", path=name, settings={"quota_bytes": 3 * size_bytes, "copies": 1})
    (mount / path).write_bytes(content := bytearray(os.urandom(size_bytes)))
    first = node.ask("cid", path=path)["cid"]
    with opened(mount / path) as file:
        for number in range(1000):
            write_synced(file, offset := number * 1_234_567 % (size_bytes - 4096), data := os.urandom(4096))
            content[offset : offset + len(data)] = data
        wait_for_copies(node, path)
        write_synced(file, 0, b"last")
    assert (mount / path).read_bytes() == patched(content, 0, b"last")
    assert len(versions(node, path)) <= 3
    assert [each["root"] for each in lasting(node, path)][1:] == [first]
    node.ask("rm", path=name, now=True)


@pytest.mark.parametrize("size_bytes", [MIB, 3 * MIB], ids=["one leaf", "three leaves"])
def test_the_versions_of_quick_fsyncs_give_way_at_a_quota(mount, name, size_bytes):
    mount.node.ask("set", path=name, settings={"quota_bytes": 2 * size_bytes + 3 * MIB})
    (mount / name / "file").write_bytes(old := os.urandom(size_bytes))
    first = mount.node.ask("cid", path=f"{name}/file")["cid"]
    with opened(mount / name / "file") as file:
        for number in range(12):
            write_synced(file, 5, bytes([number]) * 8)
    assert (mount / name / "file").read_bytes() == patched(old, 5, bytes([11]) * 8)
    assert [each["root"] for each in lasting(mount.node, f"{name}/file")][1:] == [first]


def test_edits_that_each_stay_in_the_history_cost_the_quota_one_leaf_each(mount, name):
    mount.node.ask("set", path=name, settings={"quota_bytes": 12 * MIB, "keep_seconds": 30 * 86_400})
    (file := mount / name / "file").write_bytes(os.urandom(6 * MIB))

    def edit(number):
        with file.open("r+b") as opened_file:
            opened_file.seek(number * MIB)
            opened_file.write(b"edit")

    for number in range(6):
        edit(number)
        space = os.statvfs(file)
        assert space.f_bavail * space.f_frsize == (5 - number) * MIB
    with fails_with(errno.EDQUOT):
        edit(6)
    assert len(lasting(mount.node, f"{name}/file")) == 7


def test_chmod_and_extended_attributes_leave_one_version(mount, name):
    (file := mount / name / "file").write_bytes(b"content")
    for number in range(20):
        file.chmod(0o600 + number)
        os.setxattr(file, "user.DOSATTRIB", bytes([number]))
    assert len(versions(mount.node, f"{name}/file")) <= 2  # a version a minute stays, if the machine is that slow


def test_lock_files_leave_nothing_and_journals_stay_for_a_day(mount, name):
    node, folder = mount.node, mount / name
    (folder / "file").write_bytes(b"content")
    for _ in range(20):
        (folder / "lock").touch(exist_ok=False)
        (folder / "lock").unlink()
    assert [each["path"] for each in versions(node, name)] == [f"{name}/file"]
    assert node.ask("trash", path=name)["deleted"] == []
    for number in range(5):
        (folder / "journal").write_text(f"transaction {number}")
        (folder / "journal").unlink()
    assert [each["path"] for each in lasting(node, name)] == [f"{name}/file"]


def save_in_place(file, data):
    file.write_bytes(data)


def save_and_touch(file, data):
    file.write_bytes(data)
    file.open("ab").close()
    file.touch()


def save_by_rename(file, data):
    file.with_suffix(".tmp").write_bytes(data)
    file.with_suffix(".tmp").rename(file)


def save_through_an_edited_copy(file, data):
    (copy := file.with_name(os.urandom(4).hex())).touch()
    copy.write_bytes(file.read_bytes())
    copy.write_bytes(data)
    copy.rename(file)


def save_like_vim(file, data):
    backup = file.rename(file.with_name("file~"))
    file.write_bytes(data)
    backup.unlink()


def save_like_office(file, data):
    (new := file.with_name(f"~WRD{os.urandom(4).hex()}.tmp")).write_bytes(data)
    backup = file.rename(file.with_name(f"~WRL{os.urandom(4).hex()}.tmp"))
    new.rename(file)
    backup.unlink()


SAVES = (save_in_place, save_and_touch, save_by_rename, save_through_an_edited_copy, save_like_vim, save_like_office)


@pytest.mark.parametrize("save", SAVES)
def test_the_history_is_bounded_and_stays_at_the_files_name_however_a_program_saves(mount, name, save):
    """Each version has a size of its own. A new hour or day may begin meanwhile, and keep one more version each."""
    (file := mount / name / "file").write_bytes(os.urandom(100))
    for size_bytes in range(101, 126):
        save(file, os.urandom(size_bytes))
    wait_for(lambda: len({each["size_bytes"] for each in versions(mount.node, name)}) <= 15)
    lines = versions(mount.node, name)
    assert {each["size_bytes"] for each in lines} >= {100, 101, *range(116, 126)}
    assert {(each["path"], each["what"]) for each in lines} == {(f"{name}/file", "added"), (f"{name}/file", "changed")}
    assert 100 in {each["size_bytes"] for each in lasting(mount.node, name)}
    assert mount.node.ask("trash", path=name)["deleted"] == []


def append(file, data):
    with file.open("ab") as opened_file:
        opened_file.write(data[file.stat().st_size :])


@pytest.mark.parametrize("save", [append, save_by_rename])
def test_two_hundred_saves_of_a_log_take_at_most_fifteen_megabytes(mount, name, save):
    (file := mount / name / "log").write_bytes(log := os.urandom(700_000))
    for number in range(200):
        save(file, log := log + b"line %d\n" % number)
    wait_for(lambda: sum({each["size_bytes"] for each in versions(mount.node, name)}) <= 15_000_000)
    assert file.read_bytes() == log


def test_photos_that_a_faulty_loop_gives_one_name_can_all_be_restored(mount, name):
    photos = {f"IMG_{number:02}.jpg": os.urandom(1000) for number in range(30)}
    for photo, data in photos.items():
        (mount / name / photo).write_bytes(data)
    roots = {each["root"] for each in versions(mount.node, name)}
    for photo in photos:
        (mount / name / photo).rename(mount / name / "day.jpg")
    assert {each["root"] for each in lasting(mount.node, f"{name}/day.jpg")} == roots
    assert len(roots) == len(photos)
    with pytest.raises(RefusedError, match=f"not deleted. It went to .*day.jpg.*: ralnode log {name}/IMG_05.jpg"):
        mount.node.ask("undelete", path=f"{name}/IMG_05.jpg")


def test_a_backups_name_is_temporary_although_an_old_backup_had_it(mount, name):
    mount.node.add(name, {"file": b"original", "file~": b"left over"})
    (mount / name / "file~").unlink()
    for number in range(5):
        save_like_vim(mount / name / "file", b"%d" % number)
    assert {each["size_bytes"] for each in versions(mount.node, f"{name}/file~")} == {len(b"left over")}


def overwrite_repeatedly(file):
    with opened(file) as opened_file:
        for _ in range(4):
            write_synced(opened_file, 0, os.urandom(50))
    for _ in range(3):
        file.write_bytes(os.urandom(50))


def chmod_and_delete(file):
    file.chmod(0o600)
    file.chmod(0o400)
    file.unlink()


def encrypt_and_rename(file):
    with opened(file) as opened_file:
        write_synced(opened_file, 0, os.urandom(50))
        opened_file.truncate(10)
    file.chmod(0o600)
    file.rename(file.with_suffix(".locked")).unlink()


def rename_and_empty(file):
    moved = file.rename(file.with_suffix(".1")).rename(file.with_suffix(".2"))
    os.truncate(moved, 0)
    moved.rename(file).unlink()


def rename_another_over_it(file):
    for _ in range(3):
        file.with_suffix(".tmp").write_bytes(os.urandom(50))
        file.with_suffix(".tmp").rename(file)
    file.unlink()


def test_the_version_from_before_an_open_survives_whatever_a_program_does(mount, name):
    node, folder = mount.node, mount / name
    attacks = (overwrite_repeatedly, chmod_and_delete, encrypt_and_rename, rename_and_empty, rename_another_over_it)
    originals = {attack.__name__: os.urandom(1000) for attack in attacks}
    node.add(name, originals)
    roots, moment = {each["root"] for each in versions(node, name)}, a_moment_ago(node, name)
    for attack in attacks:
        attack(folder / attack.__name__)
    assert not set(contents(folder).values()) & set(originals.values())
    assert roots <= {each["root"] for each in lasting(node, name)}
    assert contents(snapshot(mount, moment) / name) == originals
    restore(node, name, moment)
    assert contents(folder) == originals


def test_a_file_that_was_just_written_survives_an_overwrite_through_the_same_mount(mount, name):
    (file := mount / name / "file").write_bytes(b"the only draft")
    root = mount.node.ask("cid", path=f"{name}/file")["cid"]
    overwrite_repeatedly(file)
    encrypt_and_rename(file)
    assert root in {each["root"] for each in lasting(mount.node, name)}


@pytest.mark.parametrize("change", ["rename", "unlink"])
def test_a_version_that_was_replaced_elsewhere_is_not_thinned_out_by_its_writer(mount, name, change):
    """The kernel still has the name, so the mount does not know that its version is no longer the current one."""
    node, file = mount.node, mount / name / "file"
    (mount / name / "other").write_bytes(b"theirs")
    file.write_bytes(b"ours")
    root = node.ask("cid", path=f"{name}/file")["cid"]
    node.ask("mv", old=f"{name}/other", new=f"{name}/file", replaces=True)
    file.rename(file.with_name("moved")) if change == "rename" else file.unlink()
    assert root in {each["root"] for each in lasting(node, name)}


@pytest.mark.parametrize("change", ["rename", "unlink"])
def test_the_end_of_a_file_stays_in_the_history_as_long_as_its_earlier_version(mount, name, change):
    """Otherwise the earlier version would seem to have stayed at its path, once the last one has expired."""
    (file := mount / name / "file").write_bytes(b"first")
    file.write_bytes(b"second")
    file.rename(file.with_name("moved")) if change == "rename" else file.unlink()
    kept = [each for each in lasting(mount.node, name) if each["path"] == f"{name}/file"]
    assert {each["size_bytes"] for each in kept} == {len(b"first"), len(b"second")}


def test_under_a_users_keep_every_version_stays_for_that_time(mount, name):
    node, file = mount.node, mount / name / "file"
    node.ask("set", path=name, settings={"keep_seconds": 90 * 86_400})
    roots = set()
    with opened(file, "wb") as opened_file:
        for number in range(5):
            write_synced(opened_file, 0, b"version %d" % number)
            roots.add(node.ask("cid", path=f"{name}/file")["cid"])
    file.chmod(0o600)
    (mount / name / "journal").write_bytes(b"brief")
    roots.add(node.ask("cid", path=f"{name}/journal")["cid"])
    (mount / name / "journal").unlink()
    file.rename(mount / f"{name} outside").unlink()
    lines = versions(node, name)
    assert {each["root"] for each in lines} == roots and len(roots) == 6
    assert all(each["kept_until_unix_ms"] >= each["ended_unix_ms"] + 90 * DAY_MS for each in lines)


def test_snapshots_are_read_only_and_unlisted(mount, name):
    (mount / name / "file").write_bytes(b"then")
    (mount / name / "link").symlink_to("file")
    then = snapshot(mount, a_moment_ago(mount.node, name)) / name
    (mount / name / "file").write_bytes(b"now")
    (mount / name / "later").write_bytes(b"later")
    assert contents(then) == {"file": b"then", "link": b"then"}
    assert mount / ".snapshots" not in mount.path.iterdir() and not (mount / name / ".snapshots").exists()
    listed = wait_for(lambda: sorted((mount / ".snapshots").iterdir()))
    assert all(each.is_dir() for each in listed)
    for change in (
        lambda: (then / "file").write_bytes(b"x"),
        lambda: (then / "new").write_bytes(b"x"),
        lambda: os.truncate(then / "file", 0),
        lambda: (then / "file").chmod(0o600),
        lambda: os.setxattr(then / "file", "user.a", b"x"),
        (then / "file").unlink,
        (then / "new").mkdir,
        lambda: (then / "file").rename(mount / name / "taken"),
        lambda: (mount / name / "file").rename(then / "file"),
        (mount / ".snapshots").rmdir,
    ):
        with fails_with(errno.EROFS):
            change()
    assert (then / "file").read_bytes() == b"then"
    assert not snapshot(mount, datetime.now(UTC) + timedelta(days=1)).exists()
    assert not (mount / ".snapshots" / "yesterday").exists()


def test_a_file_that_a_snapshot_lacks_is_listed_and_cannot_be_opened(mount, name):
    for each in ("kept", "lost"):
        (mount / name / each).write_bytes(b"then")
    then = lose_version(mount, f"{name}/lost") / name
    assert sorted(each.name for each in then.iterdir()) == ["kept", "lost"]
    assert (then / "kept").read_bytes() == b"then"
    with fails_with(errno.EIO):
        os.open(then / "lost", os.O_RDONLY)


def test_while_a_machine_is_off_the_last_version_with_its_copies_stays_and_later_ones_are_thinned_out():
    with Pool() as pool:
        attic, cellar = (pool.machine(name).start() for name in ("attic", "cellar"))
        with Mount(attic) as mount, opened(mount / "db", "wb") as file:
            pool.settle(0)
            write_synced(file, 0, b"copied")
            wait_for_copies(attic, "db")
            cellar.stop()
            for number in range(40):
                write_synced(file, 6 + number, b"x")
            wait_for(lambda: len(versions(attic, "db")) <= 11)
            oldest = versions(attic, "db")[-1]
            assert (oldest["size_bytes"], oldest["is_held"]) == (len(b"copied"), True)


def test_versions_follow_a_file_that_is_renamed_twice_within_a_minute(mount, name):
    for data in (b"first", b"second!"):
        (mount / name / "a").write_bytes(data)
    (mount / name / "a").rename(mount / name / "b").rename(mount / name / "c")
    assert {each["size_bytes"] for each in versions(mount.node, f"{name}/c")} >= {len(b"first"), len(b"second!")}
    assert not mount.node.ask("trash", path=name)["deleted"]
