"""The gateway imports its application for the first request, and survives a failure of that import."""

import asyncio
import sys
from http.client import HTTPConnection


def status_of_options(port):
    connection = HTTPConnection("127.0.0.1", port)
    try:
        connection.request("OPTIONS", "/ipfs/")
        return connection.getresponse().status
    finally:
        connection.close()


async def test_a_failed_import_fails_one_request_and_is_tried_again(gateway, monkeypatch, caplog):
    port = gateway.listening().port
    with monkeypatch.context() as patch:
        patch.setitem(sys.modules, "ralnode_gateway_ipfs.app", None)
        assert await asyncio.to_thread(status_of_options, port) == 500
    assert "cannot load the gateway's code" in caplog.text
    assert await asyncio.to_thread(status_of_options, port) == 204
