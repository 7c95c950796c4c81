"""Follows every link of the manual on a node's web page."""

import re
from html import unescape
from urllib.parse import urldefrag, urljoin

from ralnode.manual.topics import page_files


async def crawl_manual(client, prefix=""):
    """Check that the index leads to each page and that no link is dead, as through a proxy that strips `prefix`."""
    headers = {"X_Forwarded_Prefix": prefix} if prefix else {}
    links, anchors = [("", f"{prefix}/manual")], {}
    while links:
        source, link = links.pop()
        path, anchor = urldefrag(urljoin(source, link))
        assert path.startswith(f"{prefix}/"), (source, link)
        if not link.startswith(("#", f"{prefix}/manual", f"{prefix}/static")):
            continue
        if path not in anchors:
            answer = await client.get(path.removeprefix(prefix), **headers)
            assert answer.status == 200, (source, link)
            assert "default-src 'none'" in answer.headers["content-security-policy"]
            assert path.endswith(".png") == (answer.headers["content-type"] == "image/png")
            html = answer.text if answer.headers["content-type"].startswith("text/html") else ""
            assert not re.search(r' style="|&lt;img|<!--', html), path
            anchors[path] = re.findall(r' id="(.*?)"', html)
            assert len(anchors[path]) == len(set(anchors[path])), path
            links += [(path, unescape(each)) for each in re.findall(r' (?:href|src|action)="(?!https?:)(.*?)"', html)]
        assert not anchor or anchor in anchors[path], (source, link)
    unreached = {f"{prefix}/manual/{topic}".rstrip("/") for topic in page_files()} - set(anchors)
    assert not unreached, unreached
    assert any(path.endswith(".png") for path in anchors)
