"""`offsite setup` tells a missing repository from one that it cannot reach, with an old and a new restic."""

import os
import subprocess
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pytest
from interop.restic_keys import PASSWORD
from interop.tools import tool
from waits import LIMIT_SECONDS, free_port

from ralnode.api import LocalError
from ralnode.internal.system.layout import Layout
from ralnode.internal.system.unit_copy import Output
from ralnode_offsite.setup import repository
from ralnode_offsite.setup.credentials import gather
from ralnode_offsite.variables import SetupFiles

ANSWERS = {
    "wrong-secret": (403, "SignatureDoesNotMatch", "The request signature we calculated does not match yours."),
    "wrong-id": (403, "InvalidAccessKeyId", "The AWS Access Key Id you provided does not exist in our records."),
    "new-bucket": (404, "NoSuchBucket", "The specified bucket does not exist"),
}


class Provider(BaseHTTPRequestHandler):
    """An S3 server whose answer depends only on the bucket's name."""

    def do_GET(self):
        status, code, message = ANSWERS[self.path.split("/")[1]]
        body = f"<Error><Code>{code}</Code><Message>{message}</Message></Error>".encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@pytest.fixture(scope="module")
def provider():
    with ThreadingHTTPServer(("127.0.0.1", 0), Provider) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        yield f"s3:http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.fixture(params=["restic", "restic-0.18"])
def run_restic(request, tmp_path):
    (tmp_path / "restic").symlink_to(tool(request.param))
    environment = {**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}"}

    def run(words):
        line = ["timeout", str(LIMIT_SECONDS), sys.executable, "-m", "ralnode", *words[1:]]
        done = subprocess.run(line, capture_output=True, text=True, env=environment)
        assert done.returncode != 124, "restic kept retrying"
        return Output(done.stdout, done.stderr, has_failed=done.returncode != 0)

    return run


@pytest.fixture
def open_or_create(tmp_path, monkeypatch):
    """Return a function that sets up an address. `run` opens the repository, and creating one always succeeds."""
    (tmp_path / "password").write_text(PASSWORD)
    (tmp_path / "keys").write_text("AWS_ACCESS_KEY_ID=our-id\nAWS_SECRET_ACCESS_KEY=our-secret\n")
    monkeypatch.setattr(repository, "_STAGING_FOLDER", tmp_path)

    def attempt(address, run):
        def run_in_copy(_unit, _settings, words, _scratch):
            return Output("", "", has_failed=False) if "init" in words else run(words)

        monkeypatch.setattr(repository, "run_in_copy", run_in_copy)
        files = SetupFiles.beside(tmp_path / "ralnode.toml")
        credentials = gather(address, files, tmp_path / "keys", tmp_path / "password")
        return repository.open_or_create(Layout(tmp_path), "", credentials, None)

    return attempt


@pytest.mark.slow
@pytest.mark.parametrize("bucket", ["wrong-secret", "wrong-id"])
def test_a_wrong_key_is_reported_in_the_providers_words(open_or_create, run_restic, provider, bucket):
    with pytest.raises(LocalError, match="cannot open") as failure:
        open_or_create(f"{provider}/{bucket}", run_restic)
    assert ANSWERS[bucket][2] in " ".join(failure.value.__notes__)


@pytest.mark.slow
def test_a_closed_port_is_reported(open_or_create, run_restic):
    with pytest.raises(LocalError, match="cannot open") as failure:
        open_or_create(f"s3:http://127.0.0.1:{free_port()}/pool", run_restic)
    assert "connection refused" in " ".join(failure.value.__notes__)


@pytest.mark.slow
def test_a_missing_bucket_is_created(open_or_create, run_restic, provider):
    assert open_or_create(f"{provider}/new-bucket", run_restic)


def test_a_time_out_is_not_taken_for_a_missing_repository(open_or_create):
    errors = "Fatal: unable to open config file: context canceled\nIs there a repository at the following location?\n"
    with pytest.raises(LocalError, match="cannot open"):
        open_or_create("s3:http://127.0.0.1/not-found", lambda _: Output("", f"{errors}s3:not found", has_failed=True))
