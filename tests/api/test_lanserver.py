"""A gateway whose code cannot be imported is reported as failing, and does not keep the node from starting."""

import logging
from types import SimpleNamespace

import pytest

from ralnode.api import LocalError
from ralnode.api.lanserver import LanServer
from ralnode.api.serve import AsgiServer, Limits


async def test_a_failed_import_is_reported_by_wait_and_tried_again():
    failures = [ImportError("its file was replaced")]

    async def app(scope, receive, send):
        pass

    def build():
        if failures:
            raise failures.pop()
        return AsgiServer(app, Limits(1, 0.1))

    options = SimpleNamespace(port=0, tls_port=0, tls_certificate="", tls_key="")
    server = LanServer("s3", options, build, lambda: "127.0.0.1", logging.getLogger())
    await server.start()
    with pytest.raises(LocalError, match="cannot load the code of the s3 gateway: its file was replaced"):
        await server.wait()
    await server.stop()

    await server.start()
    assert server.listening().port
    await server.stop()
