"""Encrypted data folders, on real ext4 disks. tests/support/services/encryption_lab.py adds systemd and its sandbox."""

import io
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

import pytest
from command_line.cli_process import Cli, CliNode
from disks.loose_disk import LooseDisk
from page.status import node as node_status
from page.status import status
from pools.spawned_node import LOOPBACK, SOURCE
from releases.installed import V0_7, release

from ralnode.api import ConfigError, LocalError
from ralnode.api.checks import Level
from ralnode.cli.main import main
from ralnode.core.config.schema import NodeOptions
from ralnode.identity import fscrypt
from ralnode.identity.data_dir import DataDir
from ralnode.identity.data_dir_record import DataDirRecord
from ralnode.identity.identity import open_identity, stored_id
from ralnode.identity.join_code import JoinCode
from ralnode.identity.move_marker import is_occupied, locate
from ralnode.internal import pool_encryption
from ralnode.internal.system.disk_key import DiskKey, read_key_file
from ralnode.node.joining import leaving_steps
from ralnode_doctor.encryption import check_key_file
from ralnode_install import command, disk_add_steps, disk_command, node_migration, service_rights, uninstall_command
from ralnode_install.disks import Disk
from ralnode_install.encryption import boot, commands, key_file, prompts, steps
from ralnode_install.plan import carry_out

pytestmark = [pytest.mark.slow, pytest.mark.skipif(os.geteuid() != 0, reason="only root may encrypt a folder")]
PAPER = DiskKey(b"0123456789abcdef")
OTHER_PAPER = DiskKey(b"fedcba9876543210")
FORMAT_PAGE = Path(__file__).parents[3] / "ralnode/docs/format.md"


class Terminal(io.StringIO):
    def isatty(self):
        return True


class Machine:
    """A tree whose /var/lib and /mnt/one are disks of their own, and the commands that work on it."""

    def __init__(self, layout, stack, monkeypatch, capsys):
        self.layout = layout
        self._stack = stack
        self._monkeypatch = monkeypatch
        self._capsys = capsys
        self.plug("/var/lib")
        self.disk = self.plug("/mnt/one")
        self.place = self.disk.point
        self.folder = self.place / "ralnode"
        self.key_file = layout.disk_key

    def plug(self, point, **options):
        disk = self._stack.enter_context(LooseDisk(**options))
        disk.mount(self.layout.at(point))
        return disk

    def attempt(self, *words, typed=None, piped=""):
        """Run a command. With `typed`, it has a terminal, on which the owner types these lines."""
        stdin = io.TextIOWrapper(io.BytesIO(piped.encode()))
        if typed is not None:
            stdin = Terminal("".join(f"{line}\n" for line in typed))
        self._monkeypatch.setattr(sys, "stdin", stdin)
        self._monkeypatch.setattr(prompts, "has_terminal", lambda: typed is not None)
        code = main(list(map(str, words)))
        return code, " ".join("".join(self._capsys.readouterr()).split())

    def run(self, *words, **options):
        code, output = self.attempt(*words, **options)
        assert code == 0, output
        return output

    def refusal(self, *words, **options):
        before = self.listing()
        code, output = self.attempt(*words, **options)
        assert code, output
        assert self.listing() == before
        return output

    def listing(self):
        return sorted(self.layout.root.rglob("*"))

    def install(self, *options, **answers):
        return self.run("install", "--disk", self.place, *options, **answers)

    def with_node(self, *, encrypt=True):
        """Install with the key `PAPER` or without encryption, let a node run once, and return its id."""
        self.install(*(["--encrypt"] if encrypt else []), typed=[PAPER.encode()])
        node = open_identity(self.folder).id
        for path in self.folder.iterdir():
            os.chown(path, 990, 990)
        node_migration.record_node(self.layout, "ralnode", self.folder)
        return node

    def remount(self, disk=None):
        disk = disk or self.disk
        point = disk.point
        disk.unmount()
        disk.mount(point)

    def boot(self):
        boot.main(self.layout.config, self.layout)

    def set_data_dir(self, folder):
        self.layout.config.write_text(f'[node]\ndata_dir = "{folder}"\n')

    def key_findings(self):
        return list(check_key_file(self.layout))


@pytest.fixture
def machine(layout, program, monkeypatch, capsys):
    if not steps.KERNEL_FEATURE.exists():
        pytest.skip("this kernel cannot encrypt folders on ext4")
    for module in (command, commands, uninstall_command):
        monkeypatch.setattr(module, "Layout", lambda *_: layout)
    monkeypatch.setattr(type(layout), "is_image", False)
    monkeypatch.setattr(command, "this_program", lambda: program)
    monkeypatch.setattr(command, "check_upgrade", lambda *_: [])
    monkeypatch.setattr(command, "unreadable_notes", lambda _: [])
    monkeypatch.setattr(service_rights, "entry_commands", lambda *_: [])  # pytest's folders are closed to others
    monkeypatch.setattr(key_file, "TEMPORARY", (layout.at("/tmp"),))
    monkeypatch.setattr(boot, "STICK_SECONDS_MAX", 0)
    with ExitStack() as stack:
        yield Machine(layout, stack, monkeypatch, capsys)


def follow(remedy, machine, disk=None, **answers):
    """Type the commands of a remedy, which may unmount `disk`."""
    for line in remedy[remedy.index("sudo ") :].split(". ")[0].split(" && "):
        words = line.split()[1:]
        if words[0] == "ralnode":
            machine.run(*words[1:], **answers)
        else:
            subprocess.run(words, check=True, env={"PATH": f"{os.environ['PATH']}:/usr/sbin"})
        if words[0] == "umount":
            disk.release(disk.point)


def test_a_used_disk_shows_nothing_and_the_paper_alone_opens_it(machine, tmp_path):
    machine.install("--encrypt", typed=[PAPER.encode()])
    content = b"Nobody outside the house may read this line.\n"
    (tmp_path / "tax-return.txt").write_bytes(content * 50_000)
    with tempfile.TemporaryDirectory(prefix="ral-", dir="/tmp") as home:
        Path(home, "data").symlink_to(machine.folder)
        node = CliNode(SOURCE, Path(home), "--capacity", "100MB", env={"RALNODE_DISK_FLOOR": "16MiB"}).start()
        try:
            machine.run("--socket", node.socket, "add", tmp_path / "tax-return.txt")
            assert [each["is_encrypted"] for each in node.ask("nodes")["nodes"]] == [True]
        finally:
            node.end()
    secrets = [(machine.folder / name).read_bytes() for name in ("cluster.secret", "identity.key")]
    control = b"This line lies beside the encrypted folder."
    (machine.place / "plain").write_bytes(control)
    machine.remount()
    needles = [content, b"tax-return", b"names.db", *secrets, PAPER.secret, PAPER.encode().encode(), control]
    assert machine.disk.find(needles) == {control}

    page = FORMAT_PAGE.read_text()
    unlock, read = (re.search(rf"```{kind}\n(.*?)```", page, re.DOTALL)[1] for kind in ("py", "python"))
    for key, says in ((OTHER_PAPER, "not the key"), (PAPER, "unlocked")):
        line = [sys.executable, "-c", unlock, machine.folder]
        assert says in subprocess.run(line, input=key.encode(), capture_output=True, text=True, check=True).stdout
    subprocess.run([sys.executable, "-c", read, tmp_path / "out", machine.folder], check=True)
    assert (tmp_path / "out/tax-return.txt").read_bytes() == content * 50_000


@pytest.fixture
def encrypted_member(machine, monkeypatch):
    """Return a function that starts the first node of a pool on an encrypted disk, for `machine` to join."""
    monkeypatch.setattr(command.joining, "check_systemd", lambda *_: None)
    with ExitStack() as stack:

        def start(program=SOURCE):
            folder = machine.plug("/mnt/member").point / "ralnode"
            folder.mkdir()
            fscrypt.add_key(folder, OTHER_PAPER.kernel_key)
            fscrypt.set_policy(folder, OTHER_PAPER.identifier)
            return stack.enter_context(running(folder, "--name", "nas", program=program))

        yield start


@contextmanager
def running(folder, *options, program=SOURCE, **env):
    folder.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="ral-", dir="/tmp") as home:
        Path(home, "data").symlink_to(folder)
        env = {"RALNODE_DISK_FLOOR": "16MiB", "RALNODE_DATA_DIR": f"{home}/data", **env}
        node = CliNode(program, Path(home), "--capacity", "100MB", *options, env=env)
        try:
            yield node.start()
        finally:
            node.end()


def test_the_disk_of_a_machine_that_joins_an_encrypted_pool_shows_nothing(machine, encrypted_member):
    nas = encrypted_member(release(V0_7))
    content = b"Nobody outside the house may read this line.\n"
    (nas.folder / "tax-return.txt").write_bytes(content * 50_000)
    code = nas.ask("invite")["code"]
    machine.install("--now", "--join", "--yes", piped=code)
    with running(machine.folder, "--join", code):  # the tree has no systemd, which would start the node
        nas.wait_for(lambda: len(nas.ask("nodes")["nodes"]) == 2)
        nas.cli.ok("add", "tax-return.txt", "--wait")
    assert any(content in file.read_bytes() for file in machine.folder.glob("segments/*"))
    control = b"This line lies beside the encrypted folder."
    (machine.place / "plain").write_bytes(control)
    machine.remount()
    assert machine.disk.find([content, b"tax-return", JoinCode.decode(code).secret, control]) == {control}


def test_install_enters_an_encrypted_pool_with_a_plain_disk_only_if_told(machine, encrypted_member):
    code = encrypted_member().ask("invite")["code"]
    on_disk = ("install", "--disk", machine.place, "--join", code)
    assert "--no-encrypt" in machine.refusal("install", "--join", code, "--yes")
    without_key = machine.refusal(*on_disk)
    assert "add --yes" in without_key and "--no-encrypt" in without_key
    machine.with_node(encrypt=False)
    (machine.folder / "node.json").write_text('{"standing": "founder"}')
    with_node = machine.refusal(*on_disk, "--yes")
    assert "has a node already" in with_node and "--no-encrypt" in with_node
    machine.run(*on_disk, "--no-encrypt")
    (machine.folder / "cluster.secret").write_bytes(JoinCode.decode(code).secret)
    machine.run(*on_disk)  # a member is not judged again
    assert not fscrypt.is_encrypted(machine.folder)
    machine.run(*on_disk, "--new-node", "--yes")
    assert fscrypt.is_encrypted(machine.folder)


@pytest.mark.parametrize("option", ["--yes", "--no-encrypt"])
def test_install_follows_the_join_code_of_the_settings(machine, encrypted_member, option):
    code = encrypted_member().ask("invite")["code"]
    machine.layout.config_dir.mkdir()
    machine.layout.config.write_text(f'[node]\njoin_code = "{code}"\n')
    machine.install(option)
    assert fscrypt.is_encrypted(machine.folder) == (option == "--yes")
    assert ("no_encrypt = true" in machine.layout.config.read_text()) == (option == "--no-encrypt")


def test_install_asks_a_person_and_refuses_a_script_if_no_member_answers(machine, encrypted_member, monkeypatch):
    nas = encrypted_member()
    line = ("install", "--disk", machine.place, "--join", nas.ask("invite")["code"])
    nas.end()
    with monkeypatch.context() as patch:
        patch.setattr(sys.stderr, "isatty", lambda: True)
        assert "Join without encryption?" in machine.refusal(*line, typed=["n"])
    assert "--no-encrypt" in machine.refusal(*line, "--yes")
    assert not machine.folder.exists()
    machine.run(*line, "--no-encrypt")


def test_install_warns_a_script_whose_code_has_no_address(machine, encrypted_member):
    code = JoinCode(bytes(32)).encode()
    assert "No member has answered" in machine.run("install", "--disk", machine.place, "--join", code)


@pytest.mark.parametrize(
    ("is_pool_encrypted", "options", "is_encrypted"),
    [(True, ["--yes"], True), (True, ["--no-encrypt"], False), (False, ["--yes"], False)],
)
def test_an_added_disk_is_encrypted_like_the_pool(machine, monkeypatch, is_pool_encrypted, options, is_encrypted):
    machine.with_node(encrypt=False)
    nodes = (node_status("attic", is_me=True), node_status("nas", is_encrypted=is_pool_encrypted))
    monkeypatch.setattr(disk_command, "_service_disks", lambda _: [Disk.read(machine.layout, machine.layout.config)])
    monkeypatch.setattr(Disk, "nodes", lambda _: nodes)
    pool = partial(disk_add_steps._Pool, me=nodes[0], nodes=nodes, code=JoinCode(bytes(32)))
    monkeypatch.setattr(disk_add_steps, "_ask_main", pool)
    monkeypatch.setattr(disk_add_steps, "_start_steps", lambda *_: [])
    monkeypatch.setattr(disk_add_steps, "_describe_gain", lambda *_: [])
    machine.layout.config.write_text(f'[node]\ndata_dir = "{machine.folder}"\ndisk_floor = "16MiB"\n')
    place = machine.plug("/mnt/two").point
    if is_encrypted:
        assert "--no-encrypt" in machine.refusal("disk", "add", place)
    machine.run("disk", "add", place, *options)
    assert (place / "ralnode/cluster.secret").exists()
    assert fscrypt.is_encrypted(place / "ralnode") == is_encrypted


def test_join_and_run_refuse_a_plain_folder_in_an_encrypted_pool(encrypted_member, tmp_path):
    cli = Cli([*SOURCE], tmp_path)
    nas = encrypted_member()
    code = nas.ask("invite")["code"]
    folder = cli.home / "data"
    folder.mkdir()
    cli.env["RALNODE_DATA_DIR"] = str(folder)
    refusals = [cli("join", stdin=code), cli("run", *LOOPBACK, "--join", stdin=code)]
    with running(cli.home / "other", RALNODE_JOIN_CODE=code, RALNODE_NO_ENCRYPT="1") as container:
        container.wait_for(lambda: len(container.ask("nodes")["nodes"]) == 2)
    with running(cli.home / "other", RALNODE_JOIN_CODE=code) as restarted:
        assert "encrypt" not in restarted.read_log()
    cli.env["RALNODE_JOIN_CODE"] = code
    refusals.append(cli("run", *LOOPBACK))
    assert [each.code for each in refusals] == [77, 77, 78]
    assert all("--no-encrypt" in each.err for each in refusals)
    for option, is_warned in {"--no-encrypt": False, "--again": False, "--no-storage": True}.items():
        cli.env["RALNODE_DATA_DIR"] = str(cli.home / option)
        warning = cli.ok("--json", "join", code, option).json["warning"]
        assert ("is not encrypted" in warning) == is_warned
    nas.end()
    cli.env["RALNODE_DATA_DIR"] = str(cli.home / "unanswered")
    unanswered = [cli("join", code), cli("run", *LOOPBACK)]
    assert [(each.code, "--no-encrypt" in each.err) for each in unanswered] == [(69, True)] * 2
    assert not list(cli.home.glob("unanswered/cluster.secret"))
    assert "No member has answered" in cli.ok("--json", "join", code, "--no-storage").json["warning"]
    cli.env["RALNODE_DATA_DIR"] = str(folder)
    assert cli("run", *LOOPBACK).code == 78  # a container that restarts for ever does not slip in
    assert list(folder.iterdir()) == []


def test_a_newcomer_waits_for_a_member_that_is_on_but_stalls(encrypted_member, monkeypatch):
    nas = encrypted_member()
    code = JoinCode.decode(nas.ask("invite")["code"])
    monkeypatch.setattr(pool_encryption, "_CONNECT_SECONDS", 0.1)
    nas.process.send_signal(signal.SIGSTOP)
    thaw = threading.Timer(0.5, nas.process.send_signal, [signal.SIGCONT])
    thaw.start()
    is_encrypted = pool_encryption.ask_if_encrypted(code, NodeOptions())
    thaw.join()
    assert is_encrypted is True


def test_a_machine_that_has_not_joined_yet_does_not_speak_for_the_pool(tmp_path):
    with running(tmp_path / "attic", "--join", JoinCode(bytes(32)).encode()) as attic:
        code = JoinCode.decode(attic.ask("invite")["code"])
        assert pool_encryption.ask_if_encrypted(code, NodeOptions()) is None
    with running(tmp_path / "founder") as founder:
        code = JoinCode.decode(founder.ask("invite")["code"])
        assert pool_encryption.ask_if_encrypted(code, NodeOptions()) is False


def test_a_disk_is_not_added_plain_because_the_main_node_was_restarting(machine, monkeypatch):
    machine.with_node(encrypt=False)
    nodes = (node_status("attic", is_me=True), node_status("nas", is_encrypted=True))
    monkeypatch.setattr(disk_command, "_service_disks", lambda _: [Disk.read(machine.layout, machine.layout.config)])
    pool = partial(disk_add_steps._Pool, me=nodes[0], nodes=nodes, code=JoinCode(bytes(32)))
    monkeypatch.setattr(disk_add_steps, "_ask_main", pool)  # only this later question is answered
    monkeypatch.setattr(disk_add_steps, "_start_steps", lambda *_: [])
    monkeypatch.setattr(disk_add_steps, "_describe_gain", lambda *_: [])
    machine.layout.config.write_text(f'[node]\ndata_dir = "{machine.folder}"\ndisk_floor = "16MiB"\n')
    assert "the main node must run" in machine.refusal("disk", "add", machine.plug("/mnt/two").point, "--yes")


def test_a_plain_laptop_stores_for_an_encrypted_pool_only_if_told(encrypted_member, tmp_path):
    code = encrypted_member().ask("invite")["code"]
    cli = Cli([*SOURCE], tmp_path)
    cli.env["RALNODE_DATA_DIR"] = str(tmp_path / "laptop")
    cli.ok("join", "--no-storage", code)
    with running(tmp_path / "laptop") as laptop:
        laptop.wait_for(lambda: len(laptop.ask("nodes")["nodes"]) == 2)
        refusal = laptop.cli("storage", "on")
        assert refusal.code == 77 and "--no-encrypt" in refusal.err
        assert not laptop.ask("storage")["is_storing"]
        laptop.cli.ok("storage", "on", "--no-encrypt")
        assert laptop.ask("storage")["is_storing"]


def test_a_new_key_must_be_typed_back_before_anything_is_written(machine, monkeypatch):
    assert "add --yes" in machine.refusal("install", "--disk", machine.place, "--encrypt")
    monkeypatch.setattr(prompts.secrets, "token_bytes", lambda _: PAPER.secret)
    mistyped = PAPER.encode().replace("3031", "3013")
    wrong_answers = ["", mistyped, OTHER_PAPER.encode(), ""]
    assert "has a typo" in machine.refusal("install", "--disk", machine.place, "--encrypt", typed=wrong_answers)
    output = machine.install("--encrypt", typed=[*wrong_answers, PAPER.encode()])
    assert PAPER.encode() in output and "stolen" in output
    assert PAPER.opens(machine.folder)
    assert machine.key_file.stat().st_mode & 0o777 == 0o600
    assert machine.run("disk", "key") == PAPER.encode()


@pytest.mark.parametrize("form", [[], ["--json"]])
def test_a_script_never_prints_the_key(machine, form):
    output = machine.run(*form, "install", "--disk", machine.place, "--encrypt", "--yes")
    assert read_key_file(machine.key_file).encode()[:9] not in output
    assert "sudo ralnode disk key" in output


def test_a_dry_run_asks_nothing_and_changes_nothing(machine):
    before = machine.listing()
    assert f"would encrypt {machine.folder}" in machine.install("--encrypt", "--dry-run")
    assert machine.listing() == before


@pytest.mark.parametrize("step_count", range(1, 9))
def test_repeating_an_interrupted_install_finishes_it_with_the_same_key(machine, monkeypatch, step_count):
    def interrupted(steps, *, dry_run):
        yield from (report for _, report in zip(range(step_count), carry_out(steps, dry_run=dry_run), strict=False))
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(command, "carry_out", interrupted)
        assert machine.attempt("install", "--disk", machine.place, "--encrypt", "--yes")[0] == 130
    saved = read_key_file(machine.key_file)
    machine.remount()
    assert "write it down now" in machine.install("--encrypt", "--yes")
    key = read_key_file(machine.key_file)
    assert saved in (None, key) and key.opens(machine.folder)
    assert machine.folder.stat().st_uid == 990


def test_a_folder_that_was_prepared_without_encryption_is_encrypted_while_it_has_no_node(machine):
    machine.install()
    (machine.folder / "node.json").write_text('{"capacity_bytes": 100000000}')
    machine.install("--encrypt", "--yes")
    assert fscrypt.is_encrypted(machine.folder) and machine.folder.stat().st_uid == 990


def test_the_feature_is_turned_on_only_after_a_question_and_its_remedy_works(machine):
    disk = machine.plug("/mnt/two", allows_encryption=False)
    install = ("install", "--disk", disk.point, "--encrypt")
    assert "feature `encrypt`" in machine.refusal(*install, typed=["n"])
    code, output = machine.attempt(*install, "--yes")
    if code:  # this kernel lets no program write to a mounted disk
        assert not (disk.point / "ralnode").exists()
        assert machine.key_file.exists(), "the owner's paper must stay valid"
        follow(output[output.index("Run this") :], machine, disk)
        machine.run(*install, "--yes")
    assert fscrypt.is_encrypted(disk.point / "ralnode")


def test_places_that_would_expose_or_lose_the_key_are_refused(machine):
    stick = machine.plug("/media/stick").point
    machine.layout.at("/tmp").mkdir()
    machine.layout.state_dir("ralnode").mkdir()
    (stick / "open.key").write_bytes(PAPER.file_content())
    (stick / "open.key").chmod(0o644)
    (stick / "letter").write_text("Dear Anna")
    refusals = {
        machine.place / "key": "on the same disk",
        machine.layout.at("/tmp/key"): "temporary",
        machine.layout.state_dir("ralnode") / "disk.key": "in its backups",
        stick: "name of a file",
        stick / "no/key": "there is no folder",
        machine.layout.at("/media/key"): "no disk is mounted",
        stick / "open.key": "chmod 600",
        stick / "letter": "holds no valid key",
    }
    install = ("install", "--disk", machine.place, "--same-disk", "--yes")
    for file, reason in refusals.items():
        assert reason in machine.refusal(*install, "--encrypt", "--key-file", file)
    assert "needs --encrypt" in machine.refusal(*install, "--key-file", stick / "key")
    assert (stick / "letter").read_text() == "Dear Anna"
    beside_the_key = machine.layout.at("/var/lib/data")
    beside_the_key.mkdir()
    assert "on the same disk" in machine.refusal(
        "install", "--disk", beside_the_key, "--same-disk", "--encrypt", "--yes"
    )


def test_folders_that_cannot_be_encrypted_are_refused(machine, monkeypatch):
    assert "--disk" in machine.refusal("install", "--encrypt", "--yes")
    with monkeypatch.context() as patch:
        patch.setattr(steps, "file_system_type", lambda _: "xfs")
        assert "#other-file-systems" in machine.refusal("install", "--disk", machine.place, "--encrypt", "--yes")
    machine.with_node(encrypt=False)
    assert "has a node already" in machine.refusal("install", "--disk", machine.place, "--encrypt", "--yes")
    other = machine.plug("/mnt/two").point
    assert f"disk add {other} --encrypt" in machine.refusal("install", "--disk", other, "--encrypt")


def test_a_key_on_a_stick_is_never_saved_in_the_sticks_bare_mount_point(machine):
    stick = machine.plug("/media/stick")
    file = stick.point / "key"
    machine.install("--encrypt", "--key-file", file, typed=[PAPER.encode()])
    machine.remount()
    machine.boot()
    assert not fscrypt.is_locked(machine.folder)
    assert "one key" in machine.refusal("disk", "unlock", "--key-file", stick.point / "second")
    stick.unmount()
    machine.remount()
    with pytest.raises(SystemExit, match="is missing"):
        machine.boot()
    assert "mount the disk that has that file" in machine.run("disk", "unlock", piped=PAPER.encode())
    assert not fscrypt.is_locked(machine.folder) and not file.exists()
    machine.run("disk", "unlock", "--key-file", machine.key_file, piped=PAPER.encode())
    assert not machine.key_file.is_symlink() and read_key_file(machine.key_file) == PAPER


def test_a_locked_folder_is_taken_for_nothing_else_and_gets_no_neighbour(machine, tmp_path):
    machine.with_node()
    machine.key_file.unlink()
    machine.remount()
    folder = machine.folder
    assert is_occupied(folder)
    record = DataDirRecord(folder, machine.layout.state_dir("ralnode"))
    for look in (record.check, DataDir(folder).__enter__, lambda: locate(folder), lambda: stored_id(folder)):
        with pytest.raises(ConfigError, match="encrypted and locked"):
            look()
    lines = [
        ("install", "--disk", machine.place),
        ("install", "--disk", machine.place, "--encrypt", "--yes"),
        ("install", "--from", folder),
        ("move-data", folder, tmp_path / "elsewhere"),
        ("backup", "--data", folder, "-o", tmp_path),
    ]
    for line in lines:
        assert "sudo ralnode disk unlock" in machine.refusal(*line, typed=[""]), line
    line = [*SOURCE, "run", "--data", folder]
    started = subprocess.run(line, env={"HOME": tmp_path}, capture_output=True, text=True, check=False)
    assert started.returncode == 78 and "encrypted and locked" in started.stderr


def test_a_new_system_takes_the_node_over_with_the_paper(machine):
    node = machine.with_node()
    machine.key_file.unlink()
    for folder in (machine.layout.config_dir, machine.layout.state_dir("ralnode")):
        shutil.rmtree(folder)
    machine.remount()
    assert "belongs to another disk" in machine.install(typed=[OTHER_PAPER.encode(), PAPER.encode().upper()])
    machine.remount()
    machine.boot()
    assert stored_id(machine.folder) == node


@pytest.mark.parametrize("content", [None, OTHER_PAPER.file_content(), b"garbled"], ids=["lost", "wrong", "damaged"])
def test_doctor_finds_a_bad_key_file_of_an_unlocked_disk_and_its_remedy_works(machine, content):
    machine.with_node()
    assert [each.level for each in machine.key_findings()] == [Level.OK]
    if content is None:
        machine.key_file.unlink()
    else:
        machine.key_file.write_bytes(content)
        assert "after each boot" in machine.run("disk", "unlock", piped=PAPER.encode())
        assert machine.key_file.read_bytes() == content
    (finding,) = machine.key_findings()
    assert finding.level is Level.BAD
    follow(finding.remedy, machine, typed=[PAPER.encode()])
    assert [each.level for each in machine.key_findings()] == [Level.OK]


def test_a_piped_key_that_is_wrong_is_refused_and_not_saved(machine):
    machine.with_node()
    machine.key_file.unlink()
    machine.remount()
    for text, reason in (("", "was not given"), (OTHER_PAPER.encode(), "not the key"), (PAPER.encode()[1:], "has 39")):
        assert reason in machine.refusal("disk", "unlock", piped=text)


@pytest.mark.parametrize("is_interrupted", [False, True])
def test_without_its_key_a_node_is_given_up_whole_and_its_successor_is_encrypted(machine, monkeypatch, is_interrupted):
    node = machine.with_node()
    machine.key_file.unlink()
    machine.remount()
    assert "--yes" in machine.refusal("install", "--new-node")
    if is_interrupted:
        with monkeypatch.context() as patch:
            patch.setattr(node_migration, "forget_missing_node", lambda _: sys.exit(1))
            with pytest.raises(SystemExit):
                machine.attempt("install", "--new-node", "--yes")
    machine.run("install", "--new-node", "--yes")
    assert read_key_file(machine.key_file).opens(machine.folder)
    (former,) = machine.place.glob("old-ralnode-*")
    machine.run("disk", "unlock", former, piped=PAPER.encode())
    assert stored_id(former) == node


def test_a_new_node_leaves_the_encryption_only_on_request(machine):
    machine.with_node()
    machine.run("install", "--new-node", "--yes")
    assert PAPER.opens(machine.folder) and stored_id(machine.folder) is None
    open_identity(machine.folder)
    machine.run("install", "--new-node", "--no-encrypt", "--yes")
    assert not fscrypt.is_encrypted(machine.folder)


def test_a_move_into_a_plain_folder_needs_its_flag_and_links_nothing(machine):
    node = machine.with_node()
    (machine.folder / "files.db").write_text("readable after a reboot")
    plain = machine.place / "plain"
    assert "--no-encrypt" in machine.attempt("move-data", machine.folder, plain)[1]
    assert not plain.exists()
    machine.run("move-data", machine.folder, plain, "--no-encrypt")
    machine.remount()
    assert stored_id(plain) == node
    assert (plain / "files.db").read_text() == "readable after a reboot"


@pytest.mark.parametrize("flag", ["--encrypt", "--no-encrypt"])
def test_install_moves_an_encrypted_node_only_as_it_is_told(machine, flag):
    node = machine.with_node()
    assert "only a move" in machine.refusal("install", "--no-encrypt")
    target = machine.plug("/mnt/two").point / "ralnode"
    machine.set_data_dir(target)
    machine.remount()
    assert "--no-encrypt" in machine.attempt("install")[1] and not target.exists()
    machine.run("install", flag)
    assert stored_id(target) == node
    assert PAPER.opens(target) == (flag == "--encrypt")


def start_and_stop(folder, *options):
    folder.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="ral-", dir="/tmp") as home:
        Path(home, "data").symlink_to(folder)
        CliNode(SOURCE, Path(home), "--capacity", "100MB", *options, env={"RALNODE_DISK_FLOOR": "16MiB"}).start().end()


@pytest.mark.parametrize("way_on", ["install --no-encrypt", "install --encrypt", "move-data", "run"])
def test_a_node_that_was_copied_to_a_plain_disk_starts_only_once_its_owner_has_chosen(machine, tmp_path, way_on):
    node = machine.with_node()
    start_and_stop(machine.folder)
    subprocess.run(["cp", "-a", machine.folder, tmp_path / "copy"], check=True)
    machine.disk.unmount()
    machine.plug("/mnt/one")
    subprocess.run(["cp", "-a", tmp_path / "copy", machine.folder], check=True)
    folder, elsewhere = machine.folder, machine.plug("/mnt/two").point / "ralnode"

    started = subprocess.run(
        [*SOURCE, "run", "--data", folder], capture_output=True, text=True, timeout=60, check=False
    )
    assert started.returncode == ConfigError.exit_code and "--no-encrypt" in started.stderr
    assert "was encrypted, but" in machine.attempt("--config", machine.layout.config, "doctor")[1]
    assert "The node will not start" in machine.run("install")
    assert "--no-encrypt" in machine.refusal("move-data", folder, elsewhere)

    if way_on == "install --encrypt":
        machine.set_data_dir(folder := elsewhere)
    if way_on.startswith("install"):
        machine.run(*way_on.split())
    elif way_on == "move-data":
        machine.run("move-data", folder, folder := elsewhere, "--no-encrypt")
    else:
        start_and_stop(folder, "--no-encrypt")
    start_and_stop(folder)
    assert (stored_id(folder), PAPER.opens(folder)) == (node, way_on == "install --encrypt")


def test_a_plain_node_moves_into_encryption_only_on_another_disk(machine):
    node = machine.with_node(encrypt=False)
    machine.set_data_dir(machine.place / "secret")
    assert "readable copy" in machine.refusal("install", "--encrypt", "--yes")
    disk = machine.plug("/mnt/two")
    target = disk.point / "ralnode"
    machine.set_data_dir(target)
    assert "until all of that disk is overwritten" in machine.run("install", "--encrypt", "--yes")
    secret = (target / "cluster.secret").read_bytes()
    machine.remount(disk)
    assert not disk.find([secret])
    machine.boot()
    assert stored_id(target) == node


@pytest.mark.parametrize("has_wrong_file", [False, True])
def test_a_new_folder_gets_no_other_key_than_the_machines_disks(machine, has_wrong_file):
    machine.with_node()
    machine.key_file.unlink()
    if has_wrong_file:
        key_file.save(machine.layout, machine.key_file, OTHER_PAPER)
    further = machine.plug("/mnt/two").point / "ralnode"
    (machine.layout.config_dir / "two.toml").write_text(f'[node]\ndata_dir = "{further}"\n')
    open_identity(machine.layout.state_dir("ralnode@two"))
    assert "First run: sudo ralnode disk unlock" in machine.refusal("install", "--encrypt", "--yes")


def test_a_backup_has_no_key_and_is_restored_into_a_plain_folder_only_with_its_flag(machine, tmp_path):
    node = machine.with_node()
    backup = tmp_path / "backup.tar"
    machine.run("backup", "--data", machine.folder, "-o", backup)
    assert PAPER.encode().encode() not in backup.read_bytes() and PAPER.secret not in backup.read_bytes()
    plain = machine.place / "plain"
    assert "--no-encrypt" in machine.refusal("restore", backup, "--data", plain)
    machine.run("restore", backup, "--data", plain, "--no-encrypt")
    machine.run("restore", backup, "--data", machine.folder, "--force")
    assert stored_id(plain) == stored_id(machine.folder) == node


def test_a_purge_keeps_the_key_and_a_locked_folder(machine):
    node = machine.with_node()
    machine.remount()
    config = machine.layout.config  # `uninstall` looks for data folders below the tree
    config.write_text(config.read_text().replace(str(machine.layout.root), ""))
    output = machine.run("uninstall", "--purge-data", "--confirm", os.uname().nodename)
    assert f"kept: {machine.folder}" in output and f"kept: the disk key in {machine.key_file}" in output
    unlocked = json.loads(machine.run("--json", "disk", "unlock", machine.place))
    assert unlocked["folders"] == [str(machine.folder)]
    assert stored_id(machine.folder) == node


def test_a_key_file_that_appears_meanwhile_is_not_overwritten(machine, monkeypatch):
    def write_first(descriptor):
        machine.key_file.write_bytes(OTHER_PAPER.file_content())

    with monkeypatch.context() as patch:
        patch.setattr(os, "fsync", write_first)
        with pytest.raises(LocalError, match="File exists"):
            key_file.save(machine.layout, machine.key_file, PAPER)
    assert read_key_file(machine.key_file) == OTHER_PAPER


def add_further_disk(machine):
    """Configure an encrypted further disk that has no node yet, and return the disk."""
    disk = machine.plug("/mnt/two")
    (machine.layout.config_dir / "two.toml").write_text(f'[node]\ndata_dir = "{disk.point}/ralnode"\n')
    machine.run("install", "--encrypt")
    assert PAPER.opens(disk.point / "ralnode")
    return disk


def test_the_key_is_not_saved_on_another_encrypted_disk_of_the_machine(machine):
    machine.with_node()
    disk = add_further_disk(machine)
    machine.key_file.unlink()
    line = ("disk", "unlock", machine.place, "--key-file", disk.point / "key")
    assert "on the same disk" in machine.refusal(*line, piped=PAPER.encode())
    key_file.save(machine.layout, disk.point / "key", PAPER)
    assert "on the same disk" in machine.key_findings()[1].found


def test_a_disk_with_another_key_keeps_no_other_disk_locked(machine):
    machine.with_node()
    machine.key_file.unlink()
    foreign = machine.plug("/mnt/foreign")
    folder = foreign.point / "ralnode"
    folder.mkdir()
    fscrypt.add_key(folder, OTHER_PAPER.kernel_key)
    fscrypt.set_policy(folder, OTHER_PAPER.identifier)
    (machine.layout.config_dir / "a.toml").write_text(f'[node]\ndata_dir = "{folder}"\n')
    machine.remount()
    machine.remount(foreign)
    code, output = machine.attempt("disk", "unlock", piped=PAPER.encode())
    assert code and f"the key of {folder} was not given" in output
    assert fscrypt.is_locked(folder) and not fscrypt.is_locked(machine.folder)
    machine.key_file.unlink()
    machine.run("disk", "unlock", typed=[PAPER.encode(), OTHER_PAPER.encode()])
    assert read_key_file(machine.key_file) == PAPER
    assert [each.remedy.count("sudo mv") for each in machine.key_findings() if each.level is Level.BAD] == [0]


def test_unlocking_one_disk_by_its_name_unlocks_all_with_that_key(machine):
    machine.with_node()
    disk = add_further_disk(machine)
    machine.key_file.unlink()
    machine.remount()
    machine.remount(disk)
    machine.run("disk", "unlock", "two", piped=PAPER.encode())
    assert not fscrypt.is_locked(disk.point / "ralnode") and not fscrypt.is_locked(machine.folder)


def test_a_new_node_that_cannot_be_encrypted_like_the_former_one_names_the_flag(machine, monkeypatch):
    machine.with_node()
    monkeypatch.setattr(steps, "file_system_type", lambda _: "xfs")
    assert "add --no-encrypt" in machine.refusal("install", "--new-node", "--yes")


def test_the_remedy_of_a_refused_restore_works_on_a_replaced_disk(machine, tmp_path):
    node = machine.with_node()
    backup = tmp_path / "backup.tar"
    machine.run("backup", "--data", machine.folder, "-o", backup)
    machine.disk.unmount()
    machine.plug("/mnt/one")
    restore = ("restore", backup, "--data", machine.folder)
    follow(machine.refusal(*restore).replace("FOLDER", str(machine.place)), machine)
    assert "was moved" not in machine.run(*restore)
    machine.run("install")
    assert PAPER.opens(machine.folder) and stored_id(machine.folder) == node


def test_the_steps_for_changing_pools_keep_the_encryption(machine):
    machine.with_node()
    invocation = leaving_steps.Invocation(machine.folder, True, (), ())
    assert "sudo ralnode install --new-node --encrypt" in str(leaving_steps.refusal(status(1, 2), invocation).__notes__)
