"""A member with a mistake in its configuration, as a ralnode that does not notice it would tell of it."""

import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

CARELESS = """
from ralnode.api import Address
from ralnode.cli.main import entry
Address.check_host = lambda self: None
entry()
"""

pytestmark = pytest.mark.slow


def test_a_node_that_announces_no_host_name_does_no_harm(new_node: Callable[..., Any], tmp_path: Path) -> None:
    """Every other node used to end as soon as it dialled `nas..lan`, and again after each restart."""
    attic = new_node("--name", "attic", "--capacity", "50MB")
    code = attic.cli.ok("invite", "--json").json["code"]
    cellar = new_node("--name", "cellar", "--capacity", "50MB", "--join", code)
    config = tmp_path / "careless.toml"
    config.write_text('[node]\nannounce = ["nas..lan:10090"]\n')
    refused = cellar.cli("--config", str(config), "run")
    assert (refused.code, "'nas..lan' is not a host name" in refused.err) == (78, True), refused

    (folder := tmp_path / "c").mkdir()
    options = ("--config", str(config), "--name", "careless", "--capacity", "50MB", "--join", code)
    careless = type(attic)([sys.executable, "-c", CARELESS], folder, *options)
    try:
        careless.start()
        for node in (attic, cellar):
            node.wait_for(lambda node=node: "'nas..lan' is not a host name" in str(node.ask("status")["events"]))
    finally:
        careless.end()
    cellar.end()
    cellar.start()
    for node in (attic, cellar):
        node.wait_for(lambda node=node: sum(each["liveness"] == "alive" for each in node.ask("nodes")["nodes"]) == 2)
