"""How `ralnode stop` waits for the end of the node's process."""

import os
import subprocess

import pytest

from ralnode.cli.commands.stop import wait_for_end


@pytest.mark.parametrize("has_pidfd", [True, False])
def test_a_process_has_ended_before_its_parent_collects_it(has_pidfd: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    if not has_pidfd:
        monkeypatch.delattr(os, "pidfd_open", raising=False)
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        assert not wait_for_end(process.pid, 0.1)
        process.kill()
        assert wait_for_end(process.pid, 20)
