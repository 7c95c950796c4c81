"""The part of a recorded data folder that uses what 0.5.0 added.

It has documents that are open under WebDAV locks, an upload with its receipt, and a block in the expiry journal. The steps
of data_0_4.py add the rest when 0.5.0 runs them: the pool's id in a snapshot, a reset link that lists its
credentials, and a moved right that lists the rows it covers.

`fill` runs once, against the release. The `observe_` functions run against the release when the folder is recorded, and
against today's program in the tests.
"""

import base64
import sqlite3
from contextlib import closing
from http.client import HTTPConnection
from urllib.parse import urlencode

from interop.gateways import is_open
from pools.spawned_pool import http
from waits import LIMIT_SECONDS, wait_for

COPIES = {"office": 2}
FILES = {
    "office/opened": b"first draft",
    "office/saved": b"saved under the lock",
    "office/replaced": b"saved by somebody else",
    "office/uploaded": b'"uploaded"',
}
EXPIRED = b"a file that has left the trash"
"""The content of the block in the expiry journal."""

_DOCUMENTS = ("opened", "saved", "replaced")
_LOCK_REQUEST = b"<lockinfo xmlns='DAV:'><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>"


def fill(node, secret):
    """Use the features of 0.5.0 on a running node, whose key `restic` has this secret. Return what the observers need."""
    node.add("office", dict.fromkeys(_DOCUMENTS, FILES["office/opened"]))
    node.run("set", "office", "--keep", "3650d")
    tokens = _lock_documents(node, secret)
    key = node.json("key", "add", "uploader", "--scope", "admin", "--days", "3650")["secret"]
    receipt = http(_upload_url(node, id="recorded"), key, "PUT", "uploaded")
    expire_a_file(node, "office/scratch", EXPIRED)
    return {"lock_tokens": tokens, "upload_key": key, "receipt": receipt}


def _ask_webdav(machine, secret, method, name, body, headers):
    """Send a request for a document with the key `restic`, and return the response."""
    wait_for(lambda: is_open(f":{machine.webdav_port}"), explain=machine.read_log)
    credentials = base64.b64encode(f"restic:{secret}".encode()).decode()
    with closing(HTTPConnection("127.0.0.1", machine.webdav_port, LIMIT_SECONDS)) as connection:
        connection.request(method, f"/office/{name}", body, {"Authorization": f"Basic {credentials}", **headers})
        response = connection.getresponse()
        response.read()
    return response


def _save(machine, secret, name, token, content):
    """Save a document under a lock, and return the status."""
    return _ask_webdav(machine, secret, "PUT", name, content, {"If": f"({token})"}).status


def _lock_documents(node, secret):
    """Lock each document, and return the tokens. The holder then saves one document, and `add` replaces another."""
    tokens = {}
    for name in _DOCUMENTS:
        response = _ask_webdav(node, secret, "LOCK", name, _LOCK_REQUEST, {"Depth": "0"})
        tokens[name] = response.getheader("Lock-Token")
    assert _save(node, secret, "saved", tokens["saved"], FILES["office/saved"]) == 204
    node.add("replaced", FILES["office/replaced"], "--to", "office", "--replace")
    return tokens


def _upload_url(machine, **more):
    query = urlencode({"folder": "office", "name": "uploaded", "size": len(FILES["office/uploaded"]), **more})
    return f"http://127.0.0.1:{machine.ports.page}/api/v1/upload?{query}"


def expire_a_file(node, folder, content):
    """Let a file in a new folder leave the trash, and wait until the expiry journal has changed."""

    def journal_head():
        with closing(sqlite3.connect(f"file:{node.data}/index.db?mode=ro", uri=True)) as index:
            return index.execute("SELECT * FROM state WHERE name = ?", (b"expired/head",)).fetchone()

    before = journal_head()
    node.run("set", folder, "--create", "--keep", "0")
    node.add("expired", content, "--to", folder)
    node.run("rm", f"{folder}/expired", "--yes")
    wait_for(lambda: journal_head() != before, explain=node.read_log)


def observe_locks(machine, secrets):
    """Save each document with its recorded token. Return the status, and the document's text afterwards."""
    found = {}
    for name, token in secrets["lock_tokens"].items():
        status = _save(machine, secrets["key"], name, token, b"saved after the restart")
        text = machine.read(f"office/{name}").decode()
        found[name] = [status, text]
    return found


def observe_receipt(machine, secrets):
    """Return whether the page calls the upload stored, with its receipt and without it."""
    receipt = secrets["receipt"]
    presented = {"version": receipt["version"], "root": receipt["root"], "stored_as": "uploaded"}
    found = {}
    for case, fields in {"with": presented, "without": {}}.items():
        url = _upload_url(machine, id="recorded", since_ms=1, **fields)
        answer = http(url, secrets["upload_key"])
        found[case] = answer.get("is_there", False)
    return found


def observe_pool_ids(machine, _secrets):
    """Return the ids with which the pool would tag its next snapshot."""
    return machine.ask("offsite.pool")["ids"]


OBSERVERS = {"locks": observe_locks, "receipt": observe_receipt, "pool ids": observe_pool_ids}
"""The observations of a recording, by name. None changes what another one sees."""
