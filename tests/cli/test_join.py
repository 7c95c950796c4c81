"""`ralnode join` beside a running node: what it reports, and whether the steps of its refusal work."""

import shlex
import subprocess

import pytest

from ralnode.identity.join_code import JoinCode

pytestmark = pytest.mark.slow


@pytest.fixture
def machine(new_node):
    def start(name):
        node = new_node("--name", name, "--capacity", "100MB")
        node.cli.env["RALNODE_DATA_DIR"] = str(node.folder / "data")
        return node

    return start


def words(text):
    return " ".join(text.split())


def test_a_running_node_does_not_open_the_pool_that_it_joins(machine):
    nas, attic = machine("nas"), machine("attic")
    attic.cli.ok("share", "lan")
    attic.cli.ok("key", "add", "former-key")
    attic.cli.ok("key", "add", "former-token", "--scope", "admin")
    added = attic.cli("user", "add", "former-admin", "--admin", "--password-stdin", stdin="correct horse battery\n")
    assert added.code == 0
    code = nas.ask("invite")["code"]
    joined = attic.cli.ok("join", code, "--capacity", "90", "MB")
    assert "that this machine had before joining no longer apply" in words(joined.out)
    attic.wait()
    attic.start()
    assert attic.cli.ok("join", code, "--json").json["reached"] == ["nas"]
    assert attic.ask("capacity")["capacity_bytes"] == 90_000_000
    (attic.folder / "file").write_text("later")
    attic.cli.ok("add", "file", "--wait")
    for node in (nas, attic):
        assert node.ask("status")["readers"] == "members"
        assert "former" not in node.cli.ok("key", "list").out + node.cli.ok("user", "list").out


def test_a_code_that_is_refused_is_named_by_join_and_the_status(machine):
    nas, attic = machine("nas"), machine("attic")
    addresses = JoinCode.decode(nas.ask("invite")["code"]).addresses
    outdated = JoinCode(bytes(32), addresses).encode()
    assert "get a new code" in words(attic.cli("join", outdated).err)
    attic.cli.ok("join", outdated, "--no-encrypt")
    attic.wait()
    attic.start()
    cause = f"127.0.0.1 refuses the join code on TCP {addresses[0].port}"
    attic.wait_for(lambda: cause in str(attic.ask("status")))
    assert cause in words(attic.cli.ok("join", outdated).out)
    check = attic.cli("status", "--check")
    assert check.code == 1 and cause in words(check.out)


def test_the_printed_steps_bring_the_files_of_a_lone_node_and_replace_nothing(machine):
    nas, attic = machine("nas"), machine("attic")
    for node in (nas, attic):
        (node.folder / "notes").mkdir()
        for name, text in {"todo": node.name, ".hidden": "hidden", ".ralignore": "todo"}.items():
            (node.folder / "notes" / name).write_text(text)
        node.cli.ok("add", "notes", "--hidden", "--no-ralignore")
    code = nas.ask("invite")["code"]
    assert attic.cli("join", code, "--again").code == 77
    refused = attic.cli("join", code)
    assert refused.code == 77
    assert code not in refused.err

    for program, *arguments in [shlex.split(line) for line in refused.err.splitlines() if line.startswith("  ")]:
        if program == "ralnode":
            assert attic.cli(*arguments, stdin=code).code == 0
        else:
            subprocess.run([program, *arguments], check=True)
        if "join" in arguments:
            attic.wait()
            attic.start()
            attic.wait_for(lambda: len(attic.ask("nodes")["nodes"]) == 2)
    attic.end()
    (saved,) = [path.name for path in attic.folder.glob("from-attic-*")]
    assert nas.cli.ok("cat", "notes/todo").out == nas.name
    assert nas.cli.ok("cat", f"{saved}/notes/todo").out == attic.name
    assert nas.cli.ok("cat", f"{saved}/notes/.hidden").out == "hidden"


@pytest.mark.release(reason="CI keeps the other outcomes of `join`")
def test_a_running_node_with_another_data_folder_is_not_stopped(machine):
    attic = machine("attic")
    elsewhere = attic.folder / "elsewhere"
    attic.cli.env["RALNODE_DATA_DIR"] = str(elsewhere)
    refused = attic.cli("join", JoinCode(bytes(32)).encode())
    assert refused.code == 77 and "does not keep its data in" in words(refused.err)
    assert attic.ask("status") and not elsewhere.exists()
