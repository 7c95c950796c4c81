"""Parses and validates the URL of a trustless IPFS gateway, or of a document, that a node is to fetch from.

It also checks redirects. It opens no connection.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final
from urllib.parse import urljoin, urlsplit

from ralnode.api import PeerError, UsageError
from ralnode.api.credentials import redacted

URL_CHARS_MAX: Final = 2048
_PORTS: Final = {"http": 80, "https": 443}


@dataclass(frozen=True, slots=True)
class GatewayAddress:
    """A validated HTTP or HTTPS URL without credentials.

    For a gateway, `path` is the prefix before `/ipfs/`. For a document or a redirect it is the whole path with the
    query.
    """

    scheme: str
    host: str
    port: int
    path: str = ""

    @classmethod
    def parse(cls, url: str) -> GatewayAddress:
        """Parse a gateway's base URL, dropping a trailing `/ipfs`. Raises UsageError."""
        found = cls._read(url)
        if found is None or "?" in url or "#" in url or "@" in url:
            raise UsageError(
                f"{redacted(url)[:200]!r} is not the address of a gateway; it looks like http://192.168.1.10:8080"
            )
        path = found.path.rstrip("/").removesuffix("/ipfs")
        return cls(found.scheme, found.host, found.port, path)

    @classmethod
    def of_document(cls, url: str) -> GatewayAddress:
        """Parse a document's URL, keeping its whole path and query. Raises UsageError."""
        found = cls._read(url)
        if found is None:
            raise UsageError(
                f"{redacted(url)[:200]!r} is no address that can be fetched; it looks like https://example.org/sources.json"
            )
        return found

    def redirected(self, asked: str, location: str) -> GatewayAddress:
        """Return the target of a redirect from the path `asked` to `location`.

        Raises PeerError if the target is invalid or leads from HTTPS to HTTP.
        """
        url = urljoin(f"{self.origin}{asked}", location)
        found = self._read(url)
        if found is None:
            raise PeerError(f"{self} redirects to {location[:200]!r}, which is no address")
        if self.scheme == "https" and found.scheme != "https":
            raise PeerError(f"{self} redirects away from TLS to {found}; refused")
        return found

    @classmethod
    def _read(cls, url: str) -> GatewayAddress | None:
        is_plain = url.isascii() and url.isprintable() and " " not in url and len(url) <= URL_CHARS_MAX
        try:
            parts = urlsplit(url)
            port = parts.port
            (parts.hostname or "").encode("idna")  # refuses empty or overlong labels, as the DNS lookup would
        except ValueError:
            return None
        if not is_plain or parts.scheme not in _PORTS or not parts.hostname or port == 0 or parts.username is not None:
            return None
        query = f"?{parts.query}" if parts.query else ""
        return cls(parts.scheme, parts.hostname, port or _PORTS[parts.scheme], parts.path + query)

    @property
    def origin(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        port = "" if self.port == _PORTS[self.scheme] else f":{self.port}"
        return f"{self.scheme}://{host}{port}"

    def __str__(self) -> str:
        return self.origin + self.path
