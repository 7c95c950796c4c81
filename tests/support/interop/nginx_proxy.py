"""A real node behind a real nginx with TLS. Both are configured by the recipes of the manual's page on proxies."""

from __future__ import annotations

import http.client
import re
import ssl
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path

from harness.helper_processes import wait_while_running
from page.client import Answer
from pools.spawned_node import CURRENT, Ports, SpawnedNode
from samples.certificates import make_certificate
from waits import LIMIT_SECONDS, free_port

from interop.recipes import recipe
from interop.tools import tool

_NODE = """
[node]
capacity = "200 MB"
data_dir = "{folder}/data"
listen_host = "127.0.0.1"
[use]
discovery = ["static"]
gateway = ["s3", "webdav"]
[gateway.s3]
port = 9070
"""
_NGINX = """
user root;  # the default names a group that Debian lacks; nginx ignores this line unless root starts it
daemon off; master_process off; pid nginx.pid; events {{}}
http {{
access_log off; client_body_temp_path temp; proxy_temp_path temp; fastcgi_temp_path temp; uwsgi_temp_path temp;
scgi_temp_path temp;
{servers}
}}
"""


@contextmanager
def running_nginx(folder: Path, servers: str) -> Iterator[subprocess.Popen[bytes]]:
    """Run nginx with these `server` blocks. It may not listen yet when the context begins."""
    (folder / "nginx.conf").write_text(_NGINX.format(servers=servers))
    with subprocess.Popen([tool("nginx"), "-p", folder, "-c", folder / "nginx.conf", "-e", "stderr"]) as nginx:
        try:
            yield nginx
        finally:
            nginx.kill()


class ProxiedNode:
    """The node and its proxy. Only the recipes' host name, ports and certificate are replaced."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._port, s3_port, ports = free_port(), free_port(), Ports()
        self.origin, self.s3_url = f"https://127.0.0.1:{self._port}", f"https://127.0.0.1:{s3_port}"
        self.certificate, key = make_certificate(folder)
        self._tls = ssl.create_default_context(cafile=self.certificate)
        self._replacements = {
            "https://home.example": self.origin, "/etc/nginx/home.pem": self.certificate, "/etc/nginx/home.key": key,
            "443": f"127.0.0.1:{self._port}", "9000": f"127.0.0.1:{s3_port}",
            "9080": ports.page, "9070": free_port(), "9071": free_port(),
        }  # fmt: skip
        options = f"--port {ports.transport} --gossip-port {ports.gossip} --page-port {ports.page}"
        self.node = SpawnedNode(CURRENT, folder / "node", "run", *options.split())

    @contextmanager
    def running(self) -> Iterator[None]:
        folder = self._folder
        servers = self._localise(*recipe("nginx"), *recipe("nginx for S3"))
        self.node.configure(self._localise(_NODE, *recipe("settings for nginx"), "port = 9071").format(folder=folder))
        with running_nginx(folder, servers) as nginx:
            try:
                self.node.start()
                wait_while_running(
                    nginx, lambda: self.ask("GET", "/nas/readyz").status == 200, "nginx", tolerated=(OSError,)
                )
                yield
            finally:
                self.node.end()

    def _localise(self, *lines: str) -> str:
        pattern = "|".join(map(re.escape, self._replacements))
        return re.sub(pattern, lambda found: str(self._replacements[found[0]]), "\n".join(lines))

    def ask(
        self, method: str, path: str, body: bytes | None = None, headers: Mapping[str, str] | None = None,
        source: str = "127.0.0.2",
    ) -> Answer:  # fmt: skip
        """Send a request to nginx from the address `source`. A live stream is read up to its first heartbeat after data."""
        connection = http.client.HTTPSConnection(
            "127.0.0.1", self._port, timeout=LIMIT_SECONDS, source_address=(source, 0), context=self._tls
        )
        with closing(connection):
            connection.request(method, path, body, dict(headers or {}))
            answer = connection.getresponse()
            is_stream = answer.headers.get_content_type() == "text/event-stream"
            data = _first_fragments(answer) if is_stream else answer.read()
        cookies = tuple(answer.headers.get_all("set-cookie", []))
        return Answer(answer.status, {name.lower(): value for name, value in answer.getheaders()}, cookies, data)


def _first_fragments(stream: http.client.HTTPResponse) -> bytes:
    html = b""
    for line in stream:
        if line == b"data: beat\n" and b"<" in html:
            break
        html += line.removeprefix(b"data: ")
    return html
