"""The page from which a device installs the pool's root certificate. It needs no sign-in, because a password should
be typed only once the device trusts the pool.
"""

from __future__ import annotations

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from ralnode.api import NotFoundError
from ralnode.internal.entrances.pool_address import PoolAddress
from ralnode_ui_web.hosts import Hosts
from ralnode_ui_web.replies import NO_STORE, Replies


class CertificateViews:
    """The routes /certificate and /certificate.crt."""

    def __init__(self, hosts: Hosts, replies: Replies) -> None:
        self._hosts = hosts
        self._replies = replies

    def routes(self) -> list[Route]:
        return [Route("/certificate", self.show), Route("/certificate.crt", self.download)]

    async def show(self, request: Request) -> Response:
        """Explain the steps. The fingerprint is left out, because whoever forged the download could forge it too."""
        return self._replies.page(request, "certificate.html", pool=self._certified_address())

    async def download(self, _request: Request) -> Response:
        pool = self._certified_address()
        headers = NO_STORE | {"Content-Disposition": f'inline; filename="{pool.name}.crt"'}
        return Response(pool.root_pem, headers=headers, media_type="application/x-x509-ca-cert")

    def _certified_address(self) -> PoolAddress:
        if not self._hosts.pool.root_pem:
            raise NotFoundError("this pool has no certificate. Its owner can make one with `ralnode https enable`")
        return self._hosts.pool
