"""A real Samba takes names and folders as people type them, and each remedy of `ralnode smb` works as it is printed."""

import re
import shlex

import pytest
from mounting.mounts import needs_fuse
from pools.spawned_node import SOURCE
from pools.spawned_pool import Pool
from samples.typed_names import SPELLINGS
from services.guide_lab import run_in_terminal
from smb.hosts import PASSWORD, SMBD, needs_samba
from smb.machines import SmbMachine
from waits import wait_for

pytestmark = [pytest.mark.release(reason="Samba is an outside program"), needs_fuse, needs_samba]

TYPED_PASSWORD = "correct horse battery"
"""The password with which `run_in_terminal` answers every prompt."""
FOLDERS = (
    "写真\u3000家族", "Ferien\u00a02026", "\U0001f468\u200d\U0001f469\u200d\U0001f467", "\u3000wide\u3000\u3000",
    '12" singles', "100% done 5%", "AC\\DC",
)  # fmt: skip


@pytest.fixture(scope="module")
def node():
    with Pool() as pool:
        yield pool.machine("attic").start()


@pytest.fixture(scope="module")
def machine(node):
    with SmbMachine(node.socket) as made:
        made.write_program("sudo", 'exec "$@"')
        made.write_program("ralnode", f'exec {shlex.join(map(str, SOURCE))} "$@"')
        (made.folder / "note").write_text("a note")
        yield made


@pytest.fixture
def enabled(machine):
    if not machine.path("/run/ralnode.smb/report.json").exists():
        machine.ralnode("smb", "enable")
    return machine


def add_user(node, name, *folders):
    node.client.command("user_add", {"name": name, "password": PASSWORD, "write": folders})


def can_write(machine, share, user, password=PASSWORD):
    return "putting file" in machine.smb(share, user, password, "put note")


def follow(machine, said, lead, **placeholders):
    """Type the command that follows the words `lead` in a message."""
    found = re.search(rf"{lead}[^\n]*?(?:: |`)((?:sudo|ralnode) [^`\n]+)", said)
    assert found, said
    command = re.sub(r"\b[A-Z]{4,}\b", lambda word: placeholders[word[0]], found[1])
    code, output = run_in_terminal(machine.command("sh", "-c", command))
    assert code == 0, f"{command}\n{output}"
    return output


def test_enable_counts_the_users_whom_it_serves(node, machine):
    said = follow(machine, machine.ralnode("smb", "list"), "no shares")
    assert "The pool has no users yet" in said.split("\n")[0]
    follow(machine, said, "No user has a folder", NAME="early", FOLDER="early")
    assert can_write(machine, machine.wait_for_share("early", "early"), "early", TYPED_PASSWORD)
    machine.ralnode("smb", "disable")
    said = machine.ralnode("smb", "enable")
    assert "0 of 1 user can" in said.split("\n")[0] and not can_write(machine, "early", "early", TYPED_PASSWORD)
    assert "'early' cannot use SMB" in said
    follow(machine, said, "Each user without a password", NAME="early")
    assert can_write(machine, machine.wait_for_share("early", "early"), "early", TYPED_PASSWORD)
    assert "1 of 1 user can" in machine.ralnode("smb", "enable").split("\n")[0]


def test_every_spelling_of_a_name_signs_in(node, enabled):
    for name in SPELLINGS:
        add_user(node, name, "family")
    add_user(node, "last", "family")
    enabled.wait_for_share("family", "last")
    typed = [each for name, spellings in SPELLINGS.items() for each in (name, *spellings)]
    assert [each for each in typed if not can_write(enabled, "family", each)] == []


def test_a_folder_that_samba_reads_correctly_has_a_share(node, enabled):
    add_user(node, "collector", *FOLDERS)
    shares = [enabled.wait_for_share(folder, "collector") for folder in FOLDERS]
    assert shares[:4] == list(FOLDERS[:4])
    for folder, share in zip(FOLDERS, shares, strict=True):
        assert can_write(enabled, share, "collector"), folder
        assert node.read(f"{folder}/note") == b"a note"


def test_the_remedies_for_an_account_of_samba_free_its_name(node, enabled):
    enabled.run("useradd", "--no-log-init", "Otto")
    said = enabled.ralnode("smb", "add", "Otto's", "--user=Otto")
    follow(enabled, said, "passwords of its own")
    assert can_write(enabled, "Otto's", "Otto", TYPED_PASSWORD)
    add_user(node, "otto", "own")
    wait_for(lambda: "'otto' cannot use SMB" in " ".join(enabled.report()["notes"]))
    follow(enabled, enabled.ralnode("smb", "list"), "To free the name")
    node.client.command("user_set", {"name": "otto", "write": ["more"]})  # this spares the wait for the next review
    assert can_write(enabled, enabled.wait_for_share("own", "otto"), "otto")


def test_the_remedies_for_a_damaged_setup_open_the_shares(node, enabled):
    add_user(node, "patient", "patient")
    enabled.wait_for_share("patient", "patient")
    enabled.run("sed", "-i", "/include = /d", "/etc/samba/smb.conf")
    node.client.command("user_set", {"name": "patient", "write": ["more"]})
    wait_for(lambda: enabled.report()["closed_because"])
    follow(enabled, enabled.ralnode("smb", "list"), "Samba does not read")
    wait_for(lambda: can_write(enabled, "patient", "patient"))
    node.client.command("smb_withdraw")
    wait_for(lambda: "this machine's key" in enabled.report()["closed_because"])
    said = follow(enabled, enabled.ralnode("smb", "list"), "this machine's key")
    assert "'patient' cannot use SMB" in said
    follow(enabled, said, "Each user without a password", NAME="patient")
    wait_for(lambda: can_write(enabled, "patient", "patient", TYPED_PASSWORD))


def test_the_remedies_of_refusals_work(node, enabled):
    enabled.run("useradd", "--no-log-init", "anna")
    node.add("films", {"a": b"a"})
    said = enabled.ralnode("smb", "add", "films", "--user=anna", "--quota=5MB", check=False)
    follow(enabled, said, "--quota needs", FOLDER="films", SIZE="5MB")
    assert "5000000" in str(node.json("set", "films"))
    with Pool() as pool:
        enable_other = ("--socket", str(pool.machine("cellar").start().socket), "smb", "enable")
        follow(enabled, enabled.ralnode(*enable_other, check=False), "another node serves")
        assert "SMB is enabled" in enabled.ralnode(*enable_other)
        enabled.ralnode("smb", "disable")


def test_nobody_counts_as_served_until_samba_runs(node, enabled):
    """The machine has no systemd, so a script starts smbd for exactly the printed command."""
    add_user(node, "waiter", "waiter")
    enabled.wait_for_share("waiter", "waiter")
    enabled.run("smbcontrol", "smbd", "shutdown")
    wait_for(lambda: "PONG" not in enabled.run("smbcontrol", "-t1", "smbd", "ping", check=False))
    others = enabled.path("/run/bin/systemctl").read_text()
    enabled.write_program("systemctl", f'[ "$*" = "enable --now smbd" ] && exec setsid {SMBD} --daemon\n{others}')
    said = enabled.ralnode("smb", "enable")
    assert re.search(r"\b0 of \d+ users? can", said.split("\n")[0])
    follow(enabled, said, "Samba is not running")
    wait_for(lambda: can_write(enabled, "waiter", "waiter"))
