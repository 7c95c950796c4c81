"""How bench_wide.py does each job through each interface. A method has the name of its feature.

An interface offers exactly the features for which it has a method. A job that reads files returns their contents, and
a job that lists names returns a text with them.
"""

import html
import http.client
import io
import json
import os
import re
import subprocess
import tarfile
import time
from itertools import batched
from pathlib import Path
from urllib.parse import parse_qsl, quote, urlencode, urlsplit

import boto3
from botocore.config import Config
from s3_load import REGION

TOP = "bench"
"""The folder, or bucket, that holds all inputs."""
SNAPSHOT = "before"
_GMT = "@GMT-%Y.%m.%d-%H.%M.%S"


def run(*command):
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False)
    assert done.returncode == 0, (command, done.stderr[-2000:])
    return done.stdout


def files_below(folder):
    return {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def members_of(archive):
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        return [tar.extractfile(member).read() for member in tar if member.isfile()]


def moment_of(case, form="%Y-%m-%dT%H:%M:%SZ"):
    return time.strftime(form, time.gmtime(case.moment))


class Commands:
    def __init__(self, pool):
        self._program = (*pool.program, "--socket", pool.nodes[0].socket)

    def _run(self, *arguments):
        return run(*self._program, *arguments).decode()

    def write(self, case):
        self.add(case.source)

    def add(self, source):
        self._run("add", source, "--to", TOP, "--replace")

    def read(self, case, when=""):
        target = case.new_path()
        self._run("get", case.path + when, "-o", target)
        return files_below(target).values()

    def list(self, case):
        return self._run("ls", "-R", case.path)

    def search(self, case):
        return self._run("find", case.word, case.path)

    def sizes(self, case):
        return self._run("du", "--json", case.path)

    def link_add(self, case):
        case.link = re.search(r"/s/[\w-]+", self._run("link", "add", case.path))[0]

    def rename(self, case):
        self._run("mv", "--yes", case.path, case.other_path)

    def snapshot_add(self, case):
        self._run("snapshot", "add", case.path, SNAPSHOT)

    def snapshot_browse(self, case):
        return self._run("ls", "-R", f"{case.path}@{SNAPSHOT}")

    def versions(self, case):
        return self._run("log", case.path)

    def past_read(self, case):
        return self.read(case, f"@{moment_of(case)}")

    def past_restore(self, case):
        self._run("undelete", f"{case.path}@{moment_of(case)}", "--trash-later")

    def snapshot_restore(self, case):
        self._run("undelete", f"{case.path}@{SNAPSHOT}")

    def snapshot_remove(self, case):
        self._run("snapshot", "remove", case.path, SNAPSHOT)

    def delete(self, case):
        self._run("rm", "--yes", case.path)

    def trash(self, case):
        return self._run("ls", "--deleted", case.path)

    def undelete(self, case):
        self._run("undelete", case.path)

    def erase(self, case):
        self._run("rm", "--now", "--yes", case.path)


class Drive:
    """The usual programs in a mounted file system."""

    def __init__(self, top):
        self._top = top

    def stored(self, path):
        return {name: len(content) for name, content in files_below(self._top / path).items()}

    def write(self, case):
        run("cp", "-r", case.source, self._top / case.path)

    def read(self, case):
        return members_of(run("tar", "-cC", self._top, case.path))

    def list(self, case):
        return run("ls", "-lR", self._top / case.path).decode()

    def search(self, case):
        return run("find", self._top / case.path, "-name", f"*{case.word}*").decode()

    def sizes(self, case):
        return str(sum(map(int, run("find", self._top / case.path, "-type", "f", "-printf", "%s ").split())))

    def copy(self, case):
        run("cp", "-r", self._top / case.path, self._top / case.other_path)

    def rename(self, case):
        run("mv", self._top / case.path, self._top / case.other_path)

    def delete(self, case):
        run("rm", "-r", self._top / case.path)


class PoolDrive(Drive):
    def past_read(self, case):
        return members_of(run("tar", "-cC", self._past(case), case.path))

    def past_restore(self, case):
        run("rsync", "-r", "--size-only", self._past(case) / case.path, self._top / TOP)

    def _past(self, case):
        return self._top / ".snapshots" / moment_of(case, _GMT)


class PeerDrive(Drive):
    def past_restore(self, case):
        """Write the files again that a restore in the pool's mount would."""
        case.save(earlier := case.new_path(), {name: case.files[name] for name in case.edits})
        run("rsync", "-r", "--ignore-times", earlier, self._top / TOP)


class Smb:
    def __init__(self, samba):
        self._samba = samba

    def _run(self, *commands):
        """Send the commands on standard input, since they can be too long for an argument."""
        lines = "".join(f"{line}\n" for line in ("prompt", "recurse", *commands))
        done = subprocess.run(self._samba.client_command("share", "root"), input=lines, capture_output=True, text=True)
        assert "NT_STATUS" not in done.stdout + done.stderr, done.stdout[-2000:]
        return done.stdout

    def write(self, case):
        self._run(f"mkdir {case.path}", f"cd {case.path}", f"lcd {case.source}", "mput *")

    def read(self, case, when=""):
        target = case.new_path()
        target.mkdir()
        self._run(*(f'get "{when}{case.path}/{name}" {target}/{at}' for at, name in enumerate(case.files)))
        return files_below(target).values()

    def list(self, case):
        return self._run(f"cd {case.path}", "ls")

    def copy(self, case):
        folders = [f'mkdir "{case.other_path}/{name}"' for name in case.folders]
        self._run(*folders, *(f'scopy "{case.path}/{name}" "{case.other_path}/{name}"' for name in case.files))

    def rename(self, case):
        self._run(f"rename {case.path} {case.other_path}")

    def delete(self, case):
        self._run(f"deltree {case.path}")


class PoolSmb(Smb):
    def past_read(self, case):
        return self.read(case, moment_of(case, _GMT) + "/")


class S3:
    def __init__(self, endpoint):
        config = Config(request_checksum_calculation="when_required", proxies={}, retries={"max_attempts": 0})
        self._client = boto3.client(
            "s3", REGION, endpoint_url=f"http://127.0.0.1:{endpoint.port}", config=config,
            aws_access_key_id=endpoint.access_key, aws_secret_access_key=endpoint.secret,
        )  # fmt: skip

    def _listed(self, operation, field, name):
        pages = self._client.get_paginator(operation).paginate(Bucket=TOP, Prefix=f"{name}/")
        return [each for page in pages for each in page.get(field, ()) if not each["Key"].endswith("/")]

    def _delete(self, objects):
        for batch in batched(objects, 1000, strict=False):
            assert "Errors" not in self._client.delete_objects(Bucket=TOP, Delete={"Objects": batch})

    def _get(self, **key):
        return self._client.get_object(Bucket=TOP, **key)["Body"].read()

    def stored(self, path):
        objects = self._listed("list_objects_v2", "Contents", Path(path).name)
        return {each["Key"].partition("/")[2]: each["Size"] for each in objects}

    def write(self, case):
        for name, content in case.files.items():
            self._client.put_object(Bucket=TOP, Key=f"{case.name}/{name}", Body=content)

    def read(self, case):
        return [self._get(Key=f"{case.name}/{name}") for name in case.files]

    def list(self, case):
        return str(self.stored(case.path))

    def copy(self, case):
        for name in case.files:
            self._client.copy_object(Bucket=TOP, Key=f"{case.other_name}/{name}", CopySource=f"{case.path}/{name}")

    def delete(self, case):
        self._delete({"Key": f"{case.name}/{name}"} for name in case.files)


class PoolS3(S3):
    def versions(self, case):
        return str(self._listed("list_object_versions", "Versions", case.name))

    def past_read(self, case):
        versions = self._listed("list_object_versions", "Versions", case.name)
        oldest = {each["Key"]: each["VersionId"] for each in versions}
        return [self._get(Key=key, VersionId=version) for key, version in oldest.items()]

    def trash(self, case):
        return str(self._listed("list_object_versions", "DeleteMarkers", case.name))

    def undelete(self, case):
        markers = self._listed("list_object_versions", "DeleteMarkers", case.name)
        self._delete({"Key": each["Key"], "VersionId": each["VersionId"]} for each in markers if each["IsLatest"])


class _Http:
    def __init__(self, url, authorization):
        self._connection = http.client.HTTPConnection(urlsplit(url).netloc, timeout=300)
        self._headers = {"Authorization": authorization}
        self._used_at = 0.0

    def _ask(self, method, path, query=None, body=None, headers=None):
        if time.monotonic() > self._used_at + 1:
            self._connection.close()  # the server may have closed it meanwhile
        target = quote(path) + (f"?{urlencode(query)}" if query else "")
        self._connection.request(method, target, body, self._headers | (headers or {}))
        answer = self._connection.getresponse()
        content = answer.read()
        assert answer.status < 400, (method, target, answer.status, content[-2000:])
        self._used_at = time.monotonic()
        return content


class WebDav(_Http):
    def write(self, case):
        for name in case.folders:
            self._ask("MKCOL", f"/{case.path}/{name}")
        for name, content in case.files.items():
            self._ask("PUT", f"/{case.path}/{name}", body=content)

    def read(self, case):
        return [self._ask("GET", f"/{case.path}/{name}") for name in case.files]

    def list(self, case):
        return str([self._ask("PROPFIND", f"/{case.path}/{name}", headers={"Depth": "1"}) for name in case.folders])

    def copy(self, case):
        self._ask("COPY", f"/{case.path}", headers={"Destination": f"/{case.other_path}"})

    def rename(self, case):
        self._ask("MOVE", f"/{case.path}", headers={"Destination": f"/{case.other_path}"})

    def delete(self, case):
        self._ask("DELETE", f"/{case.path}")


class Page(_Http):
    def _show(self, path, /, **query):
        return self._ask("GET", path, query, headers={"Accept": "text/html"}).decode()

    def _send(self, route, **fields):
        return self._ask("POST", route, body=json.dumps(fields), headers={"Content-Type": "application/json"}).decode()

    def _show_pages(self, path, /, **query):
        """Show a listing, and follow its links to the next pages."""
        pages = [self._show(path, **query)]
        while found := re.search(r'<a rel="next" href="([^"]+)"', pages[-1]):
            target = urlsplit(html.unescape(found[1]))
            pages.append(self._show(path, **dict(parse_qsl(target.query))))
        return "".join(pages)

    def write(self, case):
        for name, content in case.files.items():
            folder, base = os.path.split(f"{case.path}/{name}")
            self._ask("PUT", "/api/v1/upload", {"folder": folder, "name": base}, content)

    def read(self, case, when=""):
        return members_of(self._ask("GET", f"/content/{case.path}{when}"))

    def list(self, case):
        return "".join(self._show_pages(f"/files/{case.path}/{name}") for name in case.folders)

    def search(self, case):
        return self._show_pages(f"/files/{case.path}", q=case.word)

    def sizes(self, case):
        return self._ask("GET", f"/api/v1/files/{TOP}", {"start": case.name, "limit": 1}).decode()

    def link_add(self, case):
        case.link = re.search(r"/s/[\w-]+", self._send("/account/links", path=case.path))[0]

    def link_read(self, case):
        return members_of(self._ask("GET", case.link, {"download": ""}))

    def rename(self, case):
        self._send("/api/v1/actions/move", path=case.path, name=case.other_name)

    def snapshot_add(self, case):
        self._send("/snapshots", path=case.path, name=SNAPSHOT)

    def snapshot_browse(self, case):
        query = {"path": case.path, "name": SNAPSHOT}
        return "".join(self._show_pages("/snapshots/browse", **query, inner=name) for name in case.folders)

    def versions(self, case):
        return self._ask("GET", f"/api/v1/versions/{case.path}").decode()

    def past_read(self, case):
        return self.read(case, f"@{moment_of(case)}")

    def past_restore(self, case):
        self._send("/api/v1/actions/undelete", path=case.path, time=moment_of(case), trash_later=True)

    def snapshot_restore(self, case):
        self._send("/snapshots/restore", path=case.path, name=SNAPSHOT)

    def snapshot_remove(self, case):
        self._send("/snapshots/remove", path=case.path, name=SNAPSHOT)

    def delete(self, case):
        self._send("/api/v1/actions/remove", path=case.path)

    def trash(self, case):
        return self._show(f"/trash/{TOP}")

    def undelete(self, case):
        self._send("/api/v1/actions/undelete", path=case.path)

    def erase(self, case):
        self._send("/api/v1/actions/remove", path=case.path, now=True, typed=case.name)
