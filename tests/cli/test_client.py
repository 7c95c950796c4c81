"""Streamed answers of the node, as the command line reads them."""

import io
from http.client import HTTPResponse
from types import SimpleNamespace

import pytest

from ralnode.api import UnavailableError
from ralnode.cli.client import _lines
from ralnode.control.streams import Answer


def chunked(*chunks):
    body = b"".join(b"%x\r\n%s\r\n" % (len(chunk), chunk) for chunk in chunks)
    data = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n" + body
    response = HTTPResponse(SimpleNamespace(makefile=lambda _mode: io.BufferedReader(io.BytesIO(data))))
    response.begin()
    return response


def test_a_stream_that_breaks_off_between_two_lines_is_an_error():
    assert list(_lines(chunked(b'{"a"', b": 1}\n{}\n", b""))) == [{"a": 1}, {}]
    with pytest.raises(UnavailableError):
        list(_lines(chunked(b'{"a": 1}\n')))


async def test_a_name_that_is_not_utf8_arrives():
    sent = []

    async def send(message):
        sent.append(message["body"])

    await Answer(send).line({"name": "caf\udce9"})
    assert list(_lines(chunked(*sent, b""))) == [{"name": "caf\udce9"}]
