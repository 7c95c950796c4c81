"""Short commands spend most of their time on imports, so they load nothing that they do not use."""

import asyncio
import sys

from home_nodes import Home

SCRIPT = """
import sys
from ralnode.cli.main import main
for line in sys.argv[1:]:
    assert main(line.split()) == 0
    print("loaded:", *sys.modules)
"""
NEVER = (
    "numpy", "multiformats", "cryptography", "asyncio", "sqlite3", "ssl", "http", "email", "pluggy", "ralnode_",
    "ralnode.api.roles", "ralnode.api.finding", "ralnode.control.protocol.answers", "ralnode.cli.plugin_commands",
)  # fmt: skip
UNWANTED = {
    "add note": ("rich", "ralnode.api.model", "ralnode.api.status", "ralnode.api.tree_answers"),
    "cat note": ("rich", "ralnode.api.model", "ralnode.api.status", "ralnode.api.tree_answers"),
    "status --json": ("rich", "ralnode.api.tree_answers"),
    "ls note --json": ("rich",),
    "ls note": ("rich.progress", "rich.live"),
    "status": ("rich.progress", "rich.live"),
}
"""The further modules that each command line must not load. The lines run in this order in one process."""


async def test_short_commands_load_only_what_they_use(tmp_path):
    (tmp_path / "note").write_text("hello\n")
    async with Home(tmp_path).node("attic") as node:
        environment = {"HOME": str(tmp_path), "RALNODE_SOCKET": str(node.socket_path)}
        process = await asyncio.create_subprocess_exec(
            sys.executable, "-c", SCRIPT, *UNWANTED, stdout=asyncio.subprocess.PIPE, env=environment, cwd=tmp_path
        )
        output = (await process.communicate())[0].decode()
    assert process.returncode == 0
    loaded = [line.split() for line in output.splitlines() if line.startswith("loaded:")]
    for (line, unwanted), modules in zip(UNWANTED.items(), loaded, strict=True):
        assert [name for name in modules if name.startswith(NEVER + unwanted)] == [], line
