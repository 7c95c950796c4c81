"""`offsite.env` is read as people type it and as systemd read it, and its secrets are never printed."""

import os
import re
import shutil
import subprocess
from pathlib import Path
from unittest import mock

import pytest
from interop.offsite_repository import Repository, needs_tools
from pools.spawned_pool import Pool, write_tree
from releases.installed import ROOT

from ralnode.api import ConfigError
from ralnode_offsite.env_file import parse_env_file
from ralnode_offsite.variables import SetupFiles, export_variables, hide_secrets, load_variables

GENERATOR = Path("/usr/lib/systemd/user-environment-generators/30-systemd-environment-d-generator")
"""A program that reads files with the parser of EnvironmentFile, and then expands `$`."""
AS_SYSTEMD = {
    "A=plain": "plain",
    " A = two words \t": "two words",
    'A=it\'s "text" # too;': 'it\'s "text" # too;',
    "A='single \\n \"'": 'single \\n "',
    'A="double \\" \\\\ \\n"': 'double " \\ \\n',
    "A='one' \"two\"three": "onetwothree",
    "A=con\\\ntinued\\ ": "continued ",
    "A='two\nlines'": "two\nlines",
    "; A=no\n# it's\nA=first\nA=last": "last",
}
AS_TYPED = {
    "A=a$b": "a$b",
    "export A=a/b+c=": "a/b+c=",
    "  export\tA='a $b' # the key": "a $b",
    'export A="a\\$b";': "a$b",
    "export A=a#b # the key": "a#b",
    'A="a" # the key': "a",
    "export A=\u201ca\u201d": "a",
    "export A=": "",
}


@pytest.fixture
def files(tmp_path):
    with mock.patch.dict(os.environ, {"PATH": os.environ["PATH"]}, clear=True):
        yield SetupFiles.beside(tmp_path / "ralnode.toml")


@pytest.mark.parametrize(("text", "value"), [*AS_SYSTEMD.items(), *AS_TYPED.items()])
def test_a_value_is_read_alike_in_every_encoding_and_survives_the_copy_for_systemd(files, text, value):
    for encoding in ("utf-8", "utf-8-sig", "utf-16", "utf-16-be"):
        for end in ("\n", "\r\n"):
            files.settings.write_bytes(f"{text}\nB=b".replace("\n", end).encode(encoding))
            parsed = parse_env_file(files.settings.read_bytes())
            assert (parsed.values, parsed.skipped) == ({"A": value, "B": "b"}, [])
    export_variables(files, copy := files.settings.with_name("copy"))
    assert parse_env_file(copy.read_bytes()) == parsed and copy.stat().st_mode & 0o777 == 0o600


@pytest.mark.slow
@pytest.mark.skipif(not GENERATOR.exists(), reason="needs systemd")
@pytest.mark.parametrize(("text", "value"), AS_SYSTEMD.items())
def test_systemd_reads_the_same_from_the_file_and_from_its_copy(files, tmp_path, text, value):
    files.settings.write_text(f"{text}\n")
    (folder := tmp_path / "environment.d").mkdir()
    for make in (lambda to: shutil.copy(files.settings, to), lambda to: export_variables(files, to)):
        make(folder / "a.conf")
        script = f'eval "$({GENERATOR})"; printf %s "$A"'
        environ = {"XDG_CONFIG_HOME": str(tmp_path)}
        assert subprocess.check_output(["/bin/bash", "-c", script], env=environ, text=True) == value.replace(
            "\n", "\\n"
        )


@pytest.mark.parametrize(
    "line", ["hunter2", "set A=hunter2", "hunter2!=", "export A=hunter2 B=2", "export A=$hunter2", "A=hunter2\0"]
)
def test_an_unclear_line_is_named_by_its_number_alone(files, line, capsys):
    files.settings.write_text(f"B=b\n{line}\nC=c\n")
    (remark,) = load_variables(files)
    export_variables(files, copy := files.settings.with_name("copy"))
    assert "line 2 " in remark and "hunter2" not in remark + capsys.readouterr().err + copy.read_text()
    assert (os.environ.get("A"), os.environ["C"]) == (None, "c")


def test_an_open_quote_does_not_take_the_next_secret_into_the_repository(files):
    files.settings.write_text('RESTIC_REPOSITORY="s3:host\nKEY=hunter2\n')
    with pytest.raises(ConfigError, match=r"line 1 has a quote that is never closed$"):
        load_variables(files)


def test_the_files_serve_an_earlier_unit_but_neither_override_a_drop_in_nor_another_repository(files):
    files.settings.write_text("RESTIC_REPOSITORY=/a\nexport KEY=file\nLIMIT=file\nPATH=/file\n")
    files.password.touch()
    os.environ["RESTIC_REPOSITORY"] = "another"
    assert load_variables(files) == [] and not {"KEY", "RESTIC_PASSWORD_FILE"} & os.environ.keys()
    os.environ.update(RESTIC_REPOSITORY="/a", LIMIT="drop-in", RESTIC_PASSWORD="own")
    assert load_variables(files) == [f"The environment overrides LIMIT of {files.settings}"]
    found = [os.environ.get(name) for name in ("KEY", "LIMIT", "PATH", "RESTIC_PASSWORD_FILE")]
    assert found == ["file", "drop-in", "/file", None]


def test_keys_and_the_passwords_in_addresses_are_hidden(files):
    os.environ.update(B2_ACCOUNT_KEY="hunter2", RESTIC_REPOSITORY="rest:https://ann:first/second@host/pool")
    os.environ.update(RESTIC_PASSWORD_FILE="/etc/file")
    said = 'hunter2 /etc/file "https://ann:first/second@host/pool": invalid port ":first"'
    assert hide_secrets(said) == '*** /etc/file "https://ann:***@host/pool": invalid port ":***"'


def test_the_unit_gives_systemd_only_the_tidy_copy():
    unit = (ROOT / "systemd/ralnode-offsite.service").read_text()
    (copy,) = re.findall("^EnvironmentFile=-(.*)", unit, re.MULTILINE)
    assert f"ExecStartPre=-+/usr/bin/ralnode offsite export-env {copy}\n" in unit


@pytest.mark.slow
@needs_tools
def test_a_file_from_windows_serves_the_manuals_steps_and_a_run_whose_errors_hide_its_secrets(tmp_path):
    repository = Repository(tmp_path)
    with Pool() as pool:
        nas = pool.machine("nas").start()
        nas.add("letter", b"dear Ann")
        text = f'export RESTIC_REPOSITORY="{repository.path}"\r\nexport AWS_SECRET_ACCESS_KEY=hunter2\r\n'
        files = {"offsite.env": text.encode("utf-16"), "offsite.password": repository.password.read_bytes()}
        write_tree(nas.config.parent, files)
        assert "is complete" in repository.shell(nas, "ralnode offsite run; ralnode offsite restic -- check")
        write_tree(tmp_path, {"bin/restic": b'#!/bin/sh\necho "refused $AWS_SECRET_ACCESS_KEY" >&2; exit 1\n'})
        said = repository.shell(nas, "ralnode offsite run", code=74)
        assert "refused ***" in said and "hunter2" not in said + nas.read_log() + str(nas.status())


def test_files_for_another_repository_are_not_left_out_in_silence(files, capsys):
    files.settings.write_text("RESTIC_REPOSITORY=s3:host/pool\nKEY=file\n")
    os.environ["RESTIC_REPOSITORY"] = "s3:host/other"
    load_variables(files)
    assert f"{files.settings} names another repository, so it is not used" in capsys.readouterr().err
    os.environ["RESTIC_REPOSITORY"] = "s3:host/pool/"
    assert load_variables(files) == [] and os.environ["KEY"] == "file"


def test_a_relative_path_to_the_same_repository_loads_the_settings(files, tmp_path, monkeypatch, capsys):
    files.settings.write_text(f"RESTIC_REPOSITORY={tmp_path}/pool\nKEY=file\n")
    monkeypatch.chdir(tmp_path)
    os.environ["RESTIC_REPOSITORY"] = f"../{tmp_path.name}/pool"
    assert load_variables(files) == []
    assert capsys.readouterr().err == ""
    assert os.environ["KEY"] == "file"


@pytest.mark.parametrize("path", ["~/usb/pool", "'~/usb'", "~ann/usb", "usb", "../a:b", "local:usb", "'$HOME/usb'"])
@pytest.mark.parametrize("prefix", ["", "export "])
def test_a_local_repository_in_the_file_needs_an_absolute_path(files, prefix, path):
    files.settings.write_text(f"RESTIC_REPOSITORY=/earlier\n{prefix}RESTIC_REPOSITORY={path}\n")
    with pytest.raises(ConfigError, match="absolute path"):
        load_variables(files)
    with pytest.raises(ConfigError, match="absolute path"):
        export_variables(files, files.settings.with_name("copy"))
    os.environ["RESTIC_REPOSITORY"] = path.strip("'")  # as an earlier unit sets it
    with pytest.raises(ConfigError, match="absolute path"):
        load_variables(files)
    os.environ["RESTIC_REPOSITORY"] = "/another"
    assert load_variables(files) == []


def test_a_repository_in_a_file_of_its_own_needs_an_absolute_path(files, tmp_path):
    files.settings.write_text(f"RESTIC_REPOSITORY_FILE={tmp_path}/place\n")
    (tmp_path / "place").write_text("~/usb\n")
    with pytest.raises(ConfigError, match="absolute path"):
        load_variables(files)
    for place in ("/usb", "local:/usb", "sftp:host:~/pool"):
        (tmp_path / "place").write_text(f"{place}\n")
        assert load_variables(files) == []


@pytest.mark.parametrize("line", ["export A=~/a", "export A=~", "RESTIC_CACHE_DIR=~/a", "OFFSITE_MOUNT_IN='~ann'"])
def test_a_tilde_is_not_taken_for_the_name_of_a_folder(line):
    parsed = parse_env_file(f"{line}\nexport RESTIC_PASSWORD=~/a\nexport KEY=~a1".encode())
    assert parsed.values == {"RESTIC_PASSWORD": "~/a", "KEY": "~a1"}
    assert parsed.skipped == ["line 1 needs an absolute path in place of ~"]


@pytest.mark.slow
@needs_tools
@pytest.mark.release(reason="a failure would make the copy fail visibly, and only with this rare variable")
def test_restic_host_reaches_no_restic_of_a_copy_a_restore_or_a_typed_command(tmp_path):
    """From 0.17.0 on, restic would see only the snapshots of that host. The stand-in makes any version notice it."""
    repository = Repository(tmp_path)
    script = f'#!/bin/sh\n[ -z "$RESTIC_HOST" ] && exec {shutil.which("restic")} "$@"\n'
    write_tree(tmp_path, {"bin/restic": script.encode()})
    with Pool() as pool:
        nas = pool.machine("nas").start()
        nas.add("letter", b"dear Ann")
        text = f"RESTIC_REPOSITORY={repository.path}\nexport RESTIC_HOST=nas\n"
        files = {"offsite.env": text.encode(), "offsite.password": repository.password.read_bytes()}
        write_tree(nas.config.parent, files)
        assert "is complete" in repository.shell(nas, "ralnode offsite run")
        assert "1 snapshots" in repository.shell(nas, "ralnode offsite restic -- snapshots")
        nas.run("rm", "letter")
        repository.shell(nas, "RESTIC_HOST=nas ralnode offsite restore")
        assert nas.read("letter") == b"dear Ann"
