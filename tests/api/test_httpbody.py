import asyncio
from typing import Any

import pytest
from starlette.datastructures import Headers

from ralnode.api.httpbody import DISCARDED_BYTES_MAX, Body, BrokenOffError


def body(*messages: dict[str, Any], **headers: str) -> Body:
    left = list(messages)

    async def receive() -> dict[str, Any]:
        if not left:
            await asyncio.Event().wait()
        return left.pop(0)

    return Body(receive, Headers({name.replace("_", "-"): value for name, value in headers.items()}))


def piece(data: bytes, *, more: bool = True) -> dict[str, Any]:
    return {"type": "http.request", "body": data, "more_body": more}


GONE = {"type": "http.disconnect"}


async def test_pieces_come_until_the_last_one() -> None:
    found = body(piece(b"ab"), piece(b""), piece(b"c", more=False), GONE, content_length="3")
    assert (found.size_bytes, found.is_read) == (3, False)
    assert [each async for each in found.pieces()] == [b"ab", b"c"]
    assert found.is_read


@pytest.mark.parametrize("headers", [{"content_length": "3"}, {"transfer_encoding": "chunked"}])
async def test_a_client_that_has_gone_has_not_sent_everything(headers: dict[str, str]) -> None:
    with pytest.raises(BrokenOffError):
        await body(piece(b"ab"), GONE, **headers).whole(10)


async def test_a_client_that_stands_still_has_gone(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ralnode.api.httpbody.PIECE_SECONDS_MAX", 0.01)
    with pytest.raises(BrokenOffError):
        await body(piece(b"ab"), content_length="3").whole(10)


async def test_a_document_may_be_too_large() -> None:
    assert await body(piece(b"abc", more=False), content_length="3").whole(3) == b"abc"
    assert await body(piece(b"abc", more=False), content_length="3").whole(2) is None


async def test_nothing_is_left_for_the_next_request() -> None:
    assert await body().discard()
    assert await body(piece(b"ab"), piece(b"c", more=False), content_length="3").discard()


async def test_a_large_body_is_not_waited_for() -> None:
    assert not await body(content_length=str(DISCARDED_BYTES_MAX + 1)).discard()
    endless = [piece(b"x" * (DISCARDED_BYTES_MAX // 2))] * 4
    assert not await body(*endless, transfer_encoding="chunked").discard()


async def test_a_client_that_waits_for_us_is_not_told_to_send() -> None:
    assert not await body(content_length="3", expect="100-continue").discard()


async def test_a_body_that_nobody_wants_is_not_waited_for_long(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ralnode.api.httpbody.DISCARDING_SECONDS_MAX", 0.01)
    assert not await body(piece(b"a"), content_length="9999").discard()
