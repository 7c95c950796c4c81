"""The page, WebDAV and S3 of one node behind the manual's nginx, used by a crawler, Chromium, rclone and boto3."""

from __future__ import annotations

import random
import re
import tempfile
from collections import Counter, deque
from collections.abc import Iterator
from contextlib import closing
from html.parser import HTMLParser
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, quote, urlencode, urljoin, urlsplit

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError
from interop.nginx_proxy import ProxiedNode
from interop.tools import run, tool
from page.client import Answer
from stand_ins.webdav_drive import sign_in
from waits import wait_for

from ralnode_ui_web.bounds import LINK_MISSES_PER_MINUTE

PASSWORD = "behind the proxy"
ODD = '100% #1? "a&b"+c grüße.txt'
MARKUP = b'<a href="/files">a file of the user</a>'
LARGE = random.Random(1).randbytes(2_500_000)
"""A content above nginx's default limit for uploads."""


@pytest.fixture(scope="module")
def proxy() -> Iterator[ProxiedNode]:
    with tempfile.TemporaryDirectory(prefix="ral-") as folder:  # a short path, for the control socket
        made = ProxiedNode(Path(folder))
        with made.running():
            made.node.ask("page", action="password", role="admin", password=PASSWORD)
            yield made


@pytest.fixture(scope="module", autouse=True)
def secret(proxy: ProxiedNode) -> str:
    """The secret of the key `laptop`, which has filled a folder that is named like the page's prefix."""
    secret = proxy.node.ask("token", action="add", name="laptop", scopes=["write"])["secret"]
    wait_for(lambda: proxy.ask("OPTIONS", "/dav/").status == 200, what="the drive")
    key = sign_in("laptop", secret)
    assert proxy.ask("MKCOL", "/dav/nas", None, key).status == 201
    for name in (ODD, "page.html", "drawing.svg", "film.mp4", "deleted.txt"):
        assert proxy.ask("PUT", f"/dav/nas/{quote(name)}", MARKUP, key).status == 201
    assert proxy.ask("DELETE", "/dav/nas/deleted.txt", None, key).status == 204
    return secret


@pytest.fixture(scope="module")
def admin(proxy: ProxiedNode) -> dict[str, str]:
    """The headers of a browser that is signed in."""
    return {"Cookie": try_password(proxy, PASSWORD, "127.0.0.2").cookies[0].partition(";")[0]}


def try_password(proxy: ProxiedNode, password: str, source: str, forged: str = "192.0.2.1") -> Answer:
    headers = {"Origin": proxy.origin, "Content-Type": "application/x-www-form-urlencoded", "X-Forwarded-For": forged}
    return proxy.ask("POST", "/nas/sign-in", urlencode({"password": password}).encode(), headers, source)


class UrlFinder(HTMLParser):
    """The URLs of an answer, including those in attributes that the page does not know how to prefix."""

    def __init__(self, answer: Answer) -> None:
        super().__init__()
        self.urls = [answer.headers["location"]] if "location" in answer.headers else []
        kind = answer.headers.get("content-type", "")
        if kind.startswith(("text/html", "text/event-stream")) and answer.body != MARKUP:
            self.feed(answer.text)
        elif kind.startswith("text/css"):
            self.urls += re.findall(r"""url\(["']?([^"')]+)""", answer.text)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            # A form's values go back to the page, which works with paths that have no prefix.
            if value and (name in ("href", "src", "action") or (value.startswith("/") and name != "value")):
                self.urls.append(value)


def crawl(proxy: ProxiedNode, start: str, headers: dict[str, str]) -> set[str]:
    """Check that every URL stays under /nas/, follow two for each path and set of parameters, and return their paths."""
    queue, seen, followed = deque([start]), {start}, Counter[tuple[str, ...]]()
    while queue:
        url = queue.popleft()
        answer = proxy.ask("GET", url.removeprefix(proxy.origin), None, headers)
        assert answer.status < 500, url
        assert answer.status == 200 or "/static/" not in url, url
        for found in UrlFinder(answer).urls:
            is_cited_site = url.startswith(f"{proxy.origin}/nas/manual/") and found.startswith("https://")
            if found.startswith("data:") or is_cited_site:
                continue
            # Without its ticket, a live stream sends every fragment.
            target = re.sub(r"since=[^&]*&?|#.*", "", urljoin(url, found))
            assert target.startswith(f"{proxy.origin}/nas/"), f"{url} leads to {found}"
            assert not target.startswith(f"{proxy.origin}/nas/nas/"), f"{url} leads to {found}"
            path, query = urlsplit(target).path, parse_qs(urlsplit(target).query)
            shape = (path, *sorted(query), *query.get("tab", ()))
            if target not in seen and followed[shape] < 2:
                followed[shape] += 1
                seen.add(target)
                queue.append(target)
    return {shape[0] for shape in followed}


def test_no_url_of_the_page_leaves_the_prefix(proxy, admin) -> None:
    paths = crawl(proxy, f"{proxy.origin}/nas/", admin)
    sections = {path.split("/")[2] for path in paths}
    assert sections >= {"files", "content", "trash", "machines", "overview", "account", "actions", "live", "static"}
    assert "/nas/manual/pictures/light.png" in paths


def test_a_stranger_is_led_to_the_sign_in_and_is_not_local(proxy) -> None:
    assert "/nas/sign-in" in crawl(proxy, f"{proxy.origin}/nas/", {})
    assert proxy.ask("GET", "/nas/metrics", source="127.0.0.1").status == 401


def test_a_link_from_the_command_line_opens_through_the_proxy_until_it_is_removed(proxy) -> None:
    invocation = proxy.node.invocation("link", "add", "nas")
    printed = run(invocation.pop("args"), text=True, **invocation)
    (url,) = re.findall(r"https?://\S+", printed.stdout)
    assert url.startswith(f"{proxy.origin}/nas/s/")
    assert f"{urlsplit(url).path}/page.html" in crawl(proxy, url, {})
    proxy.node.ask("link_remove", link=url)
    assert proxy.ask("GET", urlsplit(url).path).status == 404


def test_a_file_keeps_its_content_and_cannot_run_scripts_at_the_shared_host(proxy, admin, secret) -> None:
    for base, headers in (("/nas/content", admin), ("/dav", sign_in("laptop", secret))):
        for name in ("page.html", ODD):
            answer = proxy.ask("GET", f"{base}/nas/{quote(name)}", None, headers)
            assert answer.body == MARKUP and "sandbox" in answer.headers["content-security-policy"]


def test_wrong_passwords_shut_out_only_their_sender_whatever_address_it_claims(proxy) -> None:
    tries = range(3 * LINK_MISSES_PER_MINUTE)
    assert any(try_password(proxy, "wrong", "127.0.0.3", f"192.0.2.{each}").status == 429 for each in tries)
    assert try_password(proxy, PASSWORD, "127.0.0.4").status == 303
    events = wait_for(lambda: "127.0.0.4" in (text := str(proxy.node.ask("status")["events"])) and text, what="events")
    assert "from 127.0.0.3" in events and "192.0.2." not in events


def test_a_browser_signs_in_uploads_sees_changes_and_shares(proxy, secret, chromium: Any, watch, tmp_path) -> None:
    base, requested = f"{proxy.origin}/nas", []
    with watch.follow(chromium.new_context(ignore_https_errors=True)) as context:
        context.on("request", lambda request: requested.append(request.url))
        page = context.new_page()
        page.goto(f"{base}/files/nas")
        page.fill("#password", PASSWORD)
        page.press("#password", "Enter")
        page.wait_for_url(f"{base}/files/nas")
        assert [(cookie["secure"], cookie["path"]) for cookie in context.cookies() if cookie["httpOnly"]] == [
            (True, "/nas")
        ]

        assert proxy.ask("PUT", "/dav/nas/live.txt", b"new", sign_in("laptop", secret)).status == 201
        page.locator('a[href="/nas/files/nas/live.txt"]').first.wait_for()

        (tmp_path / "large.bin").write_bytes(LARGE)
        page.set_input_files("#add-files", tmp_path / "large.bin")
        page.locator(".uploads .done").wait_for()

        page.goto(f"{base}/account/links?path=nas")
        page.get_by_role("button", name="Create link").click()
        link = page.locator(".secret").inner_text()
        page.get_by_role("button", name="Sign out").click()
        page.wait_for_url(f"{base}/sign-in")
        assert [cookie["name"] for cookie in context.cookies()] == ["ralnode-zone"]

        page.goto(link)
        page.get_by_role("link", name="large.bin").first.wait_for()
    assert proxy.ask("GET", f"{urlsplit(link).path}/large.bin?download").body == LARGE
    assert [url for url in requested if not url.startswith(f"{base}/")] == []


def test_rclone_copies_moves_and_checks_files_at_a_sub_path(proxy, secret, tmp_path) -> None:
    rclone = [tool("rclone"), "--config", tmp_path / "rclone.conf", "--ca-cert", proxy.certificate, "--retries", "1"]
    remote = [f"url={proxy.origin}/dav/", "vendor=owncloud", "user=laptop", f"pass={secret}"]
    run([*rclone, "config", "create", "--obscure", "pool", "webdav", *remote])
    local = tmp_path / "local"
    (local / "inner").mkdir(parents=True)
    (local / "inner" / ODD).write_bytes(LARGE)
    run([*rclone, "copy", local, "pool:first"])
    assert b"server-side copy" in run([*rclone, "-v", "copy", "pool:first", "pool:second"]).stderr
    assert b"directory move succeeded" in run([*rclone, "-v", "move", "pool:second", "pool:dav"]).stderr
    run([*rclone, "check", "--download", local, "pool:dav"])


def test_s3_signatures_hold_at_a_port_of_its_own(proxy, secret) -> None:
    s3 = boto3.client(
        "s3", endpoint_url=proxy.s3_url, aws_access_key_id="laptop", aws_secret_access_key=secret, region_name="us-east-1",
        verify=str(proxy.certificate), config=Config(retries={"max_attempts": 0}, proxies={}),
    )  # fmt: skip
    with closing(s3):
        wait_for(s3.list_buckets, what="S3", tolerated=(ClientError,))
        s3.create_bucket(Bucket="backup")
        s3.put_object(Bucket="backup", Key=ODD, Body=LARGE, Metadata={"made_by.tool": "test"})
        found = s3.get_object(Bucket="backup", Key=ODD)
        assert found["Body"].read() == LARGE and found["Metadata"] == {"made_by.tool": "test"}
