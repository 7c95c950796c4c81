"""Who may sign in to the status page, said on the command line; draining; and what the page then does with it."""

from __future__ import annotations

import http.client
from collections.abc import Callable
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

import pytest
from waits import LIMIT_SECONDS, is_settled

if TYPE_CHECKING:
    from command_line.cli_process import Cli, CliNode
else:
    Cli = CliNode = Any

pytestmark = pytest.mark.slow


@pytest.fixture
def here(node: CliNode) -> Cli:
    return node.cli


def ask(url: str, path: str, token: str = "") -> int:
    parts = urlsplit(url)
    connection = http.client.HTTPConnection(parts.hostname or "", parts.port, timeout=LIMIT_SECONDS)
    connection.request("GET", path, headers={"Authorization": f"Bearer {token}"} if token else {})
    status = connection.getresponse().status
    connection.close()
    return status


def test_a_password_comes_from_standard_input_and_never_from_the_command_line(here: Cli) -> None:
    page = here.ok("login-link", "--json").json["page_url"]
    assert ask(page, "/machines") == 200
    done = here("password", stdin="a good password\nsecond line\n")
    assert done.code == 0 and "the admin password is set" in done.out
    assert "a good password" not in done.out + done.err
    assert ask(page, "/machines") == 303
    assert here.ok("login-link", "--json").json["accounts"] == ["admin"]
    for text, says in (("", "empty"), ("short\n", "at least 8")):
        refused = here("password", stdin=text)
        assert refused.code == 64 and says in refused.err
    assert here("password", "on-the-command-line", stdin="x").code == 64
    assert here("password", "--role", "root", stdin="long enough\n").code == 64
    here.ok("password", "--remove")
    assert ask(page, "/machines") == 200


def test_a_link_is_printed_alone_for_programs(here: Cli) -> None:
    link = here.ok("login-link", "-q").out.strip()
    assert "/sign-in/link?code=" in link and len(link.partition("code=")[2]) >= 43
    assert "works once and expires in 15 minutes" in here.ok("login-link").out


@pytest.mark.executable
def test_a_token_is_made_used_listed_and_removed(here: Cli) -> None:
    page = here.ok("key", "--json").json["page_url"]
    secret = here.ok("key", "add", "prometheus", "--scope", "metrics", "--days", "7").out.strip()
    assert secret.startswith("ral_")
    assert ask(page, "/metrics", secret) == 200
    assert ask(page, "/api/v1/status", secret) == 403
    listed = here.ok("key", "list").out
    assert "prometheus" in listed and "metrics" in listed and secret not in listed
    assert here("key", "add", "prometheus").code == 64
    assert here("key", "add", "x", "--scope", "everything").code == 64
    assert here("key", "dance").code == 64
    here.ok("key", "remove", "prometheus")
    assert ask(page, "/metrics", secret) == 401
    assert here("key", "remove", "prometheus").code == 66
    assert "no keys" in here.ok("key").out


def test_a_token_for_gateways_is_valid_on_all_machines_until_it_is_removed(
    new_node: Callable[..., CliNode],
) -> None:
    one = new_node("--name", "one", "--capacity", "100MB")
    two = new_node("--name", "two", "--capacity", "100MB", "--join", one.cli.ok("invite").out.strip())
    made = one.cli.ok("key", "add", "restic", "--scope", "write", "--folder", "backups/", "--json").json
    assert len(made["secret"]) == 32
    expected = {"name": "restic", "scopes": ["write"], "expires_unix_ms": 0, "folder": "backups"}
    two.wait_for(lambda: any(expected.items() <= each.items() for each in two.cli.ok("key", "--json").json["tokens"]))
    assert made["secret"] not in two.cli.ok("key", "--json").out
    assert "never" in two.cli.ok("key").out
    assert one.cli("key", "add", "restic", "--scope", "metrics").code == 64
    assert one.cli("key", "add", "x", "--scope", "write", "--scope", "view").code == 64
    assert one.cli("key", "add", "x", "--folder", "backups").code == 64
    assert one.cli("key", "add", "x", "--scope", "write", "--folder", "").code == 64
    assert one.cli("key", "add", "a/b", "--scope", "read").code == 64
    two.cli.ok("key", "remove", "restic")
    one.wait_for(lambda: not one.cli.ok("key", "--json").json["tokens"])
    again = one.cli.ok("key", "add", "restic", "--scope", "read").out.strip()
    assert again != made["secret"]


def test_these_commands_are_for_the_machine_itself(new_node: Callable[..., CliNode]) -> None:
    one = new_node("--name", "one", "--capacity", "100MB")
    two = new_node("--name", "two", "--capacity", "100MB", "--join", one.cli.ok("invite").out.strip())
    two.wait_for(lambda: len(two.ask("nodes")["nodes"]) == 2)
    for words in (("login-link",), ("key",), ("password", "--remove")):
        refused = two.cli(*words, "--node", "one")
        assert refused.code == 77 and "run it on one itself" in refused.err
    (two.folder / "f").write_bytes(b"x" * 3_000_000)
    two.cli.ok("add", "f")
    two.wait_for(lambda: is_settled([one.ask("status"), two.ask("status")], entry_count=1))
    one.wait_for(lambda: "all machines agree" in " ".join(one.cli.ok("plan").out.split()))
    refused = one.cli("drain", "--node", "two")
    assert refused.code == 77 and "would be on one machine only" in refused.err and "--one-copy" in refused.err
    refused = one.cli("drain", "--node", "two", "--one-copy")
    assert refused.code == 64 and "--yes" in refused.err
    assert "is not being drained" in one.cli.ok("drain", "--state", "--node", "two").out
    assert "drained" in one.cli.ok("drain", "--yes", "--one-copy", "--node", "two").out
    one.wait_for(
        lambda: "Everything on two is safe on other machines" in one.cli.ok("drain", "--state", "--node", "two").out
    )
    assert "two is in use" in one.cli.ok("drain", "--undo", "--node", "two").out
    assert "two is online: drain and stop it first" in one.cli("forget", "--yes", "two").err
    two.cli.ok("stop")
    one.wait_for(lambda: "dead" in [node["liveness"] for node in one.ask("nodes")["nodes"]])
    asked = one.cli("forget", "two")
    assert asked.code == 64 and "--yes" in asked.err and "a member again" in asked.err
    assert one.cli.ok("forget", "--json", "--yes", "two").json["node"] == "two"
    one.wait_for(lambda: [node["name"] for node in one.ask("nodes")["nodes"]] == ["one"])
