"""The short path of the S3 gateway, which answers a GET of a small file without a task, ASGI or a response object.

It only ever sends a success. Any other request, and any failure, goes to the application in `app.py` as if the short
path did not exist. Both use the same code for the signature, the key's rights, and the headers of the response.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Any, Final

from uvicorn.protocols.http.httptools_impl import STATUS_LINE, RequestResponseCycle

from ralnode.api import Item
from ralnode.api.serve import BoundedBodyProtocol
from ralnode_gateway_s3.app import App
from ralnode_gateway_s3.download import check_condition, download_of
from ralnode_gateway_s3.errors import S3Error
from ralnode_gateway_s3.request import S3Request

_CLOSE: Final = {"connection": "close"}


class ShortPathProtocol(BoundedBodyProtocol):
    """An HTTP connection to an `App` that tries the short path first.

    It steps in where uvicorn would start a request's task. By then the limit on connections has been applied, and the
    earlier requests of this connection have been answered.
    """

    def _start_asgi_task(self, cycle: RequestResponseCycle, app: Any) -> None:
        # A client that does not read its responses must meet the flow control of the ordinary path.
        may_try = isinstance(app, App) and not self.flow.write_paused
        if not (may_try and app.read_small(cycle.scope, partial(self._take_file, cycle, app))):
            super()._start_asgi_task(cycle, app)

    def _take_file(
        self, cycle: RequestResponseCycle, app: Any, request: S3Request, found: tuple[Item, bytes] | None
    ) -> None:
        if self.transport.is_closing():
            return
        response = self._response(cycle, request, *found) if found else None
        if response is None:
            super()._start_asgi_task(cycle, app)
            return
        app.short_answer_count += 1
        cycle.response_started = cycle.response_complete = True
        self.transport.write(response)
        if not cycle.keep_alive:
            self.transport.close()
        self.on_response_complete()

    def _response(self, cycle: RequestResponseCycle, request: S3Request, item: Item, content: bytes) -> bytes | None:
        """Return the bytes of the whole response, or None if the request is to be refused."""
        try:
            is_not_modified = check_condition(request.headers, item) == 304
            status, headers, span = download_of(request, item, is_not_modified=is_not_modified)
        except S3Error:
            return None
        common = [b"%b: %b\r\n" % header for header in cycle.default_headers]
        own = _lines(headers if cycle.keep_alive else headers | _CLOSE)
        return b"".join((STATUS_LINE[status], *common, own, b"\r\n", content[span.start : span.stop]))


def _lines(headers: Mapping[str, str]) -> bytes:
    return "".join([f"{name}: {value}\r\n" for name, value in headers.items()]).encode("latin-1")
