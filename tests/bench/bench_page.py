"""The page with a folder of 100,000 files: sorting it in each kind of listing, Previous and Next, and archives.

The node runs in this process, beside a task that measures the longest pause of its event loop. Memory is the peak of
what Python allocates, traced in a separate request.
"""

from __future__ import annotations

import asyncio
import sys
import tempfile
import time
import tracemalloc
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[1] / "support"))

from page.client import Client
from page.nodes import page_of, put, running, share
from pairs import Figure, options, report, sized

from ralnode.api import Facts
from ralnode.core.process.memory import freeze_gc
from ralnode.namespace.model.rows import encode_facts
from ralnode.node.node import Node
from ralnode_ui_web.text_format import version

FILE_COUNT, ARCHIVED_COUNT = sized((100_000, 2000), (1000, 20))


async def fill(node: Node) -> None:
    """Make the folder `camera`, whose dates are in another order than its names. The latest file is IMG_0."""
    await put(node, "seed", b"x")
    content = (await node.namespace.stat("seed")).row.content
    await node.namespace.change(lambda batch: [batch.put(f"few/{each}", content) for each in range(ARCHIVED_COUNT)])
    for start in range(0, FILE_COUNT, 1000):
        rows = [
            (f"camera/IMG_{number}.jpg", content, encode_facts(Facts(1_700_000_000_000 - number * 7919 % FILE_COUNT)))
            for number in range(start, start + 1000)
        ]
        await node.namespace.change(lambda batch, rows=rows: [batch.put(*row) for row in rows])


async def timed(client: Client, what: str, url: str, expected: bytes, bar_seconds: float | None) -> Figure:
    began, cpu_began, pause_seconds = time.perf_counter(), time.process_time(), 0.0
    request = asyncio.create_task(client.get(url))
    while not request.done():
        before = time.perf_counter()
        await asyncio.sleep(0.005)
        pause_seconds = max(pause_seconds, time.perf_counter() - before - 0.005)
    assert expected in request.result().body, what
    detail = f"{time.process_time() - cpu_began:.2f} s of CPU; the loop paused {pause_seconds * 1000:.0f} ms at most"
    return Figure(what, time.perf_counter() - began, "s", bar_seconds, at_least=False, detail=detail)


async def measure(folder: Path) -> list[Figure]:
    async with running(folder, "attic") as node:
        freeze_gc()  # as a node in its own process does
        await fill(node)
        client, link = await page_of(node), await share(node, "camera")
        await client.get("/files")
        then = version("", int(time.time() * 1000) + 1000)[1:]
        cases = (
            (f"{FILE_COUNT:,} files, latest first", "/files/camera?order=new", b"IMG_0.", 5),
            ("its next page", "/files/camera?order=new&page=2", b"Previous", 0.3),
            ("a file with Previous and Next", "/files/camera/IMG_12.jpg?order=new", b"Previous", 0.5),
            ("by name", "/files/camera", b"IMG_199.", 5),
            ("a search that matches all", "/files/camera?order=new&q=img", b"IMG_0.", 10),
            ("the folder in the past", f"/files/camera?order=new&at={then}", b"IMG_0.", 10),
            ("the folder behind a link", f"{link}?order=new", b"IMG_0.", 5),
            (f"{ARCHIVED_COUNT:,} tiny files as a ZIP", "/content/few?zip", b"PK\5\6", None),
            ("the same as a tar", "/content/few", b"few/0", None),
        )
        figures = [await timed(client, *case) for case in cases]
        tracemalloc.start()
        await node.tree.sorted_listing("camera", "size")
        peak_bytes = tracemalloc.get_traced_memory()[1]
        tracemalloc.stop()
        return [*figures, Figure("memory for one sort", peak_bytes / 1e6, "MB", 20, at_least=False)]


def main() -> int:
    options(__doc__).parse_args()
    with tempfile.TemporaryDirectory() as folder:
        return report(asyncio.run(measure(Path(folder))))


if __name__ == "__main__":
    raise SystemExit(main())
