"""Which disks root asks, and what it makes of their answers."""

import pytest
from disks.smart_machine import PROGRAM, ata, attribute, nvme

from ralnode.core.config.disk_host import DISK_HEAD
from ralnode.internal.system.devices import entry_of
from ralnode_smart import smartctl
from ralnode_smart.report import DiskHistory, Reading

FAILED = ("it fails its own health check",)


@pytest.mark.parametrize(("source", "kind", "disks"), [
    ("/dev/sda1", "ext4", ["sda"]),
    ("/dev/nvme0n1p1", "xfs", ["nvme0n1"]),
    ("/dev/dm-1", "ext4", ["sdb", "sdc"]),
    ("/dev/sdd1", "btrfs", ["sdd", "sde"]),
    ("tank/pool", "zfs", ["nvme0n1", "sdb"]),
    ("server:/export", "nfs", []),
])  # fmt: skip
def test_exactly_the_disks_beneath_the_data_folder_are_asked(machine, source, kind, disks):
    for name in ("sdb", "sdc", "sdd", "sde", "nvme0n1"):
        machine.disk(name)
    machine.link("class/block/md0/slaves", "sdb1", "sdc1")
    machine.link("class/block/dm-0/slaves", "md0")  # LUKS
    machine.link("class/block/dm-1/slaves", "dm-0")  # LVM
    machine.link("fs/btrfs/1234/devices", "sdd1", "sde")
    listing = r"tank\t1T\n\tmirror-0\t1T\n\t/dev/sdb1\t-\n\t/dev/nvme0n1p1\t-\n"
    machine.program("zpool", f"[ $3 = tank ] && printf '{listing}'")
    machine.mount(source, kind)
    report = machine.survey()
    assert [each.device for each in report.disks] == [call.rpartition("/")[2] for call in machine.calls()] == disks
    assert bool(report.note) == (not disks)


@pytest.mark.parametrize(("name", "bus", "vendor", "options"), [
    ("sdb", "ata2", "ATA", "--nocheck=standby,3,5 --device=sat"),
    ("sdb", "host0", "SEAGATE", "--nocheck=standby,3,5 --device=scsi"),
    ("sdb", "usb2", "WD", "--nocheck=standby,3,5"),
    ("nvme0n1", "pci", "", "--device=nvme"),
])  # fmt: skip
def test_smartctl_is_told_to_let_the_disk_sleep(machine, name, bus, vendor, options):
    machine.disk(name, bus, vendor)
    machine.mount(f"/dev/{name}")
    machine.survey()
    assert machine.calls() == [f"--json --info --health --attributes {options} /dev/{name}"]


def test_a_suspended_or_virtual_disk_is_not_even_opened(machine):
    (entry_of("sda") / "device/power/runtime_status").write_text("suspended\n")
    assert "asleep" in machine.read(ata()).unread_because
    machine.disk("vda")
    machine.mount("/dev/vda1")
    assert "no SMART" in machine.read(ata()).unread_because
    assert machine.calls() == []


@pytest.mark.parametrize(("answer", "code", "warnings"), [
    (ata(passed=False), 8, FAILED),
    (ata(passed=False), 12, FAILED),
    (ata(attribute(3, "Spin\x1bUp", 1, when_failed="now", prefailure=True)), 16, ("Spin?Up has reached its limit",)),
    (ata(attribute(3, "Spin_Up_Time", 1, when_failed="past", prefailure=True)), 32, ()),
    (ata(attribute(190, "Airflow_Temperature_Cel", 60, when_failed="now")), 32, ()),
    (nvme(5), 8, ("its spare blocks are running out", "its reliability is degraded")),
    (nvme(0x40), 8, ("it gives a critical warning",)),
    (nvme(), 0, ()),
])  # fmt: skip
def test_a_failure_warns_at_the_first_reading(machine, answer, code, warnings):
    disk = machine.read(answer, code)
    assert (disk.warnings, disk.unread_because) == (warnings, "")


@pytest.mark.parametrize(("words", "answer"), [
    ("reallocated sectors", lambda count: ata(reallocated=count)),
    ("uncorrectable errors", lambda count: ata(attribute(187, "Reported_Uncorrect", count))),
    ("pending sectors", lambda count: ata(attribute(197, "Current_Pending_Sector", count))),
    ("uncorrectable sectors", lambda count: ata(attribute(198, "Offline_Uncorrectable", count))),
    ("media errors", lambda count: nvme(errors=count)),
    ("bad sectors", lambda count: {"scsi_grown_defect_list": count}),
])  # fmt: skip
def test_a_count_warns_from_its_growth_until_it_falls_back(machine, words, answer):
    grown = (f"{words} grew from 8 to 24",)
    assert [machine.read(answer(count)).warnings for count in (8, 8, 24, 24, 8)] == [(), (), grown, grown, ()]


def test_an_attribute_with_another_meaning_may_grow(machine):
    for count in (1, 500):
        assert machine.read(ata(attribute(198, "Host_Reads_GiB", count))).warnings == ()


@pytest.mark.parametrize(("answer", "code", "reason"), [
    (PROGRAM, 3, "was asleep"),
    ({"smartctl": {"messages": [{"string": "Device is in STANDBY mode, exit(3)"}]}}, 3, "was asleep"),
    ({"smartctl": {"messages": [{"string": "Device is in SLEEP mode, exit(3)"}]}}, 3, "did not answer"),
    (PROGRAM, 5, "left alone"),
    ({**PROGRAM, "smart_support": {"available": False}}, 4, "no SMART"),
    ({**PROGRAM, "smart_support": {"available": True, "enabled": False}}, 0, "switched off"),
    ({"smartctl": {"version": [7, 3], "messages": [{"string": "Unknown USB bridge"}]}}, 1, "Unknown USB bridge"),
    ({"smartctl": {"version": [7, 2]}}, 1, "too old"),
    ("Segmentation fault", 139, "not understood"),
    ({"ata_smart_attributes": {"table": [7]}}, 0, "not understood"),
])  # fmt: skip
def test_no_reading_neither_raises_nor_ends_a_warning(machine, answer, code, reason):
    disk = machine.read(answer, code)
    assert disk.warnings == () and reason in disk.unread_because
    machine.read(ata(passed=False), 8)
    assert machine.read(answer, code).warnings == FAILED


@pytest.mark.parametrize(("bus", "blames_enclosure"), [("usb2", True), ("ata2", False)])
@pytest.mark.parametrize(("message", "code"), [("Device is in SLEEP mode, exit(3)", 3), ("", 5)])
def test_the_silence_of_a_usb_disk_may_be_its_enclosures(machine, bus, blames_enclosure, message, code):
    machine.disk("sdb", bus, "Seagate")
    machine.mount("/dev/sdb")
    machine.program("smartctl", f"echo '{message}'; exit {code}")
    (disk,) = machine.survey().disks
    assert ("its USB enclosure may pass no SMART commands" in disk.unread_because) == blames_enclosure
    assert disk.unread_because and not disk.warnings


def test_a_partial_answer_ends_no_warning(machine):
    machine.read(ata())
    answer = ata(passed=False, reallocated=1)
    machine.read(answer, 8)
    for part in ("smart_status", "ata_smart_attributes"):
        assert len(machine.read({**answer, part: {}}, 4).warnings) == 2


def test_a_hung_or_missing_smartctl_is_named(machine, monkeypatch):
    monkeypatch.setattr(smartctl, "ANSWER_SECONDS", 0.05)
    machine.program("smartctl", "exec /bin/sleep 600")
    assert "in time" in machine.read(ata()).unread_because
    (machine.root / "bin/smartctl").unlink()
    assert "smartmontools" in machine.read(ata()).unread_because


def test_a_warning_follows_a_sleeping_disk_to_another_name_but_not_to_its_successor(machine):
    machine.read(ata(passed=False), 8)
    machine.disk("sdb")
    (entry_of("sdb") / "device/wwid").write_text("naa.sda\n")
    machine.mount("/dev/sdb1")
    assert machine.read(PROGRAM, 3, "sdb").warnings == FAILED
    assert machine.read(ata(serial="B2", reallocated=9), 0, "sdb").warnings == ()
    assert machine.read(PROGRAM, 3, "sdb").warnings == ()


def test_a_disk_that_was_unmounted_keeps_its_history(machine):
    machine.read(ata())
    machine.disk("sdb")
    machine.mount("/dev/sdb1")
    machine.survey()
    machine.mount("/dev/sda1")
    assert machine.read(ata(reallocated=3)).warnings


def test_each_node_has_a_report_until_it_is_removed(machine):
    config = machine.layout.config_dir / "red.toml"
    config.write_text(f'{DISK_HEAD}\n[node]\ndata_dir = "/mnt/red/ralnode"\n')
    assert "not found" in machine.survey("ralnode@red").note
    machine.layout.at("/mnt/red/ralnode").mkdir(parents=True)
    report = machine.survey("ralnode@red")
    assert report.disks and "`sudo ralnode disk remove red`" in report.remedy
    config.unlink()
    assert machine.survey("ralnode@red") is None


def test_a_damaged_report_is_written_anew(machine, capsys):
    (machine.layout.smart_dir / "ralnode.json").write_text("[")
    assert machine.read(ata(passed=False), 8).warnings == FAILED
    assert "counted anew" in capsys.readouterr().err


@pytest.mark.parametrize(("before", "after"), [((), None), (("failed",), ("failed",))])
def test_a_reading_without_a_verdict_keeps_a_failure_but_renews_no_pass(before, after):
    history = DiskHistory("sda", "", Reading(failures=before))
    assert history.with_reading(Reading(counts={"bad sectors": 0}), 1).reading.failures == after
