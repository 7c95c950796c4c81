"""Real nodes on machines that are not as they should be: a wrong clock, a copied disk."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest
from harness.fake_time import clock_in, needs_faketime
from waits import LIMIT_SECONDS, free_port

if TYPE_CHECKING:
    from command_line.cli_process import CliNode
else:
    CliNode = Any


pytestmark = pytest.mark.slow


@pytest.mark.release(reason="it repeats with real nodes or commands what shorter tests check in CI")
@needs_faketime
def test_a_node_with_a_wrong_clock_refuses_changes_until_it_is_right(
    new_node: Callable[..., CliNode], tmp_path: Path
) -> None:
    right = new_node("--name", "right", "--capacity", "100MB")
    clock = tmp_path / "clock"
    clock.write_text("+7200\n")
    fake = {**clock_in(clock), "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
    code = right.ask("invite")["code"]
    wrong = new_node("--name", "wrong", "--capacity", "100MB", "--join", code, env=fake)
    wrong.wait_for(lambda: "differ by 2 h" in wrong.ask("status")["sentence"])
    (tmp_path / "film").write_bytes(b"film")
    refused = wrong.cli("add", tmp_path / "film")
    assert refused.code == 77
    assert "The clocks of wrong and right differ by 2 h" in refused.err
    wrong.cli.ok("capacity", "90MB")

    clock.write_text("+0\n")
    wrong.wait_for(lambda: wrong.ask("status")["sentence"].startswith("No files yet"))
    wrong.cli.ok("add", tmp_path / "film")
    right.wait_for(lambda: [entry["name"] for entry in right.ask("status")["entries"]] == ["film"])


@pytest.mark.release(reason="it searches more inputs and orders of events than CI's samples")
@needs_faketime
def test_a_node_on_a_copied_disk_ends_and_says_what_to_do(new_node: Callable[..., CliNode], tmp_path: Path) -> None:
    """The copy's wall clock is an hour behind, as that of a machine without a clock chip."""
    clock = tmp_path / "clock"
    clock.write_text("+3600\n")
    port = str(free_port())
    original = new_node("--name", "attic", "--capacity", "100MB", "--port", port, env=clock_in(clock))
    original.end()
    copied = original.folder / "copied"
    shutil.copytree(original.folder / "data", copied)
    original.start()
    clock.write_text("+7200\n")  # an hour later, by both of its clocks
    copy = replace(original.cli, socket=original.folder / "c", env={}).start(
        "run", "--data", copied, "--listen", "127.0.0.1", "--port", "0", "--gossip-port", "0", "--page-port", "0"
    )
    out, err = copy.communicate(timeout=LIMIT_SECONDS)
    assert copy.returncode == 78, "systemd does not start it again"
    assert "already runs as this same node" in err + out
    assert "keep its old folder" in err + out
    assert "attic: another machine was started with a copy of its disk" in original.cli.ok("status").out
