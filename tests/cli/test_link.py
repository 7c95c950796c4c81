"""`ralnode link`: a URL that works, a clear word on where it works, and its end."""

from __future__ import annotations

import http.client
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

import pytest
from waits import LIMIT_SECONDS

if TYPE_CHECKING:
    from command_line.cli_process import CliNode
else:
    CliNode = Any

pytestmark = [pytest.mark.slow, pytest.mark.executable]


def download(url: str) -> tuple[int, bytes]:
    parts = urlsplit(url)
    connection = http.client.HTTPConnection(parts.netloc, timeout=LIMIT_SECONDS)
    try:
        connection.request("GET", f"{parts.path}?download")
        answer = connection.getresponse()
        return answer.status, answer.read()
    finally:
        connection.close()


def test_a_link_is_made_listed_and_revoked(node: CliNode) -> None:
    (node.folder / "notes").write_text("hello")
    node.cli.ok("add", "notes")
    made = node.cli.ok("link", "add", "notes", "--expires", "2h")
    assert "only on this machine" in made.err and "ralnode user add" in made.err
    assert download(made.out.strip()) == (200, b"hello")
    (line,) = node.cli.ok("link", "list", "--json").json["links"]
    assert (line["path"], line["expires_unix_ms"] - line["created_unix_ms"]) == ("notes", 7_200_000)
    assert line["id"] in node.cli.ok("link").out
    for words in (("add", "notes", "--expires", "soon"), ("remove", line["id"], "--expires", "1d"), ("add",)):
        assert node.cli("link", *words).code == 64
    node.cli.ok("link", "remove", line["id"])
    assert download(made.out.strip())[0] == 404
