"""`offsite setup` with the real restic. systemd is replaced here; the part systemd-installing runs the real sandbox."""

import io
import json
import shutil
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from interop.restic_keys import PASSWORD, make_repository

from ralnode.api import RefusedError, UsageError
from ralnode.api.offsite import OffsiteStatus
from ralnode.cli.main import main
from ralnode.cli.system import find_fusermount
from ralnode.internal.system.devices import Mount
from ralnode.internal.system.layout import Layout
from ralnode.internal.system.unit_copy import Output
from ralnode_offsite.setup import command, credentials, repository
from ralnode_offsite.variables import SetupFiles, hide_secrets, read_settings

needs_restic = pytest.mark.skipif(
    not shutil.which("restic"), reason="no restic on this machine: apt-get install restic"
)


def run_without_sandbox(_unit, _settings, words, _scratch):
    done = subprocess.run([sys.executable, "-m", "ralnode", *words[1:]], capture_output=True, text=True)
    return Output(done.stdout, done.stderr, has_failed=done.returncode != 0)


@pytest.fixture
def machine(tmp_path, monkeypatch):
    """A machine with the service and a disk in `usb`."""
    layout, usb, systemctl = Layout(tmp_path), tmp_path / "usb", Mock()
    for folder in (layout.config_dir, layout.at("/etc/systemd/system"), usb):
        folder.mkdir(parents=True)
    (tmp_path / "password").write_text(f"{PASSWORD}\n")

    def ask(kind, _name, params=None):
        return (
            OffsiteStatus(within_seconds=(params or {}).get("within_seconds", 0)) if kind is OffsiteStatus else Mock()
        )

    def mount_of(folder):
        return Mount(usb, frozenset({"sdb"})) if folder.is_relative_to(usb) else Mount(Path("/"), frozenset({"sda"}))

    monkeypatch.setattr(command, "os", Mock(geteuid=lambda: 0))
    monkeypatch.setattr(command, "find_fusermount", Mock())
    monkeypatch.setattr(command, "signal", Mock())
    monkeypatch.setattr(command, "Layout", lambda: layout)
    monkeypatch.setattr(command, "node_client", lambda _ctx: Mock(ask=ask))
    monkeypatch.setattr(command.units, "systemctl", systemctl)
    monkeypatch.setattr(repository, "service_settings", lambda *_: "User=root")
    monkeypatch.setattr(repository, "run_in_copy", run_without_sandbox)
    monkeypatch.setattr(repository, "mount_of", mount_of)
    monkeypatch.setattr(repository, "is_in_fstab", lambda point: point == usb.with_name("absent"))
    monkeypatch.setattr(repository, "file_system_type", lambda _folder: "ext4")
    monkeypatch.setattr(repository, "_STAGING_FOLDER", tmp_path)
    monkeypatch.setattr(sys, "stdin", io.StringIO())

    def set_up(*options):
        return main(["--json", "offsite", "setup", f"{usb}/pool", "--password-file", f"{tmp_path}/password", *options])

    files = SetupFiles.beside(layout.config)
    return SimpleNamespace(layout=layout, usb=usb, files=files, set_up=set_up, systemctl=systemctl)


@pytest.mark.slow
@needs_restic
def test_a_new_repository_is_created_only_after_the_confirmation(machine, capsys):
    assert machine.set_up() == UsageError.exit_code
    assert not [*machine.usb.iterdir(), *machine.layout.config_dir.iterdir()]

    assert machine.set_up("--yes") == 0
    printed = capsys.readouterr()
    assert json.loads(printed.out) == {"is_new_repository": True, "has_started_copy": True, "within_seconds": 259_200}
    assert PASSWORD not in printed.out + printed.err
    assert (machine.usb / "pool/config").exists()
    assert read_settings(machine.files.settings).values == {"RESTIC_REPOSITORY": f"{machine.usb}/pool"}
    assert machine.files.password.read_text() == f"{PASSWORD}\n"
    assert {file.stat().st_mode & 0o777 for file in machine.layout.config_dir.iterdir()} == {0o600}
    assert f'BindPaths="-{machine.usb}/pool"' in machine.layout.offsite_drop_in.read_text()
    assert ("enable", "--now", "ralnode-offsite.timer") in [call.args for call in machine.systemctl.call_args_list]


@pytest.mark.slow
@needs_restic
def test_an_existing_repository_needs_its_own_password(machine, tmp_path, capsys):
    make_repository(machine.usb / "pool")
    (tmp_path / "wrong").write_text("wrong")
    assert machine.set_up("--yes", "--password-file", f"{tmp_path}/wrong") != 0
    assert "does not open it" in capsys.readouterr().err
    assert not any(machine.layout.config_dir.iterdir())
    machine.systemctl.assert_not_called()

    assert machine.set_up("--yes") == 0
    assert not json.loads(capsys.readouterr().out)["has_started_copy"]


@pytest.mark.parametrize(
    ("settings", "password"),
    [("RESTIC_REPOSITORY=b2:other", None), ("RESTIC_REPOSITORY_FILE=/x", None), ("RESTIC_PASSWORD=x", None), ("", "x")],
)
def test_no_repository_or_password_is_replaced_and_the_remedy_keeps_them(machine, tmp_path, settings, password):
    machine.files.settings.write_text(settings)
    if password:
        machine.files.password.write_text(password)
    arguments = ("sftp:host:pool", machine.files, None, tmp_path / "password")
    with pytest.raises(RefusedError) as refused:
        credentials.gather(*arguments)
    subprocess.run(str(refused.value).partition("afresh: ")[2].replace("sudo ", ""), shell=True, check=True)
    assert credentials.gather(*arguments).password == PASSWORD
    assert {file.read_text() for file in machine.layout.config_dir.iterdir()} == {settings, password} - {None}


@pytest.mark.parametrize(
    ("place", "reason"),
    [
        ("{}/absent/pool", "is not mounted"),
        ("{}/pool", "not on a disk of its own"),
        ("local:{}/pool", "not on a disk of its own"),
        ("{}/usb/no/pool", "there is no folder"),
        ("{}/usb/a:b", "colon"),
        ("~/pool", "absolute path"),
        ("pool", "absolute path"),
        ("", "a path or an address"),
    ],
)
def test_a_bad_place_is_refused(machine, tmp_path, place, reason):
    with pytest.raises((RefusedError, UsageError), match=reason):
        repository.local_folder(place.format(tmp_path), machine.layout)


@needs_restic
def test_a_machine_without_fuse_is_refused(machine, capsys, monkeypatch):
    monkeypatch.setattr(command, "find_fusermount", find_fusermount)
    monkeypatch.setattr(shutil, "which", lambda name: None if "fusermount" in name else name)
    assert machine.set_up("--yes") != 0
    assert "apt install fuse3" in capsys.readouterr().err


def test_memory_and_the_disk_of_the_pool_are_no_place_for_its_copy(machine, monkeypatch):
    machine.layout.config.write_text(f'[node]\ndata_dir = "{machine.usb}/ralnode"\n')
    with pytest.raises(RefusedError, match="not on a disk of its own"):
        repository.local_folder(f"{machine.usb}/pool", machine.layout)
    machine.layout.config.unlink()
    monkeypatch.setattr(repository, "file_system_type", lambda _folder: "tmpfs")
    with pytest.raises(RefusedError, match="not on a disk of its own"):
        repository.local_folder(f"{machine.usb}/pool", machine.layout)


def test_the_trial_gets_no_variables_of_a_running_copy_or_of_a_drop_in(machine, monkeypatch):
    unit = (Path(__file__).parents[3] / "systemd/ralnode-offsite.service").read_text()
    monkeypatch.setattr(repository, "service_settings", lambda *_: unit)
    assert "EnvironmentFile=" not in repository.unit_settings(machine.layout)
    for line in ("EnvironmentFile=/root/keys", "Environment=RESTIC_REPOSITORY=/x", 'Environment="RESTIC_PASSWORD=x"'):
        monkeypatch.setattr(repository, "service_settings", lambda *_, line=line: f"{unit}\n{line}\n")
        with pytest.raises(RefusedError, match="a drop-in"):
            repository.unit_settings(machine.layout)


def test_keys_from_a_file_follow_the_lines_that_were_there_and_stay_secret(machine, tmp_path):
    machine.files.settings.write_text("# mine\nB2_ACCOUNT_KEY=expired", encoding="utf-16")
    arguments = ("b2:bucket:pool", machine.files)
    with pytest.raises(UsageError, match=r"B2_ACCOUNT_ID; use --keys-file"):
        credentials.gather(*arguments, None, tmp_path / "password")
    (tmp_path / "keys").write_bytes(b"export B2_ACCOUNT_ID=me\r\nB2_ACCOUNT_KEY='a$b \"c\\'\r\n")
    found = credentials.gather(*arguments, tmp_path / "keys", tmp_path / "password")
    credentials.save(found, machine.files)
    assert machine.files.settings.read_text().startswith("# mine\n")
    expected = {"RESTIC_REPOSITORY": "b2:bucket:pool", "B2_ACCOUNT_ID": "me", "B2_ACCOUNT_KEY": 'a$b "c\\'}
    assert read_settings(machine.files.settings).values == expected
    assert hide_secrets('refused a$b "c\\', found.variables) == "refused ***"


def test_a_terminal_is_asked_for_the_keys_and_is_shown_a_new_password(machine, monkeypatch, capsys):
    monkeypatch.setattr(credentials, "sys", Mock())
    monkeypatch.setattr(credentials, "ask_secret", Mock(side_effect=["me ", "key", ""]))
    found = credentials.gather("s3:host/pool", machine.files, None, None)
    assert (found.variables["AWS_ACCESS_KEY_ID"], found.variables["AWS_SECRET_ACCESS_KEY"]) == ("me", "key")
    assert len(found.password) == 32 and found.password in capsys.readouterr().err
