"""`[node] tls_certificate`: one certificate for every listener of a real node."""

from __future__ import annotations

import asyncio
import shutil
import socket
import ssl
from contextlib import closing
from functools import partial
from http.client import HTTPSConnection
from urllib.parse import urlsplit

import pytest
from pools.home_nodes import Home
from samples.certificates import make_certificate
from waits import LIMIT_SECONDS, until

from ralnode.api import ConfigError
from ralnode.control.commands.registry import Origin, dispatch, run

TABLES = {"ipfs": "tls_port = 0", "s3": "tls_port = 0", "webdav": "tls_port = 0", "pinning": ""}


def start(folder, certificate, key, page="", node="", **more):
    tables = "".join(f"[gateway.{name}]\nport = 0\n{text}\n{more.get(name, '')}\n" for name, text in TABLES.items())
    (folder / "c.toml").write_text(
        f'[node]\ntls_certificate = "{certificate}"\ntls_key = "{key}"\n{node}\n{tables}[ui.web]\n{page}'
    )
    return Home(folder, config=folder / "c.toml").node("attic", **{"use.gateway": ",".join(TABLES)})


async def printed_urls(node):
    """Return where each listener says that it is, with TLS if it has that."""
    gateways = {each.name.split()[1]: each.service for each in node.gateways}
    await dispatch(node, "token", {"action": "add", "name": "laptop", "scopes": ["write"]}, None, Origin.SOCKET)
    await until(lambda: gateways["s3"].ports.port and gateways["webdav"].url)
    key, urls = (
        node.api.program_keys()["laptop"],
        {"page": node.pages[0].service.url, "pinning": gateways["pinning"].url},
    )

    def has_ports():
        webdav = gateways["webdav"].sign_in("127.0.0.1", key).fields
        urls["webdav"] = webdav.get("With TLS", webdav["Address"])
        urls["s3"] = gateways["s3"].sign_in("127.0.0.1", key).fields["Endpoint"]
        urls["ipfs"] = f"https://127.0.0.1:{gateways['ipfs'].listening().tls_port}"
        return all(urlsplit(url).port for url in urls.values())

    await until(has_ports)
    return urls


async def presented(url):
    assert url.startswith("https://")
    return await asyncio.to_thread(ssl.get_server_certificate, ("127.0.0.1", urlsplit(url).port))


@pytest.mark.slow
async def test_every_listener_presents_it_and_takes_its_renewal(tmp_path):
    files = make_certificate(tmp_path / "all")
    async with start(tmp_path, *files) as node:
        urls = await printed_urls(node)
        assert [await presented(url) for url in urls.values()] == [files[0].read_text()] * 5
        for new, old in zip(make_certificate(tmp_path / "new"), files, strict=True):
            shutil.copy(new, old)
        for url in urls.values():
            await until(partial(presented, url), equals=files[0].read_text())


@pytest.mark.slow
async def test_a_listeners_own_table_wins_and_can_opt_out(tmp_path):
    shared, own = make_certificate(tmp_path / "all"), make_certificate(tmp_path / "own")
    none, other = 'tls_certificate = ""', f'tls_certificate = "{own[0]}"\ntls_key = "{own[1]}"'
    async with start(tmp_path, *shared, page=none, pinning=none, webdav=none, s3=other) as node:
        urls = await printed_urls(node)
        assert [urlsplit(urls[name]).scheme for name in ("page", "pinning", "webdav")] == ["http"] * 3
        assert await presented(urls["s3"]) == own[0].read_text()
        assert await presented(urls["ipfs"]) == shared[0].read_text()


@pytest.mark.parametrize(
    ("certificate", "key", "says"),
    [
        ("a/certificate.pem", "gone.pem", "gone.pem cannot be read"),
        ("a/certificate.pem", "b/key.pem", "b/key.pem is that of another one"),
        ("a/key.pem", "a/key.pem", "must be a PEM file"),
        ("", "a/key.pem", "tls_key is set and tls_certificate is not"),
    ],
)
async def test_files_that_cannot_be_used_are_refused(tmp_path, certificate, key, says):
    make_certificate(tmp_path / "a"), make_certificate(tmp_path / "b")
    with pytest.raises(ConfigError, match=says):
        async with start(tmp_path, certificate and tmp_path / certificate, tmp_path / key):
            pass


@pytest.mark.slow
@pytest.mark.parametrize(
    ("names", "hosts", "listen_host", "shown"),
    [
        (["files.example"], [], "0.0.0.0", "files.example"),
        (["other.example", "nas.example"], [], "0.0.0.0", "nas.example"),
        (["*.example"], ["*.example", "a.b.example", "proxy.example:1", "files.example"], "0.0.0.0", "files.example"),
        (["*.example"], [], "0.0.0.0", "192.0.2.7"),
        (["one.example", "two.example"], [], "0.0.0.0", "192.0.2.7"),
        ([], ["files.example"], "0.0.0.0", "192.0.2.7"),
        (["files.example"], [], "127.0.0.1", "127.0.0.1"),
    ],
)
async def test_links_have_a_name_that_the_certificate_covers(tmp_path, monkeypatch, names, hosts, listen_host, shown):
    monkeypatch.setattr(socket, "gethostname", lambda: "nas")
    files = make_certificate(tmp_path / "all", *names)
    async with start(
        tmp_path, *files, page=f'listen_host = "{listen_host}"\nhosts = {hosts}', node='announce = ["192.0.2.7:1"]'
    ) as node:
        page = node.pages[0].service
        await node.api.tree.make_folder("trips")
        link = urlsplit((await run(node, "link_add", {"path": "trips"}))["url"])
        assert link.hostname == urlsplit((await page.administer("link", {}))["link"]).hostname == shown
        trusting = ssl.create_default_context(cafile=files[0])
        trusting.verify_flags &= ~ssl.VERIFY_X509_STRICT

        def status_for(host):
            with closing(
                HTTPSConnection("127.0.0.1", link.port, context=trusting, timeout=LIMIT_SECONDS)
            ) as connection:
                connection.request("GET", link.path, headers={"Host": host})
                return connection.getresponse().status

        assert [await asyncio.to_thread(status_for, host) for host in (link.netloc, "stranger.example")] == [200, 421]
