"""The command lines of a release's systemd units still do their jobs.

An upgrade leaves the units of mounts and shares, and an administrator's copies, as they are. data/units has their lines.
The tests start each command as systemd would, but with the machine's folders moved into a temporary one.
"""

import json
import os
import re
import shlex
import shutil
import socket
import subprocess
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from unittest.mock import Mock

import pytest
from disks.smart_machine import SmartMachine
from interop.restic_keys import PASSWORD, make_repository
from mounting.mounts import needs_fuse
from pools.spawned_node import CURRENT
from pools.spawned_pool import Pool
from releases.data import DATA
from releases.installed import V0_4, V0_5, V0_6, is_since
from services.reader_process import ANNA, ReaderProcess, write_as
from stand_ins.inboxes import Http, Inbox
from waits import wait_for

from ralnode.cli.client import NodeClient
from ralnode.cli.main import main
from ralnode.internal.system.layout import Layout
from ralnode_smart.report import read_report
from ralnode_smb.places import Places
from ralnode_smb.share import Share
from ralnode_smb.units import installed_shares
from ralnode_watch.reader.client import ReaderConnection

pytestmark = [
    pytest.mark.needs_plugin("smb"),
    pytest.mark.slow,
    pytest.mark.release_cases("*[6f10d071*]", "*[0b3fcf2d*]", "*[a16ea708*]", reason="CI runs the latest recording"),
]
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="these units run as root")
RECORDINGS = sorted((DATA / "units").glob("*.txt"))
SHARE = "ralnode-smb-our-photos-"
MOUNTS = ("ralnode-mount-", SHARE)
SINCE_0_4 = {"ralnode-smart.service", "ralnode-smb-pool-users.service", "ralnode-smb-root-helper.service"}


def since(first):
    """Return a marker that runs a test only with the units of this release and of later ones."""
    recordings = [each for each in RECORDINGS if is_since(each.stem, first)]
    return pytest.mark.parametrize("system", recordings, ids=lambda path: path.stem, indirect=True)


class System:
    """The units of one recording, on a machine whose root is `machine.folder`."""

    def __init__(self, recording, machine):
        _, *parts = re.split(r"^\[(.*)\]\n", recording.read_text(), flags=re.MULTILINE)
        self.units = dict(zip(parts[::2], parts[1::2], strict=True))
        self.machine, self.root = machine, machine.folder
        for folder in ("etc/ralnode", "etc/systemd/system", "run/ralnode", "mnt", "tmp"):
            (self.root / folder).mkdir(parents=True)
        machine.socket = self.root / "run/ralnode/ralnode.sock"
        machine.client = NodeClient([machine.socket])
        machine.config = machine.config.rename(self.root / "etc/ralnode/ralnode.toml")

    def words(self, unit, key):
        """Return the words of a unit's lines with this key. An instance of a template is called `disk`."""
        text = " ".join(re.findall(f"^{key}=(.*)", self.units[unit], re.MULTILINE))
        specifiers = {"%%": "%", "%i": "disk", "%N": unit.removesuffix(".service")}
        text = re.sub("%.", lambda found: specifiers[found[0]], text)
        return [re.sub(r"(^|=)(?=/(etc|run|mnt|var|tmp)\b)", rf"\1{self.root}", word) for word in shlex.split(text)]

    def arguments(self, unit):
        program, *arguments = self.words(unit, "ExecStart")
        assert program == "/usr/bin/ralnode"
        return arguments

    def invocation(self, unit, **more):
        """Return the keywords for `subprocess`. Two variables stand in for the places where a service looks by default."""
        environment = self.machine.environment()
        environment |= {"RALNODE_CONFIG": str(self.machine.config), "RALNODE_SOCKET": str(self.machine.socket)}
        environment |= dict(each.split("=", 1) for each in self.words(unit, "Environment"))
        return {"args": [*CURRENT, *self.arguments(unit)], "cwd": self.root, "env": environment | more}

    @contextmanager
    def running(self, unit, **more):
        """Start a unit of the type `notify`, and wait until it says that it is ready. It must stop without an error."""
        assert self.words(unit, "Type") == ["notify"]
        address = self.root / f"run/notify.{list(self.units).index(unit)}"
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as systemd:
            systemd.bind(str(address))
            with subprocess.Popen(**self.invocation(unit, NOTIFY_SOCKET=str(address), **more)) as process:

                def is_ready():
                    assert process.poll() is None, f"{unit} has ended"
                    return b"READY=1" in systemd.recv(4096)

                try:
                    wait_for(is_ready, what=unit, tolerated=(BlockingIOError,))
                    yield
                finally:
                    process.terminate()
        assert process.returncode == 0, unit


@pytest.fixture(scope="module", params=RECORDINGS, ids=lambda path: path.stem)
def system(request):
    """A machine on which `ralnode.service` runs, with one file."""
    with Pool() as pool:
        made = System(request.param, pool.machine("attic", joins=False))
        with made.running("ralnode.service"):
            made.machine.add("our photos", {"beach.jpg": b"beach"})
            yield made


def test_every_recorded_unit_has_a_test_here(system):
    suffixes = ("", "@", "-notify@", "-offsite", "-reader", "-watch-upgrade")
    tested = {f"ralnode{each}.service" for each in suffixes}
    assert {each for each in system.units if not each.startswith(MOUNTS)} - SINCE_0_4 == tested


def test_the_template_runs_the_node_of_a_second_disk(system):
    with Pool() as pool:
        disk = pool.machine("disk", joins=False)
        shutil.copy(disk.config, system.root / "etc/ralnode/disk.toml")
        with system.running("ralnode@.service", RALNODE_SOCKET=str(disk.socket)):
            assert [each["name"] for each in disk.status()["nodes"]] == ["disk"]
    (system.root / "etc/ralnode/disk.toml").unlink()


@needs_root
@needs_fuse
@pytest.mark.parametrize(
    ("start", "path", "owner", "mode", "is_read_only"),
    [
        ("ralnode-mount-plain", "our photos/beach.jpg", (0, 0), None, False),
        ("ralnode-mount-photos", "beach.jpg", (0, 0), None, True),
        ("ralnode-mount-shared", "our photos/beach.jpg", (1000, 100), None, False),
        ("ralnode-mount-umask", "our photos/beach.jpg", (0, 0), 0o640, False),
        (SHARE, "beach.jpg", (1000, 100), None, False),
    ],
)
def test_the_unit_of_a_mount_or_a_share_mounts_its_folder(system, start, path, owner, mode, is_read_only):
    (unit,) = (each for each in system.units if each.startswith(start))
    file = Path(system.arguments(unit)[1], path)
    with system.running(unit):
        status = file.stat()
        assert (file.read_bytes(), (status.st_uid, status.st_gid)) == (b"beach", owner)
        assert mode in (None, status.st_mode & 0o777)
        assert bool(os.statvfs(file).f_flag & os.ST_RDONLY) == is_read_only
    assert not file.exists()


@since(V0_6)
@needs_root
@needs_fuse
def test_the_unit_of_a_mount_still_makes_copies_for_hard_links(system):
    unit = "ralnode-mount-links.service"
    folder = Path(system.arguments(unit)[1], "our photos")
    with system.running(unit):
        os.link(folder / "beach.jpg", folder / "linked.jpg")
        assert (folder / "linked.jpg").read_bytes() == b"beach"


def test_smb_still_finds_the_share_in_its_unit(system):
    (unit,) = (each for each in system.units if each.startswith(SHARE))
    places, share = Places(system.root), Share("Our Photos", "our photos", "anna")
    (places.units_dir / unit).write_text(system.units[unit])
    assert installed_shares(places) == [share]
    assert str(places.mount_point(share)) == system.arguments(unit)[1]


@since(V0_4)
@needs_root
@needs_fuse
def test_the_unit_for_smb_users_mounts_the_whole_pool(system):
    unit = "ralnode-smb-pool-users.service"
    file = Path(system.arguments(unit)[1], "our photos/beach.jpg")
    with system.running(unit):
        status = file.stat()
        assert (file.read_bytes(), status.st_uid, status.st_mode & 0o777) == (b"beach", 1000, 0o666)
    assert not file.exists()


@since(V0_4)
@needs_root
def test_the_root_helper_follows_renames_and_withdraws_its_report_when_it_stops(system, monkeypatch, tmp_path):
    """It runs in this process, because no option points the command at another root. Its first round interrupts it."""
    unit, places = "ralnode-smb-root-helper.service", Places(tmp_path)
    follow = Mock(side_effect=KeyboardInterrupt)
    monkeypatch.setattr("ralnode_smb.command.PLACES", places)
    monkeypatch.setattr("ralnode_smb.renames.follow", follow)
    main(system.arguments(unit))
    follow.assert_called_once_with(places)
    places.report.parent.mkdir(parents=True)
    places.report.touch()
    assert main(system.words(unit, "ExecStopPost")[1:]) == 0
    assert not places.report.exists()


@since(V0_4)
def test_the_survey_of_the_disks_writes_its_report(system, monkeypatch, tmp_path):
    """The survey gets the root of a made-up machine, so that it asks no real disk."""
    *arguments, root = system.arguments("ralnode-smart.service")
    assert root == "/"
    machine = SmartMachine(tmp_path, monkeypatch)
    subprocess.run([*CURRENT, *arguments, tmp_path], check=True)
    assert read_report(machine.layout.smart_dir / "ralnode.json").data_dir == str(tmp_path / "var/lib/ralnode")


def test_the_relay_sends_a_message(system):
    with Inbox(Http) as inbox:
        request = {"url": f"http://{inbox.where}/hook", "is_heartbeat": False, "message": {"event": "test"}}
        answer = subprocess.check_output(
            **system.invocation("ralnode-notify@.service"), input=json.dumps(request).encode()
        )
        assert (json.loads(answer)["failure"], len(inbox.got)) == ("", 1)


@needs_root
@pytest.mark.needs_plugin("watch")
def test_the_reader_opens_a_granted_folder(system):
    reader, folder = (
        ReaderProcess(system.root / "run/reader", system.root / "etc/ralnode/a.grants"),
        system.root / "anna",
    )
    write_as(ANNA, folder, {"diary": b"dear diary"})
    reader.grant(folder)
    with ExitStack() as stack:
        listener = stack.enter_context(socket.socket(socket.AF_UNIX))
        listener.bind(str(reader.address.socket))
        listener.listen()
        stack.enter_context(process := subprocess.Popen(**system.invocation("ralnode-reader.service"), stdin=listener))
        stack.callback(process.kill)
        _, descriptor = stack.enter_context(closing(ReaderConnection(reader.address, folder))).ask("open", b"diary")
        assert stack.enter_context(os.fdopen(descriptor, "rb")).read() == b"dear diary"


@needs_root
@pytest.mark.needs_plugin("watch")
def test_the_upgrade_of_watched_folders_ends_when_none_needs_it(system, monkeypatch, tmp_path):
    """It runs in this process, because no option points the command at another root."""
    monkeypatch.setattr("ralnode_watch.command.Layout", lambda: Layout(tmp_path))
    assert main(system.arguments("ralnode-watch-upgrade.service")) == 0


@since(V0_5)
@pytest.mark.needs_plugin("offsite")
def test_the_off_site_unit_exports_its_variables_to_the_file_that_it_reads(system):
    unit = "ralnode-offsite.service"
    settings = system.root / "etc/ralnode/offsite.env"
    settings.write_text("export AWS_ACCESS_KEY_ID='our key'\n")
    (optional_file,) = system.words(unit, "EnvironmentFile")
    exported = system.root / optional_file.removeprefix("-/")
    exported.parent.mkdir()
    invocation = system.invocation(unit)
    invocation["args"] = [*CURRENT, *system.words(unit, "ExecStartPre")[1:]]
    subprocess.run(**invocation, check=True)
    settings.unlink()
    assert exported.read_text() == 'AWS_ACCESS_KEY_ID="our key"\n'


@needs_fuse
@pytest.mark.skipif(not shutil.which("restic"), reason="no restic on this machine: apt-get install restic")
@pytest.mark.needs_plugin("offsite")
def test_the_off_site_copy_runs(system):
    (system.root / "etc/ralnode/offsite.password").write_text(PASSWORD)
    invocation = system.invocation("ralnode-offsite.service", RESTIC_REPOSITORY=str(system.root / "repository"))
    make_repository(system.root / "repository")
    subprocess.run(**invocation, check=True)
    assert b"/our photos/beach.jpg" in subprocess.check_output(["restic", "ls", "latest"], env=invocation["env"])
