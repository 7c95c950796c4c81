"""`ChannelServer` answers the calls on one channel. `Connection` hands it the bytes of a connection that a peer has
upgraded.

Calls are answered in any order. A call keeps running if its connection is lost, because it may be in the middle of a
commit. The limit on running calls therefore belongs to the peer, and not to the connection.
"""

from __future__ import annotations

import asyncio
from functools import partial
from typing import TYPE_CHECKING

from ralnode.api import NodeId, RalnodeError
from ralnode.api.roles.transport import AnsweringService
from ralnode_transport_http import bounds
from ralnode_transport_http.frames import FAILURE, RESULT, FrameParser, FrameWriter

if TYPE_CHECKING:
    from ralnode_transport_http.connection import ServerState


class ChannelServer:
    def __init__(
        self, server: ServerState, service: AnsweringService, peer: NodeId, transport: asyncio.WriteTransport
    ) -> None:
        self._server = server
        self._service = service
        self._peer = peer
        self._parser = FrameParser()
        self._writer = FrameWriter(transport)

    def feed(self, data: bytes) -> bool:
        """Start the calls that these bytes complete, and tell whether there were any. Raise PeerError for a malformed
        frame.
        """
        self._server.traffic.add(self._peer, received_bytes=len(data))
        calls = self._parser.feed(data)
        for number, method, body in calls:
            self._start(number, method, body)
        return bool(calls)

    def _start(self, number: int, method: int, body: bytes) -> None:
        if not self._server.calls.enter(self._peer):
            self._fail(number, "too many calls at once")
            return
        try:
            answer = self._service.answer_call(self._peer, method, body)
        except RalnodeError as error:
            self._server.calls.leave(self._peer)
            self._fail(number, str(error))
        else:
            answer.add_done_callback(partial(self._answer, number))

    def _answer(self, number: int, answer: asyncio.Future[bytes]) -> None:
        self._server.calls.leave(self._peer)
        if answer.cancelled():
            self._fail(number, "this node stops")
        elif (error := answer.exception()) is not None:
            if not isinstance(error, RalnodeError):
                self._server.log.error("cannot answer a call", exc_info=error)
            self._fail(number, str(error))
        elif len(result := answer.result()) > bounds.FRAME_BYTES_MAX:
            self._fail(number, "the answer is too long for a frame")
        else:
            self._writer.send(number, RESULT, result)
            self._server.traffic.add(self._peer, sent_bytes=len(result))

    def _fail(self, number: int, reason: str) -> None:
        self._writer.send(number, FAILURE, reason.encode(errors="replace")[: bounds.ERROR_BODY_BYTES_MAX])
