"""`ralnode share`: said on one machine, it holds for all, also after a restart; a configuration may say otherwise for its machine."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from command_line.cli_process import CliNode
else:
    CliNode = Any

pytestmark = [pytest.mark.slow, pytest.mark.executable]


def readers(node: CliNode) -> str:
    """In force there."""
    return str(node.ask("status")["readers"])


def test_who_may_read_is_decided_once_for_all_machines(new_node: Callable[..., CliNode]) -> None:
    one = new_node("--name", "one", "--capacity", "100MB")
    code = one.cli.ok("invite").out.strip()
    two = new_node("--name", "two", "--capacity", "100MB", "--join", code)
    own = new_node("--name", "own", "--capacity", "100MB", "--join", code, env={"RALNODE_READERS": "members"})
    one.wait_for(lambda: len(one.ask("nodes")["nodes"]) == 3)
    assert "Only machines of your pool can read" in one.cli.ok("share").out
    assert two.end() == 0
    told = " ".join(one.cli.ok("share", "lan").out.split())
    assert "Every device on your network" in told
    assert "two is offline and has not heard of this yet: other devices cannot read files there until it has" in told
    assert one.end() == 0
    one.start(), two.start()
    one.wait_for(lambda: readers(one) == readers(two) == "lan")
    assert "on your network" in two.cli.ok("status").out  # whether its gateway has got the port or not
    own.wait_for(lambda: own.cli.ok("share", "--json").json["readers"] == "lan")
    assert readers(own) == "members"
    assert "own decides by itself" in one.cli.ok("share", "--node", "own").out
    one.wait_for(lambda: not one.cli.ok("share", "--json").json["unheard"])
    output = two.cli.ok("share", "--json", "members").json
    assert (output["node_readers"], output["unheard"]) == ("members", "")
    one.wait_for(lambda: readers(one) == "members")
    assert "members" in one.cli("share", "everyone").err
