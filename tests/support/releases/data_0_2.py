"""The part of a recorded data folder that uses what 0.2.0 added, and the answers that the release gave about it.

`fill` runs once, against the release. It keeps the release's own answers to `COMMANDS` and to the S3 requests, so that the
tests compare today's answers with those, and not with anybody's memory of them.
"""

import http.client
import os
import re
import time
from contextlib import closing
from datetime import UTC, datetime
from urllib.parse import parse_qsl, urlsplit

from interop.gateways import is_open
from pools.spawned_pool import write_tree
from waits import wait_for

from ralnode_gateway_s3.signature import UNSIGNED, Claim, Signed, Signer, canonical_request

ODD_NAME = os.fsdecode(b"caf\xe9.txt")
"""A name that is not UTF-8."""
DOCS = {"tax/2026.pdf": b"third draft", "private.key": b"private", "run.sh": b"#!/bin/sh\n", ODD_NAME: b"latin-1"}
MODES = {"private.key": 0o600, "run.sh": 0o755, "tax": 0o750}
CAMERA = {"1.jpg": b"one" * 1000, "2026/2.jpg": b"two" * 1000, ".hidden": b"hidden"}
PARTS = (b"p" * (5 << 20), b"last part")
COPIES = {"docs": 3, "backups": 2, "bucket": 2, "phone": 2, "linked.bin": 2}
FILES = {
    "docs/tax/2026.pdf": DOCS["tax/2026.pdf"],
    "docs/renamed.txt": b"renamed",
    "bucket/report.txt": b"version 2",
    "bucket/parts.bin": b"".join(PARTS),
    "linked.bin": b"linked" * 1000,
    **{f"phone/{name}": content for name, content in CAMERA.items()},
}

COMMANDS = [
    *(("list", {"path": path}) for path in ("docs", "docs/tax", "bucket", "phone")),
    *(("log", {"path": path}) for path in ("docs", "docs/tax/2026.pdf", "docs/renamed.txt", "bucket/report.txt")),
    *(("set", {"path": path}) for path in ("docs", "docs/tax/2026.pdf", "backups", "bucket")),
    ("trash", {"path": "docs"}),
    ("cid", {"path": "docs"}),
    ("link_list", {}),
    ("token", {}),
    ("notify_list", {}),
]
"""Questions that need no file's content, so a node that was restored from a backup answers them too."""
_S3_TARGETS = [
    "/bucket?versions=",
    "/bucket?cors=",
    "/bucket?tagging=",
    "/bucket/report.txt",
    "/bucket/report.txt?tagging=",
    "/bucket/deleted.txt",
    "/bucket/folder/",
    "/bucket/parts.bin?partNumber=2",
]
_S3_HEADERS = re.compile("etag|last-modified|content-type|x-amz-(meta-.*|version-id|delete-marker|mp-parts-count)")
_TAGS = b"<Tagging><TagSet><Tag><Key>year</Key><Value>2026</Value></Tag></TagSet></Tagging>"
_CORS = (
    b"<CORSConfiguration><CORSRule><AllowedOrigin>https://example.org</AllowedOrigin>"
    b"<AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>"
)


def ask_s3(machine, key, secret, method, target, body=b"", headers=None):
    """Send a signed request to a machine's S3 gateway. Return the status, the headers that describe the object, and the body."""
    date, parts = datetime.now(UTC).strftime("%Y%m%dT%H%M%SZ"), urlsplit(target)
    sent = {"host": f"127.0.0.1:{machine.s3_port}", "x-amz-content-sha256": UNSIGNED, "x-amz-date": date}
    sent = dict(sorted((sent | (headers or {})).items()))
    claim = Claim(key, f"{date[:8]}/ralnode/s3/aws4_request", tuple(sent), "", date)
    signed = Signed(method, parts.path.encode(), parse_qsl(parts.query, keep_blank_values=True), sent)
    signature = Signer(secret, claim).sign(canonical_request(signed, claim))
    proof = f"AWS4-HMAC-SHA256 Credential={key}/{claim.scope}, SignedHeaders={';'.join(sent)}, Signature={signature}"
    with closing(http.client.HTTPConnection("127.0.0.1", machine.s3_port, timeout=60)) as connection:
        connection.request(method, target, body, sent | {"authorization": proof})
        answer = connection.getresponse()
        described = {name.lower(): value for name, value in answer.getheaders() if _S3_HEADERS.fullmatch(name.lower())}
        return {"status": answer.status, "headers": described, "body": answer.read().decode()}


def await_s3(machine):
    """Wait for the S3 gateway, which opens only after the node has found a key."""
    wait_for(lambda: is_open(f":{machine.s3_port}"), explain=machine.read_log)


def fill(node, secret):
    """Use the features of 0.2.0 on a running node, whose key `restic` has this secret. Return what the tests need to know."""
    _fill_docs(node)
    node.run("set", "backups", "--create", "--keep", "0", "--quota", "1MB", "--sync")
    node.add("linked.bin", FILES["linked.bin"], "--link")
    camera = write_tree(node.folder / "camera", CAMERA | {"draft.tmp": b"excluded"})
    node.run("watch", "add", camera, "--to", "phone", "--exclude", "*.tmp")
    wait_for(lambda: any(each["name"] == "phone" and each["file_count"] == len(CAMERA) for each in node.entries()))
    facts = {"camera": str(camera), "s3": _fill_bucket(node, secret), **_grant_access(node)}
    node.run("notify", "add", f"http://127.0.0.1:{node.ports.page}/hook")
    node.run("offsite", "expect", "3650d")
    facts["offsite"] = node.client.command("offsite", {"action": "succeed", "began_unix_ms": int(time.time()) * 1000})
    wait_for(lambda: not any(each["missing_count"] for each in node.status()["nodes"]))
    return facts | {"answers": [node.client.command(name, params) for name, params in COMMANDS]}


def _fill_docs(node):
    extra = {"tax/2026.pdf": b"first draft", "old.txt": b"renamed", "trashed/a.txt": b"trashed", "erased": b"erased"}
    docs = write_tree(node.folder / "in/docs", DOCS | extra)
    (docs / "empty").mkdir()
    (docs / "latest").symlink_to("tax/2026.pdf")
    for name, mode in MODES.items():
        (docs / name).chmod(mode)
    node.run("add", docs)
    node.run("set", "docs", "--copies", "3", "--priority", "5", "--keep", "3650d", "--quota", "50MB")
    for draft in (b"the second draft", DOCS["tax/2026.pdf"]):
        node.add("docs", {"tax/2026.pdf": draft})
    node.run("set", "docs/tax/2026.pdf", "--priority", "9")
    node.run("mv", "docs/old.txt", "docs/renamed.txt")
    node.run("rm", "docs/trashed")
    node.run("rm", "docs/erased", "--now", "--yes")


def _fill_bucket(node, secret):
    def change(*request):
        answer = ask_s3(node, "restic", secret, *request)
        assert answer["status"] < 300, answer
        return answer

    await_s3(node)
    change("PUT", "/bucket")
    node.run("set", "bucket", "--keep", "3650d")
    change("PUT", "/bucket?cors=", _CORS)
    change("PUT", "/bucket?tagging=", _TAGS)
    change("PUT", "/bucket/folder/", b"", {"x-amz-meta-owner": "anna"})
    headers = {"content-type": "text/x-report", "x-amz-meta-mtime": "1700000000", "x-amz-tagging": "kind=report"}
    written = [change("PUT", "/bucket/report.txt", b"version %d" % number, headers) for number in (1, 2, 3)]
    versions = [f"/bucket/report.txt?versionId={each['headers']['x-amz-version-id']}" for each in written]
    change("DELETE", versions[-1])
    change("PUT", "/bucket/deleted.txt", b"deleted")
    change("DELETE", "/bucket/deleted.txt")
    change("DELETE", "/bucket/never.txt")
    upload = re.search("<UploadId>(.*?)<", change("POST", "/bucket/parts.bin?uploads=")["body"])[1]
    target, listed = f"/bucket/parts.bin?uploadId={upload}", ""
    for number, part in enumerate(PARTS, 1):
        etag = change("PUT", f"{target}&partNumber={number}", part)["headers"]["etag"]
        listed += f"<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"
    change("POST", target, f"<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>".encode())
    answers = {target: ask_s3(node, "restic", secret, "GET", target) for target in (*_S3_TARGETS, *versions)}
    # The body of an error is a message, whose wording may change.
    return {target: each if each["status"] < 300 else {"status": each["status"]} for target, each in answers.items()}


def _grant_access(node):
    keys = {
        name: node.json("key", "add", name, "--scope", scope, *limit)["secret"]
        for name, scope, *limit in (("nightly", "write", "--folder", "backups"), ("tv", "read"), ("stolen", "write"))
    }
    node.run("key", "remove", "stolen")
    kept, revoked = (node.json("link", "add", "docs/tax/2026.pdf", "--expires", "3650d") for _ in range(2))
    node.run("link", "remove", revoked["id"])
    return {"keys": keys, "link": urlsplit(kept["url"]).path, "revoked_link": urlsplit(revoked["url"]).path}
