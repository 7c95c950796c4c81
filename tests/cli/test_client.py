"""Streamed answers of the node, as the command line reads them."""

import io
import socket
from pathlib import Path
from unittest.mock import Mock

import pytest

from ralnode.api import UnavailableError
from ralnode.cli.client import NodeClient, _lines
from ralnode.cli.connection import Response
from ralnode.control.streams import Answer


def chunked(*chunks):
    body = b"".join(b"%x\r\n%s\r\n" % (len(chunk), chunk) for chunk in chunks)
    data = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n" + body
    return Response(io.BytesIO(data))


@pytest.mark.parametrize(
    "whole",
    [
        b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello",
        b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n2\r\nhe\r\n3\r\nllo\r\n0\r\n",
    ],
)
def test_a_response_that_breaks_off_at_any_byte_is_an_error(whole):
    assert Response(io.BytesIO(whole)).read() == b"hello"
    for length in range(len(whole)):
        with pytest.raises(ConnectionError, match="broke off"):
            Response(io.BytesIO(whole[:length])).read()


@pytest.mark.parametrize(
    "data",
    [
        b"SSH-2.0\r\n",
        b"x" * 70_000,
        b"HTTP/1.1 OK\r\n\r\n",
        b"HTTP/1.1 200 OK\r\n" + b"a: b\r\n" * 200,
        b"HTTP/1.1 200 OK\r\ncontent-length: -1\r\n\r\n",
        b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n1\r\nab\r\n0\r\n\r\n",
    ],
    ids=["other protocol", "endless line", "no status", "endless head", "negative length", "long chunk"],
)
def test_a_malformed_response_is_an_error(data):
    with pytest.raises(ConnectionError, match=r"not HTTP|too many|too long"):
        Response(io.BytesIO(data)).read()


def test_a_path_that_would_end_the_request_line_is_refused(tmp_path):
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(tmp_path / "s"))
        listener.listen()
        with pytest.raises(ValueError, match="percent-encoded"):
            NodeClient([tmp_path / "s"]).post("/a\r\nb", {}, {})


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


@pytest.mark.parametrize("name", ["mv", "rm", "undelete", "status", "preview"])
def test_a_command_on_a_whole_folder_waits_for_as_long_as_the_node_works(name, monkeypatch):
    connect = Mock(side_effect=LookupError)
    monkeypatch.setattr("ralnode.cli.client.Connection", connect)
    with pytest.raises(LookupError):
        NodeClient([Path("socket")]).command(name)
    assert connect.call_args.args[1] == (120 if name in ("status", "preview") else None)
