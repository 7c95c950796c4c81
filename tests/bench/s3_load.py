"""An S3 client that costs far less than any server: requests are signed before the clock starts, and checked after it stops."""

from __future__ import annotations

import re
import socket
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import NamedTuple

from ralnode_gateway_s3.signature import UNSIGNED, Claim, Signed, Signer, canonical_request

REGION = "us-east-1"
_LENGTH = re.compile(rb"\r\ncontent-length: *(\d+)", re.IGNORECASE)
_JOINED_BYTES_MAX = 65_536


class Taken(NamedTuple):
    seconds: float
    client_cpu_seconds: float


@dataclass(frozen=True)
class Endpoint:
    port: int
    access_key: str
    secret: str

    def put(self, files: Sequence[tuple[str, bytes]], clients: int) -> Taken:
        """Upload (path, content) pairs, and return what it took."""
        requests = []
        for path, content in files:
            head = self._head("PUT", path, len(content))
            requests.append(([head + content] if len(content) < _JOINED_BYTES_MAX else [head, content], bytearray()))
        return self._run(requests, clients)

    def get(self, files: Sequence[tuple[str, bytes]], clients: int) -> Taken:
        """Download the paths, check that they have these contents, and return what it took."""
        requests = [([self._head("GET", path, 0)], bytearray(b"-") * len(content)) for path, content in files]
        taken = self._run(requests, clients)
        for (path, content), (_, received) in zip(files, requests, strict=True):
            assert received == content, f"{path} came back with other bytes"
        return taken

    def _head(self, method: str, path: str, size_bytes: int) -> bytes:
        date = datetime.now(UTC).strftime("%Y%m%dT%H%M%SZ")
        headers = {"host": f"127.0.0.1:{self.port}", "x-amz-content-sha256": UNSIGNED, "x-amz-date": date}
        claim = Claim(self.access_key, f"{date[:8]}/{REGION}/s3/aws4_request", tuple(headers), "", date)
        signed = Signed(method, f"/{path}".encode(), (), headers)
        signature = Signer(self.secret, claim).sign(canonical_request(signed, claim))
        headers["authorization"] = (
            f"AWS4-HMAC-SHA256 Credential={self.access_key}/{claim.scope}, SignedHeaders={';'.join(headers)}, Signature={signature}"
        )
        if method == "PUT":
            headers["content-length"] = str(size_bytes)
        lines = [f"{method} /{path} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items()), "", ""]
        return "\r\n".join(lines).encode()

    def _run(self, requests: Sequence[tuple[list[bytes], bytearray]], clients: int) -> Taken:
        left = iter(requests)

        def client(_number: int) -> None:
            with socket.create_connection(("127.0.0.1", self.port), timeout=120) as connection:
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                for pieces, answer in left:
                    for piece in pieces:
                        connection.sendall(piece)
                    _receive(connection, answer)

        with ThreadPoolExecutor(clients) as pool:
            begun, cpu = time.perf_counter(), time.process_time()
            list(pool.map(client, range(clients)))
            return Taken(time.perf_counter() - begun, time.process_time() - cpu)


def _receive(connection: socket.socket, body: bytearray) -> None:
    """Read an answer with status 200 and a body of exactly this size."""
    data = b""
    while b"\r\n\r\n" not in data:
        data += (piece := connection.recv(65_536))
        assert piece, "the server has closed the connection"
    head, _, first = data.partition(b"\r\n\r\n")
    length = _LENGTH.search(head)
    assert head.startswith(b"HTTP/1.1 200") and length and int(length[1]) == len(body), data[:2000]
    body[: len(first)] = first
    rest = memoryview(body)[len(first) :]
    while rest:
        count = connection.recv_into(rest)
        assert count, "the answer was cut off"
        rest = rest[count:]
