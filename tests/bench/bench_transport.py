"""Node to node over mutual TLS, verified and stored durably, against `curl` over TLS from nginx piped to `sha256sum`.

    python tests/bench/bench_transport.py [--mib 1024] [--pairs 5] [--json]

Two real halves of nodes, the sending one a process of its own: block store, DAG index, transport. Debian: nginx-light curl.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
import os
import random
import resource
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import aclosing
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final

import uvloop
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from pairs import Figure, has_programs, options, report, seconds, sized, speed_ratio

from ralnode.api import Address, Block, Context, Peer, Settings, Source, limits
from ralnode.blocks.dag_index import DagIndex
from ralnode.blocks.peer_streams import store_stream, with_limits
from ralnode.blocks.writer import GroupWriter
from ralnode.dag.build import FileBuilder, make_leaf
from ralnode.dag.profile import V1_2025
from ralnode.identity import certificate
from ralnode.identity.identity import open_identity
from ralnode.node.api import Peers
from ralnode.node.metrics.meters import Meters
from ralnode.testing.content import key_stream
from ralnode_storage_sqlite.options import SqliteOptions
from ralnode_storage_sqlite.store import SqliteStorage
from ralnode_transport_http import HttpOptions, HttpTransport

sys.path.append(str(Path(__file__).parents[1] / "support"))
from names.described import describe
from waits import free_port

SECRET: Final = bytes(range(32))
NOBODY: Any = None
"""Parts of a node that are not measured."""


class Half:
    """Store and transport of a node."""

    def __init__(self, folder: Path) -> None:
        settings = Settings("bench", "", "", folder, "127.0.0.1", 0, 0, 0, 1 << 40, 0, ())
        context = Context(
            settings, open_identity(folder, SECRET), NOBODY, logging.getLogger("bench"), random.Random(1), 1
        )
        self.storage = SqliteStorage(context, SqliteOptions())
        self.transport = HttpTransport(context, HttpOptions())
        self.dag = DagIndex(self.storage)
        self._files: dict[bytes, Source] = {}

    async def __aenter__(self) -> Half:
        await self.storage.open(lambda keys: None)
        node: Any = SimpleNamespace(storage=self.storage, dag=self.dag, meters=Meters(self.storage), is_open=False)
        node.engine, node.bandwidth = SimpleNamespace(content_set=self._files), None
        await self.transport.start(Peers(node))
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.transport.stop()
        await self.storage.close()

    async def add(self, path: Path) -> bytes:
        """The root of the file, all blocks of which are stored."""
        builder = FileBuilder(V1_2025)
        with path.open("rb") as file:
            while chunk := file.read(limits.MIB):
                leaf, block = make_leaf(V1_2025, chunk)
                await self.storage.put([block, *builder.add(leaf)])
        built, last = builder.finish()
        await self.storage.put(last)
        self._files[built.cid] = await describe(self.storage, built.cid)
        return built.cid

    async def fetch(self, peer: Peer, root: bytes) -> None:
        """As a node does that has got to know a source: interior nodes first, then leaves, 64 MiB in each request."""
        await self._store(self.transport.fetch_interior(peer, root))
        keys = (await self.dag.leaf_keys(await describe(self.storage, root))).keys.short_keys()
        count = limits.FETCH_BYTES_PER_TASK // limits.MIB
        for start in range(0, len(keys), count):
            await self._store(self.transport.fetch_blocks(peer, keys[start : start + count]))

    async def _store(self, stream: AsyncIterator[Sequence[Block]]) -> None:
        async with GroupWriter(self.storage) as writer, aclosing(with_limits(stream)) as batches:
            await store_stream(batches, writer)


async def serve(folder: Path) -> None:
    async with Half(folder / "server") as half:
        root = await half.add(folder / "content")
        print(half.transport.port, root.hex(), flush=True)
        await half.transport.wait()


async def watch_loop(longest: list[float]) -> None:
    """The longest time that the event loop did not come round."""
    while True:
        before = time.perf_counter()
        await asyncio.sleep(0.005)
        longest[0] = max(longest[0], time.perf_counter() - before - 0.005)


def start_nginx(folder: Path) -> int:
    ca, key = Ed25519PrivateKey.generate(), Ed25519PrivateKey.generate()
    (folder / "nginx.pem").write_bytes(
        certificate.to_pem(certificate.make_leaf(ca, key.public_key())) + certificate.key_to_pem(key)
    )
    port = free_port()
    (folder / "nginx.conf").write_text(
        f"user root; worker_processes 1; pid {folder}/nginx.pid; error_log {folder}/nginx.log error;"
        "events {} http { access_log off; sendfile on;"
        + "".join(f"{kind}_temp_path {folder}/temp;" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        + "server {"
        f"listen 127.0.0.1:{port} ssl; ssl_certificate {folder}/nginx.pem; ssl_certificate_key {folder}/nginx.pem;"
        f"ssl_protocols TLSv1.3; root {folder}; }} }}"
    )
    subprocess.run(["nginx", "-c", f"{folder}/nginx.conf", "-e", f"{folder}/nginx.log"], check=True)
    return port


def curl(port: int, digest: Sequence[str]) -> str:
    source = ["curl", "-sk", "--fail", f"https://127.0.0.1:{port}/content"]
    with subprocess.Popen(source, stdout=subprocess.PIPE) as running:
        return subprocess.run(digest, stdin=running.stdout, capture_output=True, check=True, text=True).stdout


def make_content(path: Path, mib: int) -> str:
    whole = hashlib.sha256()
    with path.open("wb") as file:
        for chunk in key_stream("bench", mib * limits.MIB):
            file.write(chunk)
            whole.update(chunk)
    return whole.hexdigest()


def measure(folder: Path, mib: int, pairs: int, server: subprocess.Popen[str], digest: str) -> list[Figure]:
    assert server.stdout is not None
    port, root = server.stdout.readline().split()
    peer = Peer(open_identity(folder / "server", SECRET).id, (Address("127.0.0.1", int(port)),))
    longest, runs = [0.0], iter(range(1000))

    def ours() -> None:
        """Removes what it has received, or the page cache would grow by a file each time, which costs more each time."""
        place = folder / f"client{next(runs)}"
        receiver = Half(place)

        async def run() -> None:
            async with receiver:
                watching = asyncio.create_task(watch_loop(longest))
                await receiver.fetch(peer, bytes.fromhex(root))
                watching.cancel()
                assert receiver.storage.usage().block_count >= mib

        uvloop.run(run())
        shutil.rmtree(place)

    peak_before = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    what = f"node to node, mTLS, verified, stored durably, {mib} MiB"
    figures = [Figure(what, seconds(ours), "s", None, at_least=False)]
    if has_programs("nginx", "curl", "openssl", "sha256sum"):
        figures += beside_nginx(folder, f"{what} ÷ curl over TLS from nginx", ours, pairs, digest)
    grown = (resource.getrusage(resource.RUSAGE_SELF).ru_maxrss - peak_before) / 1024
    figures.append(Figure("peak memory of the receiver above its start", grown, "MiB", 64, at_least=False))
    figures.append(Figure("longest block of the receiver's event loop", longest[0] * 1000, "ms", None, at_least=False))
    return figures


def beside_nginx(folder: Path, what: str, ours: Callable[[], None], pairs: int, digest: str) -> list[Figure]:
    port = start_nginx(folder)

    def curl_to(*tool: str) -> None:
        assert digest in curl(port, tool)

    try:
        return [
            speed_ratio(f"{what} | sha256sum", ours, lambda: curl_to("sha256sum"), 0.5, pairs=pairs),
            _told(
                speed_ratio(f"{what} | openssl", ours, lambda: curl_to("openssl", "dgst", "-sha256"), 0, pairs=pairs)
            ),
        ]
    finally:
        os.kill(int((folder / "nginx.pid").read_text()), signal.SIGTERM)


def _told(figure: Figure) -> Figure:
    """Shown without a bar: openssl hashes with the processor's SHA instructions, Debian 12's sha256sum does not."""
    return replace(figure, bar=None)


def main() -> int:
    parser = options(__doc__)
    parser.add_argument("--serve", type=Path)
    parser.add_argument("--mib", type=int, default=sized(1024, 4))
    parser.add_argument("--pairs", type=int, default=sized(5, 1))
    arguments = parser.parse_args()
    if arguments.serve:
        uvloop.run(serve(arguments.serve))
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        digest = make_content(folder / "content", arguments.mib)
        server = subprocess.Popen([sys.executable, __file__, "--serve", name], stdout=subprocess.PIPE, text=True)
        try:
            return report(measure(folder, arguments.mib, arguments.pairs, server, digest))
        finally:
            server.kill()
            server.wait()


if __name__ == "__main__":
    raise SystemExit(main())
