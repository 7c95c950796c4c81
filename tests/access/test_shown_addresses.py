"""The addresses of a new link, reset link and key work for a visitor on the LAN, over HTTPS and behind a proxy.

curl plays the visitor's device, in the test's private network. The test's names and the pool's IP address lead
it to the machine without DNS or a lease. tests/net/test_address.py tests those.
"""

import asyncio
import html
import re
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from urllib.parse import urlsplit

import pytest
from harness import private_network
from interop.nginx_proxy import running_nginx
from interop.recipes import recipe
from interop.tools import tool
from pools.home_nodes import Home
from pools.household import PASSWORD, Household
from samples.certificates import make_certificate
from waits import free_port

pytestmark = pytest.mark.slow

LAN = "10.78.0.1"
POOL_IP = "10.78.0.250"
NAMES = ("nas.lan", "home.example", "pool.local")
PUBLIC_URL = 'public_url = "https://home.example:{proxy_port}/nas"'
LETTER = "Dear Ann"
NOT_PROXIED = "do not lead through the proxy"
ONLY_LOCAL = "only on the machine that serves this page"


class Device:
    """A device on the LAN, with a browser's cookies. It trusts the certificates in the file `trusted`."""

    def __init__(self, folder):
        self.trusted, self._cookies = folder / "trusted.pem", folder / "cookies"

    async def fetch(self, url, *options):
        """Return the body of a successful answer, after any redirects. It waits for a server that is starting."""
        parts = urlsplit(url)
        assert parts.hostname in (LAN, POOL_IP, *NAMES), f"another device cannot reach {url}"
        arguments = ["-sSL", "--fail-with-body", "--noproxy", "*", "--retry-connrefused", "--retry", "30"]
        arguments += ["--retry-delay", "1", "--connect-to", f"::{LAN}:", "-b", self._cookies, "-c", self._cookies]
        arguments += ["--cacert", self.trusted] * self.trusted.exists()
        pipe = asyncio.subprocess.PIPE
        curl = await asyncio.create_subprocess_exec(tool("curl"), *arguments, *options, url, stdout=pipe, stderr=pipe)
        body, errors = await curl.communicate()
        assert curl.returncode == 0, (url, errors, body)
        return body.decode()

    async def submit(self, url, **fields):
        parts = urlsplit(url)
        data = [f"{name}={value}" for name, value in fields.items()] or [""]
        options = [option for each in data for option in ("--data-urlencode", each)]
        return await self.fetch(
            url, "-H", f"Origin: {parts.scheme}://{parts.netloc}", "-H", "Accept: text/html", *options
        )


@dataclass
class Site:
    house: Household
    device: Device
    page_port: int
    proxy_port: int
    webdav_port: int
    webdav_tls_port: int
    s3_port: int
    s3_tls_port: int

    async def open_links(self, page):
        """Sign in at the address `page`, create and use both kinds of link, and return the address that both begin with."""
        await self.device.submit(f"{page}/sign-in", name="parent", password=PASSWORD)
        shared = secret_url(await self.device.submit(f"{page}/account/links", path="home/letter.txt"), "/s/")
        reset = secret_url(await self.device.submit(f"{page}/account/users/ann/reset"), "/sign-in/reset")
        assert "letter.txt" in await self.device.fetch(shared)
        assert 'name="again"' in await self.device.fetch(reset)
        assert shared.partition("/s/")[0] == reset.partition("/sign-in/")[0]
        return shared.partition("/s/")[0]

    async def create_key(self, page):
        """Return the page with the new key. The device must be signed in."""
        return await self.device.submit(f"{page}/account/keys", name="phone", scope="read", folder="home")

    async def use_key(self, shown):
        """Read a file through every address on a new key's page, and return the addresses by their labels, in order."""
        fields = fields_of(shown)
        addresses = {label: value for label, value in fields.items() if value.startswith("http")}
        for label, address in addresses.items():
            if label.startswith("Endpoint"):
                url, login = f"{address}/{fields['Bucket']}/", f"{fields['Access key']}:{fields['Secret key']}"
                options = ["--aws-sigv4", f"aws:amz:{fields['Region']}:s3", "-Hx-amz-content-sha256: UNSIGNED-PAYLOAD"]
            else:
                url, login, options = address, f"{fields['User name']}:{fields['Password']}", []
            assert await self.device.fetch(f"{url}letter.txt", "--user", login, *options) == LETTER
        return addresses


def secret_url(page, path):
    (url,) = set(re.findall(rf'https?://[^\s<"]*{path}[^\s<"]+', page))
    return html.unescape(url)


def fields_of(page):
    pairs = re.findall(r"<dt>([^<]+)</dt>\s*<dd>.*?<code[^>]*>([^<]+)</code>", page, re.S)
    return {label: html.unescape(value) for label, value in pairs}


@pytest.fixture
async def start(tmp_path):
    """Return a function that starts a node with two users and a file. `node` and `page` are lines of its settings."""
    if not private_network.has_entered():
        pytest.skip("a private LAN needs root and iproute2")
    async with AsyncExitStack() as stack:

        async def start_site(node="", page="", listen_host=None):
            ports = page_port, _proxy, webdav, webdav_tls, s3, s3_tls = [free_port() for _ in range(6)]
            config = tmp_path / "ralnode.toml"
            config.write_text(
                f"[node]\n{node}\n[ui.web]\n{page.format(proxy_port=ports[1])}\n"
                f"[gateway.webdav]\nport = {webdav}\ntls_port = {webdav_tls}\n"
                f"[gateway.s3]\nport = {s3}\ntls_port = {s3_tls}\n"
            )
            flags = {"use.gateway": "webdav,s3", "node.page_port": str(page_port), "node.listen_host": listen_host}
            house = Household(await stack.enter_async_context(Home(tmp_path, config=config).node("attic", **flags)))
            await house.put("home/letter.txt", LETTER.encode())
            await house.run("user_add", name="parent", password=PASSWORD, admin=True)
            await house.run("user_add", name="ann", password=PASSWORD, write=["home"])
            return Site(house, Device(tmp_path), *ports)

        yield start_site


@asynccontextmanager
async def proxy(site, folder):
    """Put the manual's nginx in front of a site, and yield the page's address there."""
    certificate, key = make_certificate(folder / "proxy", "home.example")
    site.device.trusted.write_bytes(certificate.read_bytes())
    servers = "\n".join(recipe("nginx"))
    ports = {"443": site.proxy_port, "9080": site.page_port, "9071": site.webdav_port}
    servers = re.sub("|".join(ports), lambda found: str(ports[found[0]]), servers)
    servers = servers.replace("/etc/nginx/home.pem", str(certificate)).replace("/etc/nginx/home.key", str(key))
    with running_nginx(folder / "proxy", servers):
        yield f"https://home.example:{site.proxy_port}/nas"


@pytest.mark.parametrize("host", [LAN, "nas.lan"])
async def test_a_visitor_on_the_lan_gets_the_address_that_they_use(start, host):
    site = await start(page='hosts = ["nas.lan"]')
    page = f"http://{host}:{site.page_port}"
    assert await site.open_links(page) == page
    shown = await site.create_key(page)
    assert await site.use_key(shown) == {
        "Address": f"http://{LAN}:{site.webdav_port}/home/",
        "Endpoint": f"http://{LAN}:{site.s3_port}",
    }
    assert NOT_PROXIED not in shown and ONLY_LOCAL not in shown


@pytest.mark.parametrize(("host", "scheme"), [(LAN, "http"), ("pool.local", "http"), ("pool.local", "https")])
async def test_a_pool_with_a_name_shows_that_name(start, host, scheme):
    site = await start()
    await site.house.run("address_change", action="set", name="pool.local")
    if scheme == "https":
        site.device.trusted.write_text((await site.house.run("address_change", action="enable_https"))["root_pem"])
    page = f"{scheme}://{host}:{site.page_port}"
    assert await site.open_links(page) == f"{scheme}://pool.local:{site.page_port}"
    addresses = await site.use_key(await site.create_key(page))
    assert addresses["This machine"] == f"http://{LAN}:{site.webdav_port}/home/"
    assert addresses["Endpoint of the whole pool"] == f"http://pool.local:{site.s3_port}"
    first_webdav = next(address for address in addresses.values() if address.endswith("/home/"))
    assert first_webdav.startswith(f"{scheme}://pool.local:")


async def test_a_visitor_of_the_pools_ip_address_gets_addresses_that_follow_a_takeover(start):
    site = await start()
    await site.house.run("address_change", action="set", name="pool.local", ip=POOL_IP)
    page = f"http://{POOL_IP}:{site.page_port}"
    assert await site.open_links(page) == f"http://pool.local:{site.page_port}"
    addresses = await site.use_key(await site.create_key(page))
    assert addresses["Address"] == f"http://pool.local:{site.webdav_port}/home/"
    assert addresses["Endpoint of the whole pool"] == f"http://{POOL_IP}:{site.s3_port}"


async def test_with_the_owners_certificate_the_addresses_have_a_name_that_it_covers(start, tmp_path):
    certificate, key = make_certificate(tmp_path / "own", "nas.lan")
    site = await start(node=f'tls_certificate = "{certificate}"\ntls_key = "{key}"')
    site.device.trusted.write_bytes(certificate.read_bytes())
    page = f"https://nas.lan:{site.page_port}"
    assert await site.open_links(page) == page
    addresses = await site.use_key(await site.create_key(page))
    assert addresses["Endpoint"] == f"https://nas.lan:{site.s3_tls_port}"
    first_webdav = next(address for address in addresses.values() if address.endswith("/home/"))
    assert first_webdav == f"https://nas.lan:{site.webdav_tls_port}/home/"


@pytest.mark.parametrize("setting", [PUBLIC_URL, 'hosts = ["home.example"]'], ids=["public_url", "hosts"])
@pytest.mark.parametrize("listen_host", [None, "127.0.0.1"])
async def test_behind_a_proxy_links_lead_through_it_and_a_key_says_where_it_works(
    start, tmp_path, setting, listen_host
):
    site = await start(page=setting, listen_host=listen_host)
    async with proxy(site, tmp_path) as page:
        assert await site.open_links(page) == page
        shown = await site.create_key(page)
    assert NOT_PROXIED in shown
    assert (ONLY_LOCAL in shown) == bool(listen_host)
    if not listen_host:
        assert set(await site.use_key(shown)) == {"Address", "Endpoint"}


async def test_a_visitor_on_the_lan_gets_the_public_url(start, tmp_path):
    site = await start(page=PUBLIC_URL)
    async with proxy(site, tmp_path) as public_url:
        assert await site.open_links(f"http://{LAN}:{site.page_port}") == public_url


async def test_a_page_that_is_more_open_than_its_node_shows_no_loopback_address_without_saying_so(start):
    site = await start(page='listen_host = "0.0.0.0"', listen_host="127.0.0.1")
    page = f"http://{LAN}:{site.page_port}"
    assert await site.open_links(page) == page
    assert ONLY_LOCAL in await site.create_key(page)
