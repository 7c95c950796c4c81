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
from ralnode_transport_http.dialer import CancelToken, Dialer, Link, explain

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
    """True if the request may be sent twice. Otherwise it always gets a fresh connection."""


class Exchanger:
    """Sends requests and counts their traffic. It is thread-safe."""

    def __init__(self, dialer: Dialer, traffic: Traffic) -> None:
        self._dialer = dialer
        self._traffic = traffic

    def fetch_body(
        self, peer: Peer, request: OutgoingRequest, bytes_max: int, cancel: CancelToken
    ) -> tuple[Link, bytes]:
        """Send a request, and return the link that answered and the whole body. Raise NotHeldError, PeerError or
        UnavailableError on failure.
        """
        with self.opened(peer, request, cancel) as (link, response):
            data = _read_all(link, response, bytes_max)
            self._traffic.add(link.node, received_bytes=len(data))
            return link, data

    @contextmanager
    def opened(self, peer: Peer, request: OutgoingRequest, cancel: CancelToken) -> Iterator[tuple[Link, HTTPResponse]]:
        """Send a request, and yield the link and a response with status 200, whose body the caller reads. Raise the
        same errors as `fetch_body`. The connection is reused if the body was read to its end.
        """
        link, response = self._begin(peer, request, cancel)
        is_broken = False
        try:
            _check_status(link, response)
            yield link, response
        except _BROKEN as error:
            is_broken = True
            raise _failure(link, error) from error
        finally:
            cancel.forget()
            if response.isclosed() and not response.will_close and not is_broken:
                self._dialer.put(link)
            else:
                link.abort()
                response.close()

    def _begin(self, peer: Peer, request: OutgoingRequest, cancel: CancelToken) -> tuple[Link, HTTPResponse]:
        """Send a request. If an idle link proves dead, send it once more over a fresh link."""
        fresh = not request.is_repeatable
        while True:
            link = self._dialer.take(peer, cancel, fresh=fresh)
            try:
                response = link.request(request.method, request.target, request.body)
            except _BROKEN as error:
                link.close()
                if not link.is_reused or isinstance(error, TimeoutError):
                    raise _failure(link, error) from error
                fresh = True
            else:
                self._traffic.add(link.node, sent_bytes=len(request.body))
                return link, response


def _read_all(link: Link, response: HTTPResponse, bytes_max: int) -> bytes:
    """Read the whole body. Raise PeerError if it is cut short, or as soon as it is known to exceed `bytes_max`."""
    if (response.length or 0) > bytes_max:
        raise PeerError(f"{name_of(link)} announces {response.length} bytes where {bytes_max} are allowed")
    data = response.read(bytes_max + 1)
    if len(data) > bytes_max:
        raise PeerError(f"{name_of(link)} sends more than {bytes_max} bytes")
    if response.length:
        raise PeerError(f"{name_of(link)} sent {response.length} bytes less than it announced")
    return data


def _check_status(link: Link, response: HTTPResponse) -> None:
    if response.length is None and not response.chunked:
        # Then only the end of the connection would end the body, and a cut off one would look whole.
        raise PeerError(f"{name_of(link)} answered without saying how long its answer is")
    if response.status == HTTPStatus.OK:
        return
    reason = _printable(response.read(bounds.ERROR_BODY_BYTES_MAX).decode(errors="replace"))
    if response.status == HTTPStatus.NOT_FOUND:
        raise NotHeldError(f"{name_of(link)} does not have it: {reason}")
    if response.status in {HTTPStatus.TOO_MANY_REQUESTS, HTTPStatus.SERVICE_UNAVAILABLE}:
        raise UnavailableError(f"{name_of(link)} cannot answer now: {reason}")
    raise PeerError(f"{name_of(link)} answered with status {response.status}: {reason}")


def _failure(link: Link, error: Exception) -> RalnodeError:
    if isinstance(error, TimeoutError):
        return UnavailableError(f"{name_of(link)} does not answer")
    return PeerError(f"{name_of(link)} broke off: {_printable(explain(error))}")


def name_of(link: Link) -> str:
    """Name a peer for messages, by its address and the end of its peer id."""
    return f"peer {link.address} (…{cids.peer_id(link.node)[-6:]})"


def _printable(text: str) -> str:
    """Make a peer's text safe for a terminal: one short line without control characters."""
    return "".join(char if char.isprintable() else " " for char in text[: bounds.ERROR_BODY_BYTES_MAX])
