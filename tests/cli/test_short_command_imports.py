"""Short commands spend most of their time on imports, so they load nothing that they do not use."""

import subprocess
import sys

import pytest
from command_line.cli_process import CliNode
from pools.spawned_node import SOURCE

SCRIPT = """
import sys
from ralnode.cli.main import main
for line in sys.argv[1:]:
    assert main(line.split()) == 0
    print("loaded:", *sys.modules)
"""
NEVER = (
    "numpy", "multiformats", "cryptography", "asyncio", "sqlite3", "ssl", "http", "email", "pluggy", "ralnode_",
    "ralnode.api.roles", "ralnode.api.finding", "ralnode.protocol.answers", "ralnode.cli.plugin_commands",
)  # fmt: skip
UNWANTED = {
    "add note": ("rich", "ralnode.api.model", "ralnode.api.status", "ralnode.api.tree_answers"),
    "cat note": ("rich", "ralnode.api.model", "ralnode.api.status", "ralnode.api.tree_answers"),
    "status --json": ("rich", "ralnode.api.tree_answers"),
    "get note -o back": ("rich",),
    "ls note --json": ("rich",),
    "ls note": ("rich.progress", "rich.live"),
    "status": ("rich.progress", "rich.live"),
}
"""The further modules that each command line must not load. The lines run in this order in one process."""


@pytest.mark.slow
def test_short_commands_load_only_what_they_use(tmp_path):
    node = CliNode(SOURCE, tmp_path, "--capacity", "100MB").start()
    try:
        (tmp_path / "note").write_text("hello\n")
        line = [sys.executable, "-c", SCRIPT, *UNWANTED]
        output = subprocess.check_output(line, env=node.environment(), cwd=tmp_path, text=True)
    finally:
        node.end()
    loaded = [line.split() for line in output.splitlines() if line.startswith("loaded:")]
    for (line, unwanted), modules in zip(UNWANTED.items(), loaded, strict=True):
        found = [name for name in modules if name.startswith(NEVER + unwanted)]
        if "pydantic" in modules:  # typer loads it since 0.29, which is newer than the locked version
            found = [name for name in found if not name.startswith("email")]
        assert found == [], line
