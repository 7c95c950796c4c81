"""A client for each entrance of a node, signed in as one member of the household.

A door has some of the verbs `write`, `read`, `list`, `delete` and `move`, whose first argument is the node. A verb
raises `Refusal` unless the request succeeds.
"""

import http.client
import json
import re
import subprocess
import time
from contextlib import closing, suppress
from enum import StrEnum
from urllib.parse import urlencode

from pools.entrances import signed_for_s3
from stand_ins.webdav_drive import sign_in

from chaos.ledger import digest_of, is_within

_PATIENCE_SECONDS = 220
"""A client gives up only long after the referee has complained."""
_ROUTINE_ANSWER = re.compile(r" \((ENOENT|EEXIST|ENOTEMPTY|ENODATA|ENOSYS|ENOTSUP|ENOTTY|ERANGE)\): ")
"""Matches a mount's log line for an errno that programs get in normal use."""


class Reason(StrEnum):
    QUOTA = "a quota"
    ROOM = "no room"
    MACHINE_OFF = "a machine that is off"
    RIGHTS = "rights"
    NO_ANSWER = "no connection"
    OTHER = "another reason"


class Refusal(Exception):  # noqa: N818
    """A request has failed. `is_clean` means that the answer promises that nothing was changed."""

    def __init__(self, reason, text, is_clean=None):
        super().__init__(f"{reason}: {text[:500]!r}")
        self.reason, self.text = reason, text
        self.is_clean = reason in (Reason.QUOTA, Reason.ROOM, Reason.RIGHTS) if is_clean is None else is_clean


def _lack_of_space(text):
    return Reason.QUOTA if "quota" in text and "no room for" not in text else Reason.ROOM


def _exchange(port, method, target, headers, body=b""):
    """Send one HTTP request, and return the headers and the body of its answer."""
    try:
        with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=_PATIENCE_SECONDS)) as connection:
            connection.connect()
            with suppress(BrokenPipeError, ConnectionResetError):  # a refusal need not wait for the content
                connection.request(method, target, body, headers)
            answer = connection.getresponse()
            content = answer.read()
    except (OSError, http.client.HTTPException) as error:
        raise Refusal(Reason.NO_ANSWER, repr(error)) from None
    if answer.status < 400:
        return answer.headers, content
    text = f"{answer.status} {content.decode(errors='replace')}"
    # A path that a user may not see gets the same answer as a missing one.
    reasons = dict.fromkeys((401, 403, 404), Reason.RIGHTS) | {503: Reason.MACHINE_OFF, 507: _lack_of_space(text)}
    raise Refusal(reasons.get(answer.status, Reason.OTHER), text)


class Page:
    """A browser. Its sign-in holds on all nodes. With release 0.3.0, it signs in once for each start of a node."""

    name = "page"

    def __init__(self, user, password):
        self._form, self._cookies = urlencode({"name": user, "password": password}), {}

    def write(self, node, path, content):
        folder, _, name = path.rpartition("/")
        self._ask(node, "PUT", f"/api/v1/upload?name={name}&folder={folder}&replace=yes", content)

    def read(self, node, path):
        return self._ask(node, "GET", f"/api/v1/content/{path}")

    def list(self, node, path):
        return self._ask(node, "GET", f"/api/v1/files/{path}")

    def delete(self, node, path):
        self._act(node, "remove", path=path)

    def move(self, node, path, new):
        self._act(node, "move", path=path, new=new)

    def empty_trash(self, node, path):
        self._act(node, "empty", **({"path": path} if path else {}))

    def _act(self, node, action, **fields):
        body = json.dumps(fields).encode()
        self._ask(node, "POST", f"/api/v1/actions/{action}", body, {"content-type": "application/json"})

    def cookie(self, node):
        """Return the cookie for a node, signing in if necessary. The cookie's name includes the node's port."""
        port, scope = node.gateway_ports["page"], node.process if node.is_old else "pool"
        if scope not in self._cookies:
            headers = {"origin": f"http://127.0.0.1:{port}", "content-type": "application/x-www-form-urlencoded"}
            answer, _ = _exchange(port, "POST", "/sign-in", headers, self._form)
            self._cookies[scope] = re.search(rf"ralnode-{port}=([^;]+)", str(answer.get_all("set-cookie")))[1]
        return f"ralnode-{port}={self._cookies[scope]}"

    def _ask(self, node, method, target, body=b"", headers=()):
        port = node.gateway_ports["page"]
        headers = {"origin": f"http://127.0.0.1:{port}", **dict(headers), "cookie": self.cookie(node)}
        return _exchange(port, method, target, headers, body)[1]


class WebDav:
    name = "webdav"

    def __init__(self, user, password):
        self._headers = sign_in(user, password)

    def write(self, node, path, content):
        self._create(node, "PUT", path, content)

    def read(self, node, path):
        return self._ask(node, "GET", path)

    def list(self, node, path):
        return self._ask(node, "PROPFIND", path, depth="1")

    def delete(self, node, path):
        self._ask(node, "DELETE", path)

    def move(self, node, path, new):
        self._ask(node, "MOVE", path, destination=f"/{new}")

    def _create(self, node, method, path, body=b""):
        """Create a file or folder, after the folders above it if the node says that they are missing."""
        try:
            self._ask(node, method, path, body)
        except Refusal as refusal:
            if not refusal.text.startswith("409 the folder for it does not exist"):
                raise
            self._create(node, "MKCOL", path.rpartition("/")[0])
            self._ask(node, method, path, body)

    def _ask(self, node, method, path, body=b"", **headers):
        return _exchange(node.gateway_ports["webdav"], method, f"/{path}", self._headers | headers, body)[1]


class OpenDocument(WebDav):
    """An office program that holds the lock of one file, and sends its token with every save."""

    def lock(self, node, path):
        request = b"<lockinfo xmlns='DAV:'><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>"
        answer, _ = _exchange(node.gateway_ports["webdav"], "LOCK", f"/{path}", self._headers | {"depth": "0"}, request)
        self._token = answer["lock-token"]
        self._headers = self._headers | {"if": f"({self._token})"}

    def unlock(self, node, path):
        self._ask(node, "UNLOCK", path, **{"lock-token": self._token})


class S3:
    """`keys` has the name and the secret of a key for each of some folders. Any other path gets the first key."""

    name = "s3"

    def __init__(self, keys):
        self._keys = keys

    def write(self, node, path, content):
        self._ask(node, "PUT", path, body=content)

    def read(self, node, path):
        return self._ask(node, "GET", path)

    def list(self, node, path):
        bucket, _, prefix = f"{path}/".partition("/")
        return self._ask(node, "GET", path, f"/{bucket}?{urlencode({'list-type': 2, 'prefix': prefix})}")

    def delete(self, node, path):
        self._ask(node, "DELETE", path)

    def _ask(self, node, method, path, target="", body=b""):
        port, target = node.gateway_ports["s3"], target or f"/{path}"
        key = self._keys[max(self._keys, key=lambda folder: is_within(path, folder))]
        return _exchange(port, method, target, signed_for_s3(*key, port, method, target, {}), body)[1]


class Mounted:
    """Programs that work in a `mounts.Mount`.

    They are processes of their own. If this process had a file open there, starting a node would flush that file, and
    so wait for the very node that is being started.
    """

    name = "mount"

    def __init__(self, mount):
        self._mount = mount

    def write(self, _node, path, content):
        """Save a file as a careful program does: under another name, with `fsync`, and then with a rename."""
        part = f"{path.rpartition('/')[0]}/saving.part"
        save = 'mkdir -p "${1%/*}" && rm -f "$2" && dd of="$2" bs=1M iflag=fullblock conv=fsync status=none'
        self._run(f'{save} && mv -fT "$2" "$1" || {{ rm -f "$2"; exit 1; }}', path, part, content=content)

    def read(self, _node, path):
        return self._run('cat "$1"', path)

    def list(self, _node, path):
        return self._run('ls "$1"', path)

    def delete(self, _node, path):
        self._run('rm "$1"', path)

    def move(self, _node, path, new):
        self._run('mv -T "$1" "$2"', path, new)

    def _run(self, script, *paths, content=b""):
        """Run a script of the shell. It gets only an errno, so the words of a refusal come from the mount's log."""
        command = ["/bin/sh", "-c", script, "sh", *(self._mount / path for path in paths)]
        done = subprocess.run(command, input=content, capture_output=True, env={"LC_ALL": "C", "PATH": "/usr/bin:/bin"})
        if not done.returncode:
            return done.stdout
        raise mount_refusal(self._mount, paths[0], done.stderr.decode())


def mount_refusal(mount, path, error):
    """Return the Refusal for the text of a program's error. It has the mount's last words about the path's folder.

    SQLite hides the errno, so those words also give its reason.
    """
    folder = re.escape(path.rpartition("/")[0])
    lines = mount.read_log().splitlines()  # a repeated failure of the node is logged once, so an old line may apply
    reasons = {"quota exceeded": Reason.QUOTA, "No space": Reason.ROOM, "Input/output error": Reason.MACHINE_OFF}
    found = re.search("|".join(reasons), error)
    reason = reasons[found[0]] if found else Reason.OTHER
    subject = f"{folder}/" if reason in (Reason.QUOTA, Reason.ROOM) else f"{folder}/|a file: |the node does not answer"
    failures = (line for line in reversed(lines) if not _ROUTINE_ANSWER.search(line))
    words = next((line for line in failures if re.search(subject, line)), "")
    if words and re.match("SQLITE_(FULL|IOERR|CANTOPEN|CORRUPT)", error):
        reason = Reason.ROOM if re.search("no room|ENOSPC", words) else Reason.MACHINE_OFF
    return Refusal(reason, f"{words} {error}")


class Smb:
    """A user's smbclient. It reaches only `node`, on whose `smb.machines.SmbMachine` SMB is enabled."""

    name = "smb"

    def __init__(self, machine, node, user, password):
        self._machine, self.node, self._user, self._password = machine, node, user, password
        self._local_file = machine.folder / user

    def write(self, _node, path, content):
        """Save a file as an office program does: under another name, and then with a rename."""
        folder = path.rpartition("/")[0]
        part = f"{folder}/saving.part"
        self._local_file.write_bytes(content)
        try:
            self._run(f"mkdir {{}}; put {self._local_file} {{}}", folder, part)
            self._run("rename {} {} -f", part, path)
        except Refusal:
            with suppress(Refusal):
                self._run("del {}", part)
            raise

    def read(self, _node, path):
        self._run(f"get {{}} {self._local_file}", path)
        return self._local_file.read_bytes()

    def list(self, _node, path):
        self._run("ls {}/*", path)

    def delete(self, _node, path):
        self._run("del {}", path)

    def move(self, _node, path, new):
        self._run("rename {} {}", path, new)

    def _run(self, commands, *paths):
        """Run commands in the innermost share that holds the paths. Only the mount's log tells a quota from a full pool."""
        names = {each["folder"]: each["name"] for each in self._machine.report()["shares"]}
        top = max((each for each in names if not each or is_within(paths[0], each)), key=len)
        commands = commands.format(*(path.removeprefix(top).lstrip("/") or "." for path in paths))
        output = self._machine.smb(names[top], self._user, self._password, f"{commands}; pwd", _PATIENCE_SECONDS)
        # A folder cannot be made if it exists. Of the share's own folder, Samba then calls the name invalid.
        existing = r"OBJECT_NAME_COLLISION making|OBJECT_NAME_INVALID making remote directory \\\.\n"
        if not (status := re.search(rf"NT_STATUS_(?!{existing})(\w+)", output)):
            if "Current directory is" not in output:  # a client that is killed prints no status
                raise Refusal(Reason.NO_ANSWER, output)
            return
        lines = reversed(self._machine.read_logs().splitlines())
        words = next((line for line in lines if top in line and re.search("quota|room", line)), "")
        reasons = dict.fromkeys(("ACCESS_DENIED", "LOGON_FAILURE", "BAD_NETWORK_NAME"), Reason.RIGHTS)
        reasons |= {"DISK_FULL": _lack_of_space(words), "IO_DEVICE_ERROR": Reason.MACHINE_OFF}
        raise Refusal(reasons.get(status[1], Reason.OTHER), f"{output} {words}")


class Watched:
    """A node's watched folder. The answer is that the node's table of names has the file, or that it is left out."""

    name = "watcher"

    def __init__(self, auditor):
        self._auditor = auditor

    def write(self, node, path, content):
        new, file = node.folder / "new", node.watched / path
        new.write_bytes(content)
        file.parent.mkdir(parents=True, exist_ok=True)
        new.rename(file)
        digest, deadline = digest_of(content), time.monotonic() + _PATIENCE_SECONDS
        try:
            while self._auditor.shown(node.name, path) != digest:
                time.sleep(2)
                for each in (node.ask("left_out") or {"files": ()})["files"]:
                    if each["path"] == str(file):
                        raise self._refusal(each["detail"])
                if time.monotonic() > deadline:
                    raise Refusal(Reason.OTHER, "the file is neither stored nor left out")
        finally:
            file.unlink()  # the pool keeps a file that it has, and stops reporting one that it has left out

    def _refusal(self, text):
        reason = _lack_of_space(text) if re.search("quota|room", text) else Reason.OTHER
        return Refusal(reason, text, is_clean=False)  # the node may just be trying again
