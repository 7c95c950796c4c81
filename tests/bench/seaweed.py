"""One SeaweedFS server on loopback, with a master, a volume server and a filer, and its mounts.

Its telemetry is off, and all else is as installed. So it answers a `close` without syncing its disk, which we never do.
"""

from __future__ import annotations

import socket
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from measured import running
from mounted import Mounted, mounted
from pairs import sized
from waits import free_port, wait_for

_HOST = "127.0.0.1"
_FIRST_FILE_BYTES = sized(512, 8) << 20


@dataclass(frozen=True)
class Seaweed:
    program: str
    home: Path
    pid: int
    filer: str

    @contextmanager
    def mount(self) -> Iterator[Mounted]:
        """Mount with an empty cache, and yield once it stores files. A mount's first uploads can fail while it connects."""
        home = Path(tempfile.mkdtemp(dir=self.home))
        options = [f"-filer={self.filer}", f"-dir={home}/mnt", f"-cacheDir={home}", f"-localSocket={home}/s"]
        command = [self.program, "mount", *options, "-allowOthers=false"]
        with mounted(command, home / "mnt", self.pid, {"TMPDIR": str(home)}) as mount:
            wait_for(lambda: (mount.path / home.name).write_bytes(bytes(8 << 20)), 120, tolerated=(OSError,))
            yield mount


@contextmanager
def seaweed_server(program: str, home: Path) -> Iterator[Seaweed]:
    """Start the server, and yield once it has stored a large file. Early uploads can fail while it creates volumes."""
    home.mkdir()
    ports = {f"{part}.port{kind}": free_port() for part in ("master", "volume", "filer") for kind in ("", ".grpc")}
    command = [program, f"-logdir={home}", "server", f"-dir={home}", f"-ip={_HOST}", f"-ip.bind={_HOST}", "-filer"]
    command += ["-master.telemetry=false", "-master.peers=none", f"-filer.localSocket={home}/s"]
    command += [f"-{name}={port}" for name, port in ports.items()]
    with running(command, home, {"TMPDIR": str(home)}) as server:
        try:
            server.wait_until(lambda: _is_listening(ports["filer.port.grpc"]), 0.2)
            filer = f"{_HOST}:{ports['filer.port']}.{ports['filer.port.grpc']}"
            seaweed = Seaweed(program, home, server.process.pid, filer)
            with seaweed.mount() as mount:
                wait_for(
                    lambda: (mount.path / "first").write_bytes(bytes(_FIRST_FILE_BYTES)), 120, tolerated=(OSError,)
                )
            yield seaweed
        finally:
            server.process.kill()  # it takes seconds to stop by itself


def _is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((_HOST, port)) == 0
