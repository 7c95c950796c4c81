"""Over libp2p, beside Kubo: a Kubo reads from us and from another Kubo, we and a Kubo read from a Kubo, always in turn in one call.

Kubo comes from `sh packaging/interop`; without it there are no figures. Each measurement reads a new file of 128 MiB.
"""

from __future__ import annotations

import asyncio
import json
import logging
import os
import re
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import AsyncExitStack, ExitStack
from dataclasses import dataclass
from pathlib import Path

import uvloop
from measured import cpu_seconds
from pairs import Figure, leave_out, options, report, seconds, sized

sys.path.insert(0, str(Path(__file__).parents[1] / "support"))

from interop.kubo import Kubo
from interop.pool import SingleNode
from interop.tools import TOOLS
from stand_ins.libp2p_lab import Lab, identity
from waits import free_port

from ralnode.dag.cid import to_text
from ralnode_gateway_libp2p import multiaddr
from ralnode_gateway_libp2p.host import Host

MIB = 1 << 20
SIZE_BYTES = sized(128, 2) * MIB
ROUNDS = sized(5, 1)
IDLE_COUNT = sized(60, 3)
PROFILE = "unixfs-v1-2025"


@dataclass
class Read:
    """One measurement."""

    seconds: float
    cpu_seconds: float
    """Of the side that serves."""


def memory_kib(pid: int) -> int:
    return int(re.search(r"VmRSS:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[1])  # type: ignore[index]


class Bench:
    def __init__(self, folder: Path, program: Path, stack: ExitStack) -> None:
        self._folder = folder
        self.ours = stack.enter_context(SingleNode(self._made("ours"), 60 * SIZE_BYTES))
        self.ours.run("share", "lan")
        self.giver, self.giver_at = self._kubo(program, "giver", stack)
        self.reader, _ = self._kubo(program, "reader", stack)

    def _made(self, name: str) -> Path:
        (self._folder / name).mkdir()
        return self._folder / name

    def _kubo(self, program: Path, name: str, stack: ExitStack) -> tuple[Kubo, str]:
        port = free_port()
        swarm = {"Addresses.Swarm": [f"/ip4/127.0.0.1/tcp/{port}"]}
        kubo = stack.enter_context(Kubo(program, self._made(name), [], PROFILE, more=swarm))
        return kubo, f"/ip4/127.0.0.1/tcp/{port}/p2p/{kubo('id', '-f', '<id>').strip()}"

    def new_file(self, size_bytes: int = SIZE_BYTES) -> Path:
        path = self._folder / "film"
        with path.open("wb") as file:
            for _ in range(size_bytes // MIB):
                file.write(os.urandom(MIB))
        return path

    def read_by_kubo(self, command: tuple[str, ...], chunk_kib: int, *, from_us: bool) -> Read:
        path = self.new_file()
        if from_us:
            added = self.ours.run("--json", "add", path, "--replace", "--chunk-size", f"{chunk_kib}KiB")
            root, address, pid = json.loads(added)["root"], self.ours.swarm, self.ours.pid
        else:
            root = self.giver("add", "--quieter", f"--chunker=size-{chunk_kib * 1024}", path).strip()
            address, pid = self.giver_at, self.giver.pid
        self.reader("swarm", "connect", address)
        before = cpu_seconds(pid)
        spent = seconds(lambda: self.reader.bytes(*command, root))
        read = Read(spent, cpu_seconds(pid) - before)
        self.reader("swarm", "disconnect", address)
        return read

    def read_from_kubo(self, *, by_us: bool) -> float:
        """Of four times the size: our command alone takes half a second to start."""
        root = self.giver("add", "--quieter", self.new_file(4 * SIZE_BYTES)).strip()
        if by_us:
            return seconds(lambda: self.ours.run("add", "--from", self.giver_at, root, "--name", "film", "--replace"))
        self.reader("swarm", "connect", self.giver_at)
        spent = seconds(lambda: self.reader("pin", "add", "--progress=false", root))
        self.reader("swarm", "disconnect", self.giver_at)
        return spent

    # --- figures

    def all(self) -> Iterator[Figure]:
        for command, bar in ((("cat",), 0.8), (("pin", "add", "--progress=false"), 0.75)):
            for chunk_kib in (1024, 256):
                yield from self._served(command, chunk_kib, bar)
        pairs = [(self.read_from_kubo(by_us=True), self.read_from_kubo(by_us=False)) for _ in range(ROUNDS)]
        yield _ratio("ralnode add from a Kubo ÷ ipfs pin add from it", pairs, 1.0)
        yield self._idle()
        yield self._held()

    def _served(self, command: tuple[str, ...], chunk_kib: int, bar: float) -> Iterator[Figure]:
        reads = [
            (
                self.read_by_kubo(command, chunk_kib, from_us=True),
                self.read_by_kubo(command, chunk_kib, from_us=False),
            )
            for _ in range(ROUNDS)
        ]
        what = f"ipfs {' '.join(command[:2]).removesuffix(' --progress=false')}, blocks of {chunk_kib} KiB: from us ÷ from a Kubo"
        yield _ratio(what, [(mine.seconds, theirs.seconds) for mine, theirs in reads], bar)
        mine, theirs = (
            statistics.median(read.cpu_seconds for read in column) * 1024 * MIB / SIZE_BYTES
            for column in zip(*reads, strict=True)
        )
        yield Figure(
            "… processor time of the server, us ÷ Kubo", mine / theirs, "×", 1.0, at_least=False,
            detail=f"{mine:.1f} s against {theirs:.1f} s a GiB",
        )  # fmt: skip

    def _idle(self) -> Figure:
        async def connect() -> float:
            hosts = [
                Host(identity(f"{n}"), {}, logging.getLogger("idle"), may_connect=lambda _: True)
                for n in range(IDLE_COUNT)
            ]
            before = memory_kib(self.ours.pid)
            for host in hosts:
                await host.dial(multiaddr.parse(self.ours.swarm))
            await asyncio.sleep(sized(2, 0))
            grown = memory_kib(self.ours.pid) - before
            for host in hosts:
                await host.close()
            return grown / 1000

        return Figure(f"memory for {IDLE_COUNT} idle connections", asyncio.run(connect()), "MB", 8.0, at_least=False)

    def _held(self) -> Figure:
        """Processor time of one turn of the event loop, with all its callbacks, while a Kubo takes blocks of 1 MiB from a gateway in
        this process."""

        async def serve() -> float:
            longest = 0.0
            async with AsyncExitStack() as stack:
                gateway = await Lab(self._folder, stack).start("here")
                keys = gateway.node.put(*(os.urandom(MIB) for _ in range(SIZE_BYTES // MIB)))
                await asyncio.to_thread(self.reader, "swarm", "connect", str(gateway.address))
                cids = [to_text(key) for key in keys]
                reading = asyncio.create_task(asyncio.to_thread(self.reader, "pin", "add", "--progress=false", *cids))
                while not reading.done():
                    before = time.thread_time()
                    await asyncio.sleep(0)
                    longest = max(longest, time.thread_time() - before)
            return 1000 * longest

        return Figure("longest turn of the event loop while serving", uvloop.run(serve()), "ms", 20.0, at_least=False)


def _ratio(what: str, pairs: list[tuple[float, float]], bar: float) -> Figure:
    ratios = sorted(theirs / mine for mine, theirs in pairs)
    mine, theirs = (statistics.median(column) for column in zip(*pairs, strict=True))
    detail = f"{mine:.2f} s against {theirs:.2f} s; ratios {ratios[0]:.2f} to {ratios[-1]:.2f}"
    return Figure(what, statistics.median(ratios), "×", bar, at_least=True, detail=detail)


def main() -> int:
    options(__doc__).parse_args()
    program = TOOLS / "bin" / "ipfs"
    if not program.exists():
        leave_out("the figures that need Kubo, which `sh packaging/interop` fetches")
        return report([])
    with tempfile.TemporaryDirectory(prefix="ral-") as folder, ExitStack() as stack:
        return report(list(Bench(Path(folder), program, stack).all()))


if __name__ == "__main__":
    raise SystemExit(main())
