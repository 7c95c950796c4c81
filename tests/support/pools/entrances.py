"""A client for each entrance of a node, over its real protocol. Each writes `data` to `path`, replacing what is there.

`halfway` is called when half of the content has been sent. It may block, or raise `BrokenOffError`.
"""

import http.client
import re
import shutil
import subprocess
import threading
import time
from contextlib import closing, suppress
from dataclasses import asdict
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit

from interop.gateways import is_open
from mounting.mounts import Mount, needs_fuse
from samples.memory_dags import file_of
from stand_ins.webdav_drive import sign_in
from waits import LIMIT_SECONDS, wait_for

from pools.spawned_node import CURRENT, SpawnedNode
from ralnode.api import RalnodeError, StorageFullError, UnavailableError
from ralnode.cli.upload_frames import count_upload, pack
from ralnode.dag import cid
from ralnode.dag.profile import V0_2015, V1_2025
from ralnode_gateway_s3.signature import UNSIGNED, Claim, Signed, Signer, canonical_request

ENTRANCES = ("cli", "page", "watcher", "s3", "s3_multipart", "webdav", "car", "pull", "mount")
USABLE_ENTRANCES = tuple(each for each in ENTRANCES if each != "mount" or not needs_fuse.args[0])
"""The entrances that this machine can use. A mount needs FUSE."""
_PART_BYTES = 5 << 20


class BrokenOffError(RalnodeError):
    """The client gives up."""


def _halves(data, halfway):
    yield data[: len(data) // 2]
    halfway()
    yield data[len(data) // 2 :]


def signed_for_s3(name, secret, port, method, target, headers, ahead_seconds=0):
    """Return the headers of a request with those that sign it for a key, for a node whose clock is so far ahead."""
    date = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(time.time() + ahead_seconds))
    parts = urlsplit(target)
    required = {"host": f"127.0.0.1:{port}", "x-amz-content-sha256": UNSIGNED, "x-amz-date": date}
    headers = dict(sorted((headers | required).items()))
    claim = Claim(name, f"{date[:8]}/ralnode/s3/aws4_request", tuple(headers), "", date)
    signed = Signed(method, parts.path.encode(), parse_qsl(parts.query, keep_blank_values=True), headers)
    signature = Signer(secret, claim).sign(canonical_request(signed, claim))
    proof = f"Credential={name}/{claim.scope}, SignedHeaders={';'.join(headers)}, Signature={signature}"
    return headers | {"authorization": f"AWS4-HMAC-SHA256 {proof}"}


class Entrances:
    """`ports`: of page, s3 and webdav. `folder` has the node's watched folder, and takes temporary files.
    The names of keys are unique in a pool, so the entrances of a second node need a `key_prefix`.

    Call `close` at the end, for the mount that the first write through that entrance starts.
    """

    ahead_seconds = 0
    """How far the node's clock is ahead of this process's."""
    _key = "write"
    _mounted = None

    def __init__(self, client, ports, folder, key_prefix=""):
        self.client, self._ports, self._folder = client, ports, folder
        self._key = f"{key_prefix}write"
        self._secret, self._token = (
            client.command("token", {"action": "add", "name": key_prefix + scope, "scopes": [scope]})["secret"]
            for scope in ("write", "admin")
        )
        self.await_open()

    def close(self):
        mounted, self._mounted = self._mounted, None
        if mounted is not None:
            mounted.__exit__()

    def await_open(self):
        wait_for(lambda: all(is_open(f":{port}") for port in self._ports.values()))

    def write(self, entrance, path, data, halfway=lambda: None):
        getattr(self, f"_{entrance}")(path, data, halfway)

    def read(self, path):
        return self._ask("webdav", "GET", f"/{path}", sign_in(self._key, self._secret))[1]

    def _cli(self, path, data, halfway):
        file = self._folder / "upload"
        file.write_bytes(data)
        found = count_upload(file, lambda items: [0] * len(items), hidden=False)
        body = b"".join(pack(file, lambda items: [0] * len(items), None, hidden=False, lent_bytes_min=len(data) + 1))
        list(self.client.upload("/v1/add", _placed(path) | asdict(found), _halves(body, halfway)))

    def _car(self, path, data, halfway):
        body = file_of(data, V0_2015).car()  # its leaves must be read again to be checked
        list(self.client.upload("/v1/import", _placed(path) | {"content_bytes": len(body)}, _halves(body, halfway)))

    def _pull(self, path, data, halfway):
        made = file_of(data, V1_2025)

        class Gateway(BaseHTTPRequestHandler):
            def do_GET(self):
                key = cid.to_key(cid.parse(urlsplit(self.path).path.rpartition("/")[2]))
                with suppress(OSError):
                    if "car" in self.headers["accept"]:
                        self.send_error(406)
                        return
                    try:
                        if key == list(made.blocks)[-1]:
                            halfway()
                    except BrokenOffError:
                        self.send_error(404)
                        return
                    self.send_response(200)
                    self.send_header("content-type", "application/vnd.ipld.raw")
                    self.send_header("content-length", str(len(made.blocks[key])))
                    self.end_headers()
                    self.wfile.write(made.blocks[key])

        with ThreadingHTTPServer(("127.0.0.1", 0), Gateway) as server:
            threading.Thread(target=server.serve_forever, args=(0.02,)).start()
            asked = {"cid": cid.to_text(made.root), "places": f"http://127.0.0.1:{server.server_port}"}
            try:
                list(self.client.lines("POST", "/v1/add-from", _placed(path) | asked))
            finally:
                server.shutdown()

    def _watcher(self, path, data, halfway):
        """The watcher answers by leaving a file out. Its content is whole before it begins: `halfway` comes after that."""
        new, file = self._folder / "new", self._folder / "watched" / path
        new.write_bytes(data)
        file.parent.mkdir(parents=True, exist_ok=True)
        new.rename(file)
        halfway()
        root = cid.to_text(file_of(data, V1_2025).root)

        def warning():
            files = self.client.command("left_out")["files"]
            return next((each["detail"] for each in files if each["path"] == str(file)), "")

        found = wait_for(lambda: warning() or self.client.command("cid", {"path": path})["cid"] == root)
        if found is not True:
            raise (UnavailableError if "set to sync" in found else StorageFullError)(found)

    def _mount(self, path, data, halfway):
        """`tee` writes, since every process that this one starts would close an inherited file, and so commit half of it.

        A program gets only an errno, so the reason comes from the mount's log. Only a crash breaks a write off.
        """
        mount = self._running_mount()
        (mount / path).parent.mkdir(parents=True, exist_ok=True)
        streams = {"stdin": subprocess.PIPE, "stdout": subprocess.DEVNULL, "stderr": subprocess.PIPE}
        with subprocess.Popen([shutil.which("tee"), mount / path], env={"LC_ALL": "C"}, **streams) as writer:
            try:
                for half in _halves(data, halfway):
                    writer.stdin.write(half)
                    writer.stdin.flush()
            except BaseException:
                mount.kill()
                raise
            error = writer.communicate()[1].decode()
        if writer.returncode:
            kind = StorageFullError if re.search("No space left|[Qq]uota exceeded", error) else UnavailableError
            reasons = [line for line in mount.read_log().splitlines() if f"{path}: " in line]
            raise kind(f"{error} {' '.join(reasons[-1:])}")

    def _running_mount(self):
        if self._mounted is None:
            machine = SpawnedNode(CURRENT, self._folder)
            machine.socket = self.client.socket_path()
            self._mounted = Mount(machine)
        if self._mounted.process is None or self._mounted.process.poll() is not None:
            self._mounted.start()
        return self._mounted

    def _page(self, path, data, halfway):
        folder, _, name = path.rpartition("/")
        target = f"/api/v1/upload?name={name}&folder={folder}&replace=yes"
        self._ask("page", "PUT", target, {"authorization": f"Bearer {self._token}"}, data, halfway)

    def _webdav(self, path, data, halfway):
        headers = sign_in(self._key, self._secret)
        if not self._has_top(path):
            self._ask("webdav", "MKCOL", f"/{path.partition('/')[0]}", headers)
        self._ask("webdav", "PUT", f"/{path}", headers, data, halfway)

    def _s3(self, path, data, halfway):
        self._make_bucket(path)
        self.ask_s3("PUT", f"/{path}", data, halfway)

    def _s3_multipart(self, path, data, halfway):
        self._make_bucket(path)
        upload = re.search("<UploadId>(.*?)<", self.ask_s3("POST", f"/{path}?uploads=")[1].decode())[1]
        target, parts = f"/{path}?uploadId={upload}", ""
        try:
            for number, start in enumerate(range(0, len(data), _PART_BYTES), 1):
                headers, _ = self.ask_s3("PUT", f"{target}&partNumber={number}", data[start : start + _PART_BYTES])
                parts += f"<Part><PartNumber>{number}</PartNumber><ETag>{headers['etag']}</ETag></Part>"
            halfway()
            self.ask_s3("POST", target, f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>".encode())
        except RalnodeError:
            self.ask_s3("DELETE", target)
            raise

    def _has_top(self, path):
        return any(entry["name"] == path.partition("/")[0] for entry in self.client.command("status")["entries"])

    def _make_bucket(self, path):
        if not self._has_top(path):
            self.ask_s3("PUT", f"/{path.partition('/')[0]}")

    def ask_s3(self, method, target, data=b"", halfway=lambda: None):
        headers = signed_for_s3(self._key, self._secret, self._ports["s3"], method, target, {}, self.ahead_seconds)
        return self._ask("s3", method, target, headers, data, halfway)

    def _ask(self, door, method, target, headers, data=b"", halfway=lambda: None):
        with closing(http.client.HTTPConnection("127.0.0.1", self._ports[door], timeout=LIMIT_SECONDS)) as connection:
            with suppress(BrokenPipeError, ConnectionResetError):  # a refusal need not wait for the content
                connection.request(method, target, _halves(data, halfway), headers | {"content-length": len(data)})
            answer = connection.getresponse()
            body = answer.read()
        if answer.status >= 300:
            raise {507: StorageFullError, 503: UnavailableError}.get(answer.status, AssertionError)(body.decode())
        return answer.headers, body


def _placed(path):
    folder, _, name = path.rpartition("/")
    return {"name": name, "to": folder, "replace": True}
