"""Every entrance of one real node logs each refusal once, with who, what and why, and without secrets."""

import http.client
import os
import re
import subprocess
import tempfile
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
from mounting.mounts import Mount, needs_fuse
from pools.entrances import Entrances, signed_for_s3
from pools.spawned_node import CURRENT, SpawnedNode
from stand_ins.webdav_drive import sign_in
from waits import LIMIT_SECONDS, free_port

from ralnode.api import RalnodeError, StorageFullError

pytestmark = pytest.mark.slow

GATEWAYS = ["s3", "webdav", "ipfs", "pinning"]
HUSH = "hushhushhushhushhush"
"""The text that stands for a secret or a mistyped name."""
PASSWORD = "correct horse battery"
FORM = {"content-type": "application/x-www-form-urlencoded"}


class LoggingNode:
    """A node at debug level with all its listeners, a user, a link and a folder `small` with a quota."""

    def __init__(self, node, ports):
        self.node, self.ports = node, ports
        self.doors = Entrances(node.client, ports, node.folder)
        self.doors.write("s3", "small/old", b"old")
        subprocess.run(**node.invocation("set", "small", "--quota", "1kB"), check=True)
        node.ask("user_add", name="ann", password=PASSWORD, admin=True)
        self.link = node.ask("link_add", path="small", password=PASSWORD)["url"].partition("/s/")[2]
        self.pinning_token = (node.folder / "data/pinning.token").read_text().strip()
        self.secrets = [HUSH, PASSWORD, self.link, self.pinning_token, self.doors._secret, self.doors._token]

    def send(self, entrance, sender, request, headers=None, body=""):
        """Send a request as the holder of a valid `key`, with a `wrong` secret, with a `mistyped` name, or as `nobody`."""
        method, target = request.replace("LINK", self.link).split()
        port, headers = self.ports[entrance], dict(headers or {})
        tokens = {"page": self.doors._token, "pinning": self.pinning_token}
        name = HUSH if sender == "mistyped" else "write"
        secret = HUSH if sender == "wrong" else tokens.get(entrance, self.doors._secret)
        if sender == "nobody":
            headers["origin"] = f"http://127.0.0.1:{port}"
        elif entrance == "s3":
            headers = signed_for_s3(name, secret, port, method, target, headers)
            self.secrets.append(headers["authorization"].rpartition("=")[2])
        else:
            headers |= sign_in(name, secret) if entrance == "webdav" else {"authorization": f"Bearer {secret}"}
        with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=LIMIT_SECONDS)) as connection:
            connection.request(method, target, body.replace("LINK", self.link), headers)
            connection.getresponse().read()

    @contextmanager
    def logging_once(self, pattern, *, is_normal=False):
        before = len(self.node.read_log())
        yield
        text = self.node.read_log()[before:]
        (line,) = [each for each in text.split("\n") if ": refused " in each]
        assert re.search(pattern, line) and line.isprintable(), line
        assert ("debug: " not in line) == is_normal, line
        assert not [each for each in self.secrets if each in text.lower() or each in text], text


@pytest.fixture(scope="module")
def pool():
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        ports = {each: free_port() for each in ("page", *GATEWAYS)}
        flags = f"--listen 127.0.0.1 --gossip-port 0 --port 0 --page-port {ports['page']} --data {name}/data"
        node = SpawnedNode(CURRENT, Path(name), "run", *flags.split())
        tables = "".join(f"[gateway.{each}]\nport = {ports[each]}\n" for each in GATEWAYS)
        node.configure(f'[node]\nlog_level = "debug"\n[use]\ndiscovery = []\ngateway = {GATEWAYS}\n{tables}')
        try:
            yield LoggingNode(node.start(), ports)
        finally:
            node.end()


@pytest.mark.parametrize(
    ("entrance", "who"),
    [("webdav", "the key write"), ("s3", "the key write"), ("page", "the key admin"), ("cli", "uid")],
)
def test_a_write_over_a_quota_is_logged_at_the_normal_level(pool, entrance, who):
    with pool.logging_once(f"from {who} .*507.*small/big.*quota", is_normal=True), pytest.raises(StorageFullError):
        pool.doors.write(entrance, "small/big", bytes(5000))


DELETE = "<Delete><Object><Key>old</Key><ETag>1</ETag></Object></Delete>"
NORMAL = [
    ("webdav", "key", "PUT /none/a", {}, "", r"PUT /none/a from the key write at 127.0.0.1 \(409\): the folder"),
    ("webdav", "key", "PUT /small/a", {"if": HUSH}, "", "If header"),
    ("webdav", "key", "PUT /none/a%0Ab%1B[2J", {}, "", r"/none/a\\nb\\x1b\[2J"),
    ("s3", "key", "PUT /small/a", {"x-amz-server-side-encryption-customer-key": HUSH}, "", "501.*customer-key"),
    ("pinning", "key", "POST /pins", {}, "{}", "pinning token.*400.*cid"),
]
DEBUG = [
    ("webdav", "wrong", "PUT /small/a", {}, "", "from somebody.*password for the key write is wrong"),
    ("webdav", "mistyped", "PUT /small/a", {}, "", "no user or key has the name"),
    ("webdav", "nobody", "GET /s/LINK", {}, "", "no password was sent"),
    ("webdav", "key", "MKCOL /small", {}, "", "405"),
    ("webdav", "key", "PUT /small/old", {"if-none-match": "*"}, "", "412"),
    ("webdav", "key", "PUT /small/a", {"content-length": HUSH}, "", "not a valid HTTP"),
    ("s3", "key", "GET /small/none", {}, "", "the key write.*NoSuchKey"),
    ("s3", "key", "GET /small/old", {"if-match": '"1"'}, "", "412"),
    ("s3", "key", "POST /small?delete=", {}, DELETE, "delete old.*412"),
    ("s3", "wrong", "GET /small/old", {}, "", "from somebody.*key write.*secret key is wrong"),
    ("s3", "mistyped", "PUT /small/a", {}, "", "no such key"),
    ("s3", "nobody", f"GET /small/old?X-Amz-Signature={HUSH}", {}, "", "GET /small/old from"),
    ("s3", "nobody", f"GET /small/old%3FX-Amz-Signature={HUSH}", {}, "", "must be signed"),
    ("page", "wrong", "PUT /api/v1/upload?name=a&folder=b", {}, "", r"\(b/a\).*has expired"),
    ("page", "nobody", "POST /sign-in", FORM, f"name={HUSH}&password={HUSH}", "Wrong name or password"),
    ("page", "nobody", f"GET /sign-in/reset?code={HUSH}", {}, "", "/sign-in/reset from.*link"),
    ("page", "nobody", "GET /account", {}, "", "sign in first"),
    ("page", "nobody", "GET /s/LINK/old", {}, "", "needs its password"),
    ("page", "nobody", "GET /s/LINKx", {}, "", "link is wrong"),
    ("page", "nobody", "GET /LINK", {}, "", "unknown address"),
    ("page", "nobody", "GET /s/LINK", {"x-forwarded-prefix": HUSH}, "", "Prefix"),
    ("page", "nobody", "POST /s/unlock", FORM, f"link=LINK&password={HUSH}", "Wrong password"),
    ("page", "key", f"GET /account/users/{HUSH}", {}, "", "/account/users/…"),
    ("ipfs", "nobody", f"POST /api/v0/add?token={HUSH}", {}, "", "/api/v0/add from.*Only GET"),
    ("pinning", "wrong", "POST /pins", {}, "", "from somebody.*token is missing or wrong"),
]


@pytest.mark.parametrize("case", NORMAL + DEBUG, ids=lambda case: " ".join(case[:3]))
def test_a_refused_request_is_explained_once_and_without_secrets(pool, case):
    *request, pattern = case
    with pool.logging_once(pattern, is_normal=case in NORMAL):
        pool.send(*request)


@pytest.mark.parametrize(
    ("command", "params"), [("user_remove", {"name": HUSH}), ("user_add", {"name": "ben", "password": [HUSH, HUSH]})]
)
def test_a_refused_command_is_logged_without_what_was_typed(pool, command, params):
    with pool.logging_once(f"{command} from uid {os.geteuid()}"), pytest.raises(RalnodeError):
        pool.node.ask(command, **params)


@needs_fuse
def test_a_mount_logs_at_the_level_of_its_node(pool):
    with Mount(pool.node) as mount:
        with pytest.raises(OSError, match="not empty"):
            (mount / "small").rmdir()
        with pytest.raises(OSError):
            (mount / ".snapshots/a\nb\x1b").mkdir()
        with (mount / "small/big").open("wb", buffering=0) as file, pytest.raises(OSError, match="uota"):
            file.write(bytes(5000))
        text = mount.read_log()
    assert text.count(f"refused rmdir /small from uid {os.geteuid()} (ENOTEMPTY)") == 1, text
    assert r"a\nb\x1b from" in text and "\x1b" not in text
    (line,) = [each for each in text.splitlines() if "quota" in each]
    assert line.startswith("refused write /small/big from uid") and "quota of small" in line


def test_a_write_outside_the_folder_of_a_key_is_explained_although_its_answer_is_404(pool):
    adding = pool.node.invocation("key", "add", "phone", "--scope", "write", "--folder", "small")
    printed = subprocess.run(**adding, check=True, capture_output=True, text=True).stdout
    headers = sign_in("phone", re.search(r"Password\S*\s+(\S+)", printed)[1])
    with pool.logging_once("from the key phone .*outside the folders of phone", is_normal=True):
        pool.send("webdav", "nobody", "PUT /Photos/a.jpg", headers)
