"""`Exchanger` performs one blocking HTTP request to a peer, in a worker thread of `HttpTransport`. It takes a
connection from the `Dialer`, retries once if an idle connection was dead, and turns statuses and failures into the
errors of the transport role.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http import HTTPStatus
from http.client import HTTPException, HTTPResponse
from typing import Final

from ralnode.api import Peer, PeerError, RalnodeError, UnavailableError
from ralnode.dag import cid as cids
from ralnode_transport_http import bounds
from ralnode_transport_http.admission import Traffic
from ralnode_transport_http.dialer import CancelToken, Dialer, PeerConnection, explain

_BROKEN: Final = (OSError, HTTPException, ValueError)
"""The exceptions that mean a failed connection or a response that is not HTTP. http.client lets some ValueErrors
through.
"""


class NotHeldError(UnavailableError):
    """The peer does not have what it was asked for (status 404)."""


@dataclass(frozen=True, slots=True)
class OutgoingRequest:
    """An HTTP request to send."""

    method: str
    target: str
    body: bytes = b""
    is_repeatable: bool = True
    """Whether the request may be sent twice. Otherwise it always gets a fresh connection."""


class Exchanger:
    """Sends requests and counts their traffic. It is thread-safe."""

    def __init__(self, dialer: Dialer, traffic: Traffic) -> None:
        self._dialer = dialer
        self._traffic = traffic

    def fetch_body(
        self, peer: Peer, request: OutgoingRequest, bytes_max: int, cancel: CancelToken
    ) -> tuple[PeerConnection, bytes]:
        """Send a request, and return the connection that answered and the whole body. Raise NotHeldError, PeerError or
        UnavailableError on failure.
        """
        with self.opened(peer, request, cancel) as (connection, response):
            data = _read_all(connection, response, bytes_max)
            self._traffic.add(connection.node, received_bytes=len(data))
            return connection, data

    @contextmanager
    def opened(
        self, peer: Peer, request: OutgoingRequest, cancel: CancelToken
    ) -> Iterator[tuple[PeerConnection, HTTPResponse]]:
        """Send a request, and yield the connection and a response with status 200, whose body the caller reads. Raise
        the same errors as `fetch_body`. The connection is reused if the body was read to its end.
        """
        connection, response = self._begin(peer, request, cancel)
        is_broken = False
        try:
            _check_status(connection, response)
            yield connection, response
        except _BROKEN as error:
            is_broken = True
            raise _failure(connection, error) from error
        finally:
            cancel.unwatch()
            if response.isclosed() and not response.will_close and not is_broken:
                self._dialer.put(connection)
            else:
                connection.abort()
                response.close()

    def _begin(self, peer: Peer, request: OutgoingRequest, cancel: CancelToken) -> tuple[PeerConnection, HTTPResponse]:
        """Send a request. If an idle connection proves dead, send it once more over a fresh connection."""
        fresh = not request.is_repeatable
        while True:
            connection = self._dialer.take(peer, cancel, fresh=fresh)
            try:
                response = connection.request(request.method, request.target, request.body)
            except _BROKEN as error:
                connection.close()
                if not connection.is_reused or isinstance(error, TimeoutError):
                    raise _failure(connection, error) from error
                fresh = True
            else:
                self._traffic.add(connection.node, sent_bytes=len(request.body))
                return connection, response


def _read_all(connection: PeerConnection, response: HTTPResponse, bytes_max: int) -> bytes:
    """Read the whole body. Raise PeerError if it is cut short, or as soon as it is known to exceed `bytes_max`."""
    if (response.length or 0) > bytes_max:
        raise PeerError(f"{name_of(connection)} announces {response.length} bytes where {bytes_max} are allowed")
    data = response.read(bytes_max + 1)
    if len(data) > bytes_max:
        raise PeerError(f"{name_of(connection)} sends more than {bytes_max} bytes")
    if response.length:
        raise PeerError(f"{name_of(connection)} sent {response.length} bytes less than it announced")
    return data


def _check_status(connection: PeerConnection, response: HTTPResponse) -> None:
    if response.length is None and not response.chunked:
        # Then only the end of the connection would end the body, and a cut off one would look whole.
        raise PeerError(f"{name_of(connection)} answered without saying how long its answer is")
    if response.status == HTTPStatus.OK:
        return
    reason = printable(response.read(bounds.ERROR_BODY_BYTES_MAX).decode(errors="replace"))
    if response.status == HTTPStatus.NOT_FOUND:
        raise NotHeldError(f"{name_of(connection)} does not have it: {reason}")
    if response.status in {HTTPStatus.TOO_MANY_REQUESTS, HTTPStatus.SERVICE_UNAVAILABLE}:
        raise UnavailableError(f"{name_of(connection)} cannot answer now: {reason}")
    raise PeerError(f"{name_of(connection)} answered with status {response.status}: {reason}")


def _failure(connection: PeerConnection, error: Exception) -> RalnodeError:
    if isinstance(error, TimeoutError):
        return UnavailableError(f"{name_of(connection)} does not answer")
    return PeerError(f"{name_of(connection)} broke off: {printable(explain(error))}")


def name_of(connection: PeerConnection) -> str:
    """Name a peer for messages, by its address and the end of its peer id."""
    return f"peer {connection.address} (…{cids.peer_id(connection.node)[-6:]})"


def printable(text: str) -> str:
    """Make a peer's text safe for a terminal: one short line without control characters."""
    return "".join(char if char.isprintable() else " " for char in text[: bounds.ERROR_BODY_BYTES_MAX])
