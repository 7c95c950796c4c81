"""The page's overview of a pool of two real nodes with many files: how soon it answers, and what it costs while open.

A stall is the longest wait for `/healthz` on a node. The peer of each figure is the same pool without a page.
"""

from __future__ import annotations

import asyncio
import http.client
import os
import re
import shutil
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from html import unescape
from pathlib import Path

from bench_scale import OWN_FILES, STALL_SECONDS_MAX, probe
from filling import fill
from many_files import Node, figure
from measured import Measured
from page.client import Client, signed_in
from pairs import Figure, options, positive, report, sized

from ralnode.api import Health
from ralnode.cliapi.process import new_join_code
from ralnode.identity.data_dir import DataDir, Standing

BLOCKS_PER_FILE = 10
WATCH_SECONDS = sized(60, 1)


def prepare(top: Path, file_count: int) -> list[Node]:
    """Return two stopped nodes that both have all files."""
    first = Node(top / "first", new_join_code(), "")
    second = Node(top / "second", first.code, f'known_peers = ["127.0.0.1:{first.ports.transport}"]')
    with DataDir(first.folder / "data") as data:
        data.declare_standing(Standing.FOUNDER)
    with first.run() as process:
        process.wait_until(lambda: first.status() is not None)
    fill(first.config, file_count, BLOCKS_PER_FILE)
    shutil.copytree(first.folder / "data", second.folder / "data", ignore=shutil.ignore_patterns(*OWN_FILES))
    return [first, second]


def is_healthy(node: Node) -> bool:
    status = node.status()
    return status is not None and status.health is Health.HEALTHY


@contextmanager
def probing(nodes: Sequence[Node]) -> Iterator[list[float]]:
    """Yield a list that collects how long each node takes to answer `/healthz`."""
    waits = [0.0]
    is_over = threading.Event()
    for node in nodes:
        threading.Thread(target=probe, args=(node.ports.page, waits, is_over), daemon=True).start()
    try:
        yield waits
    finally:
        is_over.set()


@contextmanager
def following(browser: Client, html: str) -> Iterator[None]:
    """Read a page's stream of changes, as a browser does while the page is open."""
    url = unescape(re.findall(r'data-live="([^"]+)"', html)[0])
    cookies = "; ".join(f"{name}={value}" for name, value in browser.cookies.items())
    is_over = threading.Event()

    def follow() -> None:
        with closing(http.client.HTTPConnection("127.0.0.1", browser.port)) as connection:
            connection.request("GET", url, headers={"Cookie": cookies})
            stream = connection.getresponse()
            while not is_over.is_set() and stream.readline():
                pass

    follower = threading.Thread(target=follow, daemon=True)
    follower.start()
    try:
        yield
        assert follower.is_alive(), "the stream has ended"
    finally:
        is_over.set()
        follower.join()


def open_overview(browser: Client) -> str:
    answer = asyncio.run(browser.get("/overview"))
    assert answer.status == 200, answer.text
    return answer.text


def has_whole_map(html: str) -> bool:
    rows = html.partition('<tbody class="held">')[2].partition("</tbody>")[0]
    return bool(rows) and "unknown" not in rows


def add_file(node: Node) -> None:
    file = node.folder / f"new-{time.monotonic_ns()}"
    file.write_bytes(os.urandom(64))
    subprocess.run(**node.invocation("add", file, "--to", "new/"), capture_output=True, check=True)


def cost_of_watching(what: str, nodes: Sequence[Node], processes: Sequence[Measured], *, writes: bool) -> list[Figure]:
    """Measure both nodes for `WATCH_SECONDS`. If it `writes`, the first node gets a new file each second."""
    before = [each.cpu_seconds() for each in processes]
    began = time.monotonic()
    with ExitStack() as stack:
        waits = stack.enter_context(probing(nodes)) if writes else []
        while time.monotonic() - began < WATCH_SECONDS:
            if writes:
                add_file(nodes[0])
            time.sleep(1)
    seconds = time.monotonic() - began
    figures = [
        figure(f"{what}: CPU of the {node.name} node", 100 * (process.cpu_seconds() - cpu) / seconds, "% of a core")
        for node, process, cpu in zip(nodes, processes, before, strict=True)
    ]
    if writes:
        figures.append(figure(f"{what}: longest stall", max(waits), "s"))
    return figures


def measure(top: Path, file_count: int) -> list[Figure]:
    nodes = prepare(top, file_count)
    with ExitStack() as stack:
        processes = [stack.enter_context(node.run()) for node in nodes]
        for node, process in zip(nodes, processes, strict=True):
            process.wait_until(lambda node=node: is_healthy(node))
        for process in processes:
            process.wait_until_quiet()
        link = nodes[0].client.command("page", {"action": "link"})["link"]
        browser = asyncio.run(signed_in(Client(nodes[0].ports.page), link))
        closed = cost_of_watching("quiet, no page", nodes, processes, writes=False)

        cpu_before = processes[1].cpu_seconds()
        with probing(nodes[:1]) as first_waits, probing(nodes[1:]) as second_waits:
            began = time.monotonic()
            open_overview(browser)
            answer_seconds = time.monotonic() - began
            processes[0].wait_until(lambda: has_whole_map(open_overview(browser)), 0.1)
            map_seconds = time.monotonic() - began
        figures = [
            figure("the first overview answers", answer_seconds, "s", 1),
            figure("its map is complete", map_seconds, "s"),
            figure("meanwhile: CPU of the second node", processes[1].cpu_seconds() - cpu_before, "s"),
            figure("meanwhile: longest stall of the second node", max(second_waits), "s", STALL_SECONDS_MAX),
            figure("meanwhile: that of the first, which compiles the templates", max(first_waits), "s"),
            *closed,
        ]
        with following(browser, open_overview(browser)):
            opened = cost_of_watching("quiet, overview open", nodes, processes, writes=False)
            added_percent = sum(each.value for each in opened) - sum(each.value for each in closed)
            figures += [*opened, figure("an open overview adds, on both nodes", added_percent, "% of a core", 1)]
            figures += cost_of_watching("a write each second, overview open", nodes, processes, writes=True)
        return figures + cost_of_watching("a write each second, no page", nodes, processes, writes=True)


def main() -> int:
    parser = options(__doc__)
    parser.add_argument("--files", type=positive, default=sized(100_000, 20), help="default: %(default)s")
    file_count = parser.parse_args().files
    with tempfile.TemporaryDirectory() as top:
        return report(measure(Path(top), file_count))


if __name__ == "__main__":
    raise SystemExit(main())
