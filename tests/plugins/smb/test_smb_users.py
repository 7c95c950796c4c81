"""After `ralnode smb enable`, a real Samba follows the pool's users. The root helper, the mounts and the accounts are real.

Samba's `[global]` is as permissive as an administrator could make it.
"""

import json
import re
import signal
from contextlib import contextmanager

import pytest
from mounting.mounts import Mount, needs_fuse
from pools.spawned_pool import Pool
from smb.hosts import PASSWORD, needs_samba
from smb.machines import HELPER, POOL_MOUNT, SmbMachine
from waits import wait_for

pytestmark = [pytest.mark.slow, needs_fuse, needs_samba]

PERMISSIVE = "guest ok = yes\nread only = no\nunix extensions = no\nwide links = yes\n[homes]\n[public]\npath = /mnt"


@pytest.fixture(scope="module")
def node():
    with Pool() as pool:
        yield pool.machine("attic").start()


@pytest.fixture(scope="module")
def machine(node):
    with SmbMachine(node.socket, PERMISSIVE) as made:
        made.add_account("otto", "otto's own")
        node.client.command("user_add", {"name": "early", "password": PASSWORD, "write": ["early"]})
        made.said_at_enable = made.ralnode("smb", "enable")
        (made.folder / "note").write_text("a note")
        yield made


@pytest.fixture
def add_user(node, machine):
    def add(name, *folders):
        node.client.command("user_add", {"name": name, "password": PASSWORD, "write": folders})
        machine.wait_for_share(folders[0], name)

    return add


def can_write(machine, share, user, password=PASSWORD):
    return "putting file" in machine.smb(share, user, password, "put note")


def wait_for_end(session):
    wait_for(lambda: "NT_STATUS" in session("ls"), what="the end of the session")


@pytest.mark.release(reason="CI keeps the tests of who gets in")
def test_enable_names_open_shares_and_users_who_must_sign_in_first(node, machine):
    assert "closed to the pool's users" not in machine.said_at_enable, "guests may enter all shares here"
    assert "'early' cannot use SMB" in machine.said_at_enable and "needs a new sign-in" in machine.said_at_enable
    assert not can_write(machine, "early", "early") and not can_write(machine, "early", "otto", "otto's own")
    node.client.command("user_set", {"name": "early", "password": PASSWORD})
    assert can_write(machine, machine.wait_for_share("early", "early"), "early")
    assert node.read("early/note") == b"a note"


@pytest.mark.release(reason="CI keeps the tests of who gets in")
def test_a_user_signs_in_with_accents_and_sees_only_their_own_shares(machine, add_user):
    def listed(login):
        lines = machine.run("smbclient", "-gL", "127.0.0.1", f"-p{machine.port}", f"-U{login}").split("\n")
        return {line.split("|")[1] for line in lines if line.startswith("Disk|")} - {"homes", "public", "nobody"}

    add_user("neighbour", "next door")
    assert listed("%") == set()
    add_user("zoë", "home/Zoë's #1; [a]")
    assert can_write(machine, "Zoë's #1_ _a_", "Zoë")
    assert listed(f"Zoë%{PASSWORD}") == {"Zoë's #1_ _a_"}


@pytest.mark.parametrize(
    ("name", "command", "change"),
    [
        ("revoked", "user_set", {"revoke": ["family"]}),
        ("demoted", "user_set", {"read": ["family"]}),
        ("reset", "user_set", {"password": "another password"}),
        ("removed", "user_remove", {}),
    ],
)
def test_taking_access_away_ends_only_that_users_sessions(node, machine, add_user, name, command, change):
    add_user(name, "family", name)
    add_user(other := f"beside-{name}", "family")
    with machine.session("family", name, PASSWORD) as losing, machine.session("family", other, PASSWORD) as staying:
        assert "putting file" in losing("put note")
        node.client.command("user_set", {"name": other, "write": [other]})
        node.client.command(command, {"name": name, **change})
        wait_for_end(losing)
        assert not can_write(machine, "family", name)
        assert "putting file" in staying("put note")
        assert "successful" in staying(f"tcon {other}")
    assert can_write(machine, "family", name, "another password") == (name == "reset")


def test_a_moved_right_closes_its_old_share_for_good_and_spares_the_users_other_shares(node, machine, add_user):
    add_user("busy", "old", "own")
    with machine.session("old", "busy", PASSWORD) as old, machine.session("own", "busy", PASSWORD) as own:
        node.client.command("user_set", {"name": "busy", "revoke": ["old"], "write": ["new"]})
        machine.wait_for_share("new", "busy")
        wait_for_end(old)
        assert "NT_STATUS" in old("tcon old")
        assert "putting file" in own("put note")


def test_a_share_follows_a_rename_by_another_user_but_its_own_user_cannot_rename_it(node, machine, add_user):
    add_user("child", "house/room")
    add_user("keeper", "house")
    assert can_write(machine, "room", "child")
    for command in ("rename . ../den", "rename ../room ../den"):
        assert "NT_STATUS" in machine.smb("room", "child", PASSWORD, command)
    assert "NT_STATUS" not in machine.smb("house", "keeper", PASSWORD, "rename room den")
    share = machine.wait_for_share("house/den", "child")
    assert "a note" in machine.smb(share, "child", PASSWORD, "get note -")
    assert can_write(machine, share, "child")


def test_a_link_in_place_of_a_shared_folder_leads_nowhere(node, machine, add_user):
    add_user("linker", "linked")
    node.add("private", {"secret": b"the secret"})
    with Mount(node) as mount:
        (mount / "linked").rmdir()
        (mount / "linked").symlink_to("private")
    assert "NT_STATUS" in machine.smb("linked", "linker", PASSWORD, "get secret -")


def test_local_accounts_reach_neither_the_mount_nor_the_key(machine):
    for path in ("/mnt/ralnode-smb/pool-users/pool", "/var/lib/samba/ralnode", "/run/samba/ralnode"):
        command = ("setpriv", "--reuid=otto", "--regid=otto", "--clear-groups", "ls", path)
        assert "Permission denied" in machine.run(*command, check=False)


@pytest.mark.release(reason="CI keeps the tests of who gets in")
def test_a_name_that_samba_knows_keeps_its_account(node, machine, add_user):
    node.client.command("user_add", {"name": "otto", "password": PASSWORD, "admin": True})
    add_user("games", "games")
    assert any("smbpasswd -x otto" in note for note in machine.report()["notes"])
    assert "NT_STATUS" not in machine.smb("public", "otto", "otto's own", "ls")
    assert not can_write(machine, "games", "otto") and not can_write(machine, "games", "otto", "otto's own")
    assert "the pool's user of that name" in machine.ralnode("smb", "add", "other", "--user=games", check=False)


def test_ten_wrong_passwords_lock_an_account(machine, add_user):
    add_user("guessed", "guessed")
    wait_for(lambda: "LOCKED_OUT" in machine.smb("guessed", "guessed", "a guess", "ls"))
    assert not can_write(machine, "guessed", "guessed")


@contextmanager
def broken(part, node, machine):
    if part == "node":
        node.process.send_signal(signal.SIGSTOP)
        repair = lambda: node.process.send_signal(signal.SIGCONT)  # noqa: E731
    else:
        repair = machine.write_program(part, "exec sleep 60" if part == "smbcontrol" else "exit 1").unlink
        node.client.command("user_set", {"name": part, "write": [f"more of {part}"]})
    try:
        yield
    finally:
        repair()


@pytest.mark.parametrize("part", ["pdbedit", "smbstatus", "smbcontrol", "node"])
@pytest.mark.release_cases(spare=1, reason="each failing part closes the shares in the same way")
def test_the_shares_are_closed_while_a_change_cannot_be_learned_or_applied(node, machine, add_user, part):
    add_user(part, "family")
    with machine.session("family", part, PASSWORD) as session, broken(part, node, machine):
        assert part in wait_for(lambda: machine.report()["closed_because"])
        wait_for_end(session)
        assert not can_write(machine, "family", part)
        assert "are closed" in machine.ralnode("smb", "list")
    wait_for(lambda: can_write(machine, "family", part), explain=machine.read_logs)
    machine.run("systemctl", "start", POOL_MOUNT)  # these wait for restarts that are under way
    machine.run("systemctl", "try-restart", HELPER)


def test_the_shares_are_closed_without_the_helper(machine, add_user):
    add_user("patient", "family")
    with machine.session("family", "patient", PASSWORD) as session:
        machine.run("systemctl", "stop", HELPER)
        wait_for_end(session)
    assert not can_write(machine, "family", "patient")
    assert "is not running" in json.loads(machine.ralnode("smb", "list", "--json"))["users"]["closed_because"]
    machine.run("systemctl", "start", HELPER)
    assert can_write(machine, machine.wait_for_share("family", "patient"), "patient")


@pytest.mark.release(reason="CI keeps the tests of who gets in")
def test_both_kinds_of_shares_follow_a_renamed_folder(node, machine, add_user):
    add_user("mover", "before/inner")
    machine.ralnode("smb", "add", "before/inner", "--user=otto", "--name=fixed")
    assert can_write(machine, "inner", "mover")
    for old, new in (("before", "after $1"), ("after $1", "last")):
        node.run("mv", old, new)
        share = machine.wait_for_share(f"{new}/inner", "mover")
        assert "a note" in machine.smb(share, "mover", PASSWORD, "get note -")
        wait_for(
            lambda new=new: f"{new}/inner" in machine.path("/etc/systemd/system/ralnode-smb-fixed.service").read_text()
        )
        wait_for(
            lambda: "a note" in machine.smb("fixed", "otto", "otto's own", "get note -"), explain=machine.read_logs
        )
    assert not can_write(machine, "fixed", "mover") and not can_write(machine, share, "otto", "otto's own")


@pytest.mark.release(reason="CI keeps the tests of who gets in")
def test_time_machine_gets_only_a_new_folder(node, machine):
    def add(folder):
        return machine.ralnode("smb", "add", folder, "--user=otto", "--time-machine", "--quota=50MiB", check=False)

    node.add("used", {"file": b"kept"})
    assert "'used' exists" in add("used")
    node.run("rm", "used", "--yes")
    assert "'used' has trash" in add("used")
    assert "is shared as" in add("mac")
    machine.ralnode("smb", "remove", "mac")
    assert "is shared as" in add("mac")
    assert "51200 blocks of size 1024" in machine.smb("mac", "otto", "otto's own", "ls")
    assert '"keep_seconds": 0' in json.dumps(node.json("set", "mac"))
    assert "fruit:time machine = yes" in machine.run("testparm", "-s", "--section-name=mac")


@pytest.mark.release(reason="CI keeps the tests of who gets in")
def test_a_failed_enable_and_disable_leave_the_machine_as_it_was():
    def describe():
        listing = "cat /etc/passwd /etc/group /etc/samba/*; find /mnt /etc/systemd/system /var/lib/samba/ralnode"
        policy = "pdbedit -L; pdbedit -P 'bad lockout attempt'; pdbedit -P 'lockout duration'"
        return machine.run("sh", "-c", f"{listing}; {policy}"), node.client.command("smb_accounts")["public_key"]

    with Pool() as pool, SmbMachine((node := pool.machine("cellar").start()).socket) as machine:
        before = describe()
        program = machine.write_program("fusermount3", "exit 1")
        assert "journalctl" in machine.ralnode("smb", "enable", check=False)
        assert describe() == before
        program.unlink()
        machine.ralnode("smb", "enable", "--encrypt")
        node.client.command("user_add", {"name": "parent", "password": PASSWORD, "admin": True})
        machine.ralnode("smb", "enable")
        plain = ("smbclient", "//127.0.0.1/pool", f"-p{machine.port}", f"-Uparent%{PASSWORD}", "-mSMB2", "-cls")
        assert "ACCESS_DENIED" in machine.run(*plain, check=False)
        with machine.session("pool", "parent", PASSWORD) as session:
            machine.ralnode("smb", "disable")
            wait_for_end(session)
        assert describe() == before


def test_a_client_that_became_a_guest_while_the_shares_were_closed_must_sign_in_again(machine, add_user):
    """Without the map of names, Samba takes a user for a guest, and Linux's client keeps such a session for good."""
    add_user("eager", "eager")
    machine.run("systemctl", "stop", HELPER)
    with machine.session("IPC$", "unmapped", PASSWORD) as stranded, machine.session("public", "guest", "") as guest:
        assert "NT_STATUS" not in stranded("echo 1 hello") + guest("ls")
        machine.run("systemctl", "start", HELPER)
        machine.wait_for_share("eager", "eager")
        wait_for(lambda: "NT_STATUS" in stranded("echo 1 hello"), seconds=15)
        assert "NT_STATUS" not in guest("ls")


def test_root_sends_the_passwords_only_to_a_confirmed_fingerprint():
    with Pool() as pool:
        nas, garage = pool.machine("nas").start(), pool.machine("garage").start()
        with SmbMachine(nas.socket) as holder, SmbMachine(garage.socket) as standby:
            assert "not enabled here" in holder.ralnode("smb", "send-passwords", "garage", check=False)
            holder.ralnode("smb", "enable")
            nas.client.command("user_add", {"name": "teen", "password": PASSWORD, "write": ["family"]})
            wait_for(lambda: garage.client.command("smb_accounts")["accounts"])
            printed = re.search(r"sudo ralnode (smb send-passwords \w+)", standby.ralnode("smb", "enable"))[1].split()
            assert "confirm with --yes" in holder.ralnode(*printed, check=False)
            assert "Run this on nas" in standby.ralnode(*printed, "--yes", check=False)
            assert "Run this on nas" in standby.ralnode(*printed[:2], "nas", "--yes", check=False)
            assert "typing mistake" in holder.ralnode(*printed[:2], printed[2][:-1], "--yes", check=False)
            assert "must give the fingerprint" in holder.ralnode(*printed[:2], "garage", "--yes", check=False)
            assert not garage.client.command("smb_accounts")["accounts"][0]["sealed_hash"]
            assert "passwords of teen to garage." in holder.ralnode(*printed, "--yes")
            (standby.folder / "note").write_text("a note")
            assert can_write(standby, standby.wait_for_share("family", "teen"), "teen")
