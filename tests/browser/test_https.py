"""Chromium and curl trust the pool's root for the pool's name, and for nothing else that its key might sign."""

from __future__ import annotations

import os
import shutil
import subprocess
import threading
from datetime import UTC, datetime
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest

from ralnode.api.serve import load_tls
from ralnode_address.authority import make_authority, make_leaf, pem_of

pytestmark = [
    pytest.mark.release,
    pytest.mark.skipif(
        not shutil.which("certutil"), reason="certutil is not installed (apt-get install libnss3-tools)"
    ),
]


@pytest.mark.parametrize(("name", "is_trusted"), [("home.local", True), ("bank.test", False)])
def test_the_root_vouches_only_for_the_pools_name(chromium, tmp_path, name, is_trusted):
    now, root_file, leaf_file = datetime.now(UTC), tmp_path / "root.crt", tmp_path / "leaf.pem"
    root, intermediate = make_authority("home.local", now)
    root_file.write_bytes(pem_of(root))
    leaf_file.write_bytes(make_leaf(name, intermediate, now).pem + pem_of(intermediate.certificate))
    store = tmp_path / ".pki/nssdb"
    store.mkdir(parents=True)
    subprocess.run(["certutil", "-d", f"sql:{store}", "-A", "-t", "C,,", "-n", "pool", "-i", root_file], check=True)
    browser = chromium.browser_type.launch(
        executable_path=shutil.which("chromium") or shutil.which("chromium-browser"),
        args=["--no-sandbox", "--no-proxy-server", "--host-resolver-rules=MAP * 127.0.0.1"],
        env={**os.environ, "HOME": str(tmp_path)},
    )
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=store)) as server:
        server.socket = load_tls(leaf_file).wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever).start()
        url = f"https://{name}:{server.server_port}/"
        try:
            curl = ["curl", "-s", "--noproxy", "*", "--connect-to", "::127.0.0.1:", "--cacert", root_file, url]
            assert subprocess.run(curl, check=False).returncode == (0 if is_trusted else 60)
            if is_trusted:
                assert browser.new_page().goto(url).ok
            else:
                with pytest.raises(Exception, match="ERR_CERT"):
                    browser.new_page().goto(url)
        finally:
            browser.close()
            server.shutdown()
