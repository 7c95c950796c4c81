"""Measures the longest stall of other programs' reads while a folder of 50,000 files is renamed through a mount or SMB.

Each reader opens, reads, looks up and lists in another folder: through a mount, through Samba, and on a peer that merges
the rename. One more lists the renamed folder's parent, which the kernel locks. This needs root, fuse3 and Samba.
"""

from __future__ import annotations

import os
import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import count
from pathlib import Path

sys.path.append(str(Path(__file__).parents[1] / "support"))

from mounting.mounts import Mount
from pairs import Figure, collect, has_programs, leave_out, options, report, seconds, sized
from pools.spawned_pool import Machine
from smb.client import SmbClient
from smb.lab import Lab, smb_lab
from waits import wait_for

FILE_COUNT = sized(50_000, 20)
SONG_COUNT = 20
STALL_SECONDS_MAX = 1.0
PAUSE_SECONDS = 0.05
PARENT = "listing the parent in the mount"

type Reader = Callable[[str], list[Callable[[], object]]]
"""Returns the steps that read one song. Each step is timed on its own."""


def fill(lab: Lab) -> None:
    for number in range(FILE_COUNT):
        folder = lab.local / "family" / "name0" / str(number // 1000)
        folder.mkdir(parents=True, exist_ok=True)
        (folder / f"IMG_{number:05}.jpg").write_text(f"photo {number}".ljust(200))
    (lab.local / "music").mkdir()
    for number in range(SONG_COUNT):
        (lab.local / "music" / str(number)).write_bytes(os.urandom(100_000))
    lab.mount.node.run("add", "--copies=1", lab.local / "family", lab.local / "music")


def read_uncached(path: Path) -> None:
    with path.open("rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        file.read()


def mount_steps(mount: Mount, song: str) -> list[Callable[[], object]]:
    path = mount / "music" / song
    return [partial(read_uncached, path), path.stat, path.with_suffix(".txt").exists, partial(os.listdir, path.parent)]


def smb_steps(client: SmbClient, song: str) -> list[Callable[[], object]]:
    return [partial(client.get, f"music/{song}"), partial(client.names, "music")]


def longest_stall(reader: Reader, is_over: threading.Event) -> float:
    longest_seconds = 0.0
    for turn in count():
        longest_seconds = max(longest_seconds, *map(seconds, reader(str(turn % SONG_COUNT))))
        if is_over.wait(PAUSE_SECONDS):
            break
    return longest_seconds


def wait_until_merged(peer: Machine, node: Machine, folder: str) -> None:
    """Wait for a change that follows a folder's. A peer tells its engine of one change before it merges the next."""
    wait_for(lambda: peer.ask("cid", path=f"family/{folder}/0/IMG_00000.jpg"), pause_seconds=0.5)
    node.add(f"after-{folder}", b"text")
    wait_for(lambda: peer.ask("cid", path=f"after-{folder}"), pause_seconds=0.5)


def measure(
    entrance: str, rename: Callable[[], object], wait: Callable[[], None], readers: Mapping[str, Reader]
) -> Iterator[Figure]:
    is_over = threading.Event()
    with ThreadPoolExecutor(len(readers)) as threads:
        stalls = {name: threads.submit(longest_stall, reader, is_over) for name, reader in readers.items()}
        try:
            time.sleep(sized(1.0, 0.1))
            rename_seconds = seconds(rename)
            wait()
        finally:
            is_over.set()
    what = f"{FILE_COUNT:,} files renamed through {entrance}"
    yield Figure(f"{what}: the rename", rename_seconds, "s", None, at_least=False)
    for name, stall in stalls.items():
        bar = None if name == PARENT else STALL_SECONDS_MAX
        yield Figure(f"{what}: longest stall, {name}", stall.result(), "s", bar, at_least=False)


def measure_all(lab: Lab) -> Iterator[Figure]:
    node = lab.mount.node
    fill(lab)
    peer = lab.pool.machine("cellar").start()
    wait_until_merged(peer, node, "name0")
    with (
        Mount(node, name="ordinary") as mount,
        Mount(peer) as peer_mount,
        lab.connect() as renamer,
        lab.connect("released") as listener,
    ):
        readers: dict[str, Reader] = {
            "reading in the mount": partial(mount_steps, mount),
            "reading in another share": partial(smb_steps, listener),
            "reading on the peer": partial(mount_steps, peer_mount),
            PARENT: lambda _: [partial(os.listdir, mount / "family")],
        }
        for reader in readers.values():
            for step in reader("0"):
                step()
        through_mount = partial(os.rename, mount / "family/name0", mount / "family/name1")
        yield from measure("the mount", through_mount, partial(wait_until_merged, peer, node, "name1"), readers)
        through_smb = partial(renamer.rename, "family/name1", "family/name2")
        yield from measure("SMB", through_smb, partial(wait_until_merged, peer, node, "name2"), readers)


def main() -> int:
    options(__doc__).parse_args()
    figures = []
    if os.geteuid():
        leave_out("all figures, since Samba needs root")
    elif has_programs("smbd", "fusermount3"):
        with smb_lab() as lab:
            figures = collect(measure_all(lab))
    return report(figures)


if __name__ == "__main__":
    raise SystemExit(main())
