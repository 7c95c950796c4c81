"""S3 beside `rclone serve s3`, in turn in one call: large and small files, and how long a small one takes beside a large upload.

rclone never syncs; ours are on the disk when they are answered. It must be on the PATH, 1.65 or newer (or RCLONE=/path/to/it); without it there are no
ratios. The client is one of our own, since boto3 is slower than both."""

from __future__ import annotations

import contextlib
import http.client
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path

from pairs import Figure, report, speed_ratio

sys.path.insert(0, str(Path(__file__).parents[1] / "support"))

from interop_doors import Doors
from interop_pool import free_port
from interop_tools import until

from ralnode_gateway_s3.signature import UNSIGNED, Claim, Signed, Signer, canonical_request

MIB = 1 << 20
LARGE = bytearray(os.urandom(64 * MIB))
SMALL_BYTES = 4096
SMALL_COUNT = 1000
AT_ONCE = 4
RCLONE = os.environ.get("RCLONE", "rclone")


def large() -> bytearray:
    """New in every block: what a node has already it does not write again."""
    for at in range(0, len(LARGE), MIB):
        LARGE[at : at + 8] = os.urandom(8)
    return LARGE


class Client:
    """One connection for each thread."""

    def __init__(self, port: int, secret: str) -> None:
        self._port, self._secret, self._own = port, secret, threading.local()

    def ask(self, method: str, target: str, body: bytes | bytearray = b"") -> bytes:
        if not hasattr(self._own, "connection"):
            self._own.connection = http.client.HTTPConnection("127.0.0.1", self._port, timeout=60)
        date = datetime.now(UTC).strftime("%Y%m%dT%H%M%SZ")
        headers = {"host": f"127.0.0.1:{self._port}", "x-amz-content-sha256": UNSIGNED, "x-amz-date": date}
        claim = Claim("all", f"{date[:8]}/us-east-1/s3/aws4_request", tuple(headers), "", date, False)
        signature = Signer(self._secret, claim).sign(
            canonical_request(Signed(method, target.encode(), (), headers), claim)
        )
        names = ";".join(headers)
        headers["authorization"] = (
            f"AWS4-HMAC-SHA256 Credential=all/{claim.scope}, SignedHeaders={names}, Signature={signature}"
        )
        try:
            self._own.connection.request(method, target, body, headers)
            answer = self._own.connection.getresponse()
            found = bytes(answer.read())
        except OSError:
            del self._own.connection
            raise
        assert answer.status == 200, found
        return found

    def many(self, method: str, size_bytes: int = 0) -> None:
        with ThreadPoolExecutor(AT_ONCE) as pool:
            list(
                pool.map(
                    lambda number: self.ask(method, f"/b/{number % 10}/{number}", os.urandom(size_bytes)),
                    range(SMALL_COUNT),
                )
            )


@contextlib.contextmanager
def serving(folder: Path) -> Iterator[Client]:
    """`rclone serve s3`."""
    port = free_port()
    command = [RCLONE, "serve", "s3", "--auth-key", "all,secret", "--addr", f"127.0.0.1:{port}", str(folder)]
    (folder / "b").mkdir()
    process = subprocess.Popen(
        command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, env={**os.environ, "HOME": str(folder)}
    )
    try:
        client = Client(port, "secret")
        until(lambda: _answers(client), 20, "rclone serve s3")
        yield client
    finally:
        process.kill()
        process.wait()


def _answers(client: Client) -> bool:
    with contextlib.suppress(OSError):
        return bool(client.ask("GET", "/"))
    return False


def beside(client: Client) -> Figure:
    """150 bytes, such as restic's locks, while large files are uploaded."""
    uploads = threading.Thread(target=lambda: [client.ask("PUT", "/b/large", large()) for _ in range(8)])
    uploads.start()
    taken = []
    while uploads.is_alive():
        begun = time.perf_counter()
        client.ask("PUT", f"/b/lock{len(taken)}", os.urandom(150))
        taken.append((time.perf_counter() - begun) * 1000)
        time.sleep(0.01)
    most = statistics.quantiles(taken, n=20)[-1]
    return Figure(
        "150 bytes beside a large upload",
        statistics.median(taken),
        "ms",
        50,
        at_least=False,
        detail=f"95%: {most:.0f} ms",
    )


def memory_mib(pid: int, kind: str) -> float:
    line = next(line for line in Path(f"/proc/{pid}/status").read_text().splitlines() if line.startswith(kind))
    return int(line.split()[1]) / 1024


def main() -> int:
    figures: list[Figure] = []
    with tempfile.TemporaryDirectory(prefix="s3-") as name, Doors(Path(name) / "ours", 1, 4_000_000_000) as doors:
        (node,) = doors.nodes
        ours = Client(int(doors.urls[0].rpartition(":")[2]), doors.secret)
        idle = memory_mib(node.pid or 0, "VmRSS")
        ours.ask("PUT", "/b")
        figures.append(beside(ours))
        if shutil.which(RCLONE) and b"--auth-key" in subprocess.check_output([RCLONE, "serve", "s3", "--help"]):
            (Path(name) / "theirs").mkdir()
            with serving(Path(name) / "theirs") as theirs:

                def compare(
                    what: str,
                    action: Callable[[Client], object],
                    bar: float,
                    before: Callable[[], object] = lambda: None,
                ) -> None:
                    figures.append(speed_ratio(what, lambda: action(ours), lambda: action(theirs), bar, before=before))

                compare("PUT 64 MiB, as fast as rclone", lambda each: each.ask("PUT", "/b/large", large()), 0.9)
                # Above, our waits for the disk include what rclone has left unwritten.
                compare(
                    "PUT 64 MiB, the disk idle before", lambda each: each.ask("PUT", "/b/large", large()), 0.9, os.sync
                )
                compare("GET 64 MiB", lambda each: each.ask("GET", "/b/large"), 2)
                compare(f"PUT {SMALL_COUNT} × 4 KiB", lambda each: each.many("PUT", SMALL_BYTES), 0.5)
                compare(f"GET {SMALL_COUNT} × 4 KiB, read before", lambda each: each.many("GET"), 1)
                compare(
                    f"GET {SMALL_COUNT} × 4 KiB, for the first time",
                    lambda each: each.many("GET"),
                    1,
                    lambda: [each.many("PUT", SMALL_BYTES) for each in (ours, theirs)],
                )
        peak = memory_mib(node.pid or 0, "VmHWM") - idle
        figures.append(Figure("memory above idle, at peak", peak, "MiB", 90, at_least=False))
    return report(figures)


if __name__ == "__main__":
    raise SystemExit(main())
