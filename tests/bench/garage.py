"""A cluster of Garage on loopback that does our job: two copies, each on the disk when a write is answered."""

from __future__ import annotations

import secrets
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from interop.tools import run
from measured import running
from s3_load import REGION, Endpoint
from waits import free_port, wait_for

_MEETING_SECONDS = 1.5
"""A node that does not count as connected yet hears of the layout only ten seconds later."""
CONFIG = """\
metadata_dir = "{home}/meta"
data_dir = "{home}/data"
replication_factor = 2
metadata_fsync = true
data_fsync = true
rpc_bind_addr = "127.0.0.1:{rpc_port}"
rpc_public_addr = "127.0.0.1:{rpc_port}"
rpc_secret = "{secret}"
[s3_api]
s3_region = "{region}"
api_bind_addr = "127.0.0.1:{port}"
"""


@contextmanager
def garage_cluster(program: Path, folder: Path, count: int, bucket: str) -> Iterator[tuple[list[Endpoint], list[int]]]:
    """Yield the endpoint and the process id of each node."""
    rpc_secret, access_key, secret = secrets.token_hex(32), f"GK{secrets.token_hex(12)}", secrets.token_hex(32)
    endpoints = [Endpoint(free_port(), access_key, secret) for _ in range(count)]
    configs = [folder / f"g{at}" / "garage.toml" for at in range(count)]

    def command(*arguments: str, at: int = 0) -> str:
        return str(run([program, "-c", configs[at], *arguments], text=True).stdout).strip()

    def is_up(config: Path) -> bool:
        return not subprocess.run([program, "-c", config, "status"], capture_output=True, check=False).returncode

    with ExitStack() as stack:
        pids = []
        for config, endpoint in zip(configs, endpoints, strict=True):
            home = config.parent
            home.mkdir(parents=True)
            config.write_text(
                CONFIG.format(home=home, rpc_port=free_port(), secret=rpc_secret, region=REGION, port=endpoint.port)
            )
            server = running([str(program), "-c", str(config), "server"], home, {"RUST_LOG": "warn"})
            pids.append((process := stack.enter_context(server).process).pid)
            stack.callback(process.kill)  # it takes seconds to stop by itself
        wait_for(lambda: all(map(is_up, configs)), 30, "Garage to start", tolerated=())
        nodes = [command("node", "id", "--quiet", at=at) for at in range(count)]
        for at, node in enumerate(nodes):
            for other in nodes[:at]:
                command("node", "connect", other, at=at)
            command("layout", "assign", "--zone", f"z{at}", "--capacity", "4G", node.partition("@")[0])
        time.sleep(_MEETING_SECONDS)
        command("layout", "apply", "--version", "1")
        wait_for(
            lambda: all("layout version: 1" in command("layout", "show", at=at) for at in range(count)),
            30,
            "a layout",
            tolerated=(),
        )
        command("bucket", "create", bucket)
        command("key", "import", "--yes", access_key, secret)
        command("bucket", "allow", "--read", "--write", bucket, "--key", access_key)
        yield endpoints, pids
