"""The parser of requests to the IPFS gateway: path, query, headers, and the format in which the content is wanted.

`app.py` builds one `ContentRequest` for each request under /ipfs/ and passes it to the handlers. `routing.py` uses only
the helpers for headers and queries.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from types import MappingProxyType
from typing import Final
from urllib.parse import parse_qsl, quote, unquote, urlencode

from starlette.types import Scope

from ralnode.api.limits import DAG_DEPTH_MAX
from ralnode.dag import cid as cids
from ralnode.dag.errors import PathError
from ralnode.dag.path import split_path
from ralnode.dag.trustless import GatewayError
from ralnode_gateway_ipfs.answer import HEADER_CHARS_MAX

_QUERY_FIELDS_MAX: Final = 16
_LOCATION_CHARS_MAX: Final = 200
"""The longest Content-Location. With it, all headers together still stay under 2 KiB."""


class ResponseFormat(StrEnum):
    """A response format, by its name in `?format=`. FILE is the default: a file's content, or a directory's page."""

    FILE = "file"
    RAW = "raw"
    CAR = "car"
    TAR = "tar"
    DAG_JSON = "dag-json"
    DAG_CBOR = "dag-cbor"
    JSON = "json"
    CBOR = "cbor"


TYPES: Final[Mapping[str, ResponseFormat]] = {
    "application/vnd.ipld.raw": ResponseFormat.RAW,
    "application/vnd.ipld.car": ResponseFormat.CAR,
    "application/x-tar": ResponseFormat.TAR,
    "application/vnd.ipld.dag-json": ResponseFormat.DAG_JSON,
    "application/vnd.ipld.dag-cbor": ResponseFormat.DAG_CBOR,
    "application/json": ResponseFormat.JSON,
    "application/cbor": ResponseFormat.CBOR,
}


@dataclass(frozen=True, slots=True)
class ContentRequest:
    """A parsed request for content. `root` is the CID, and `names` are the path's segments below it. `by_accept` tells
    whether the Accept header chose `format`.
    """

    method: str
    path: str
    """The decoded path, beginning with `/ipfs/`."""
    raw_query: str
    query: Mapping[str, str]
    headers: Mapping[str, str]
    root: bytes
    names: list[bytes]
    format: ResponseFormat
    by_accept: bool

    @property
    def is_head(self) -> bool:
        return self.method == "HEAD"

    @property
    def only_cached(self) -> bool:
        return "only-if-cached" in self.headers.get("cache-control", "")

    @property
    def wants_page(self) -> bool:
        """Tell whether the client is a browser that accepts HTML and asks for no format or download."""
        is_explicit = "format" in self.query or self.query.get("download") == "true"
        accepts_html = "text/html" in _accepted(self.headers.get("accept", ""))
        return self.format is ResponseFormat.FILE and not is_explicit and accepts_html

    @property
    def accepts_any_type(self) -> bool:
        """Tell whether the Accept header chose the format but also allows `*/*` as a fallback."""
        return self.by_accept and "*/*" in _accepted(self.headers.get("accept", ""))

    @property
    def matches_any_etag(self) -> bool:
        """Tell whether the request has `If-None-Match: *`, which asks for 304 if the content exists at all."""
        return self.headers.get("if-none-match", "").strip() == "*"

    def matches_etag(self, etag: str) -> bool:
        """Tell whether `If-None-Match` lists this ETag, so that the answer is 304 (RFC 9110, section 13.1.2)."""
        tags = {tag.strip().removeprefix("W/") for tag in self.headers.get("if-none-match", "").split(",")}
        return etag.removeprefix("W/") in tags

    def path_headers(self, roots: list[bytes]) -> dict[str, str]:
        """Return X-Ipfs-Path and X-Ipfs-Roots, where `roots` are the CIDs along the path. A long value is left out, to
        keep all headers under 2 KiB.
        """
        headers = {"x-ipfs-path": escape_path(self.path), "x-ipfs-roots": ",".join(map(cids.to_text, roots))}
        return {name: value for name, value in headers.items() if len(value) <= HEADER_CHARS_MAX}

    def location(self, chosen: Mapping[str, str] = MappingProxyType({})) -> dict[str, str]:
        """Return the Content-Location header: a URL that gives this response whatever a client accepts.

        `chosen` holds further query parameters that the Accept header selected. The result is empty if Accept played no
        part, or if the URL is too long.
        """
        accept = self.headers.get("accept", "")
        wanted = {**self.query, "format": self.format.value, **chosen}
        if wanted == self.query and (
            not accept or all(TYPES.get(x, self.format) is self.format for x in _accepted(accept))
        ):
            return {}
        text = f"{escape_path(self.path)}?{urlencode(wanted, errors='replace')}"
        return {"content-location": text} if len(text) <= _LOCATION_CHARS_MAX else {}


def read_headers(scope: Scope) -> dict[str, str]:
    """Return the headers with their names in lower case. The values of a repeated header are joined with commas."""
    found: dict[str, str] = {}
    for name, value in scope["headers"]:
        key = name.decode("latin-1").lower()
        text = value.decode("latin-1")
        found[key] = f"{found[key]}, {text}" if key in found else text
    return found


def read_query(scope: Scope) -> dict[str, str]:
    """Return the query parameters. Raises GatewayError if there are too many."""
    try:
        return dict(
            parse_qsl(scope["query_string"].decode("latin-1"), keep_blank_values=True, max_num_fields=_QUERY_FIELDS_MAX)
        )
    except ValueError:
        raise GatewayError(400, f"more than {_QUERY_FIELDS_MAX} parameters") from None


def read_content_request(scope: Scope) -> ContentRequest:
    """Parse a request whose path begins with /ipfs/. Raises GatewayError with 400 if it is invalid, and 406 for an
    unsupported format.
    """
    path = unquote(scope["raw_path"].decode("latin-1").partition("?")[0], errors="surrogateescape")
    query, headers = read_query(scope), read_headers(scope)
    if scope["method"] == "HEAD":
        headers.pop("range", None)  # Range is not defined for HEAD (RFC 9110 section 14.2)
    if headers.get("service-worker", "") == "script":
        raise GatewayError(400, "a service worker cannot be registered under /ipfs/: it would govern all content here")
    text, _, below = path.removeprefix("/ipfs/").partition("/")
    if "\0" in path or ".." in below.split("/"):
        raise GatewayError(400, "a path does not contain .. or NUL")
    try:
        root, names = cids.parse(text), split_path(below)
    except (ValueError, PathError) as error:
        raise GatewayError(400, f"the path cannot be read: {error}") from None
    if len(names) > DAG_DEPTH_MAX:
        raise GatewayError(400, f"a path of more than {DAG_DEPTH_MAX} parts")
    format, by_accept = choose_format(query, headers.get("accept", ""))
    return ContentRequest(
        scope["method"], path, scope["query_string"].decode("latin-1"), query, headers, root, names, format, by_accept
    )


def choose_format(query: Mapping[str, str], accept: str) -> tuple[ResponseFormat, bool]:
    """Return the response format, and whether Accept chose it. `?format=` takes precedence (IPIP-523). Raises
    GatewayError with 406 for an unsupported format.
    """
    wanted = query.get("format")
    if wanted is not None:
        if wanted == ResponseFormat.FILE or wanted not in set(ResponseFormat):
            raise GatewayError(406, f"format {wanted[:40]!r} is not served here")
        return ResponseFormat(wanted), False
    for name in _accepted(accept):
        if name in TYPES:
            return TYPES[name], True
        if name in ("text/html", "*/*", "text/*"):
            return ResponseFormat.FILE, False
        if name.startswith("application/vnd.ip"):
            raise GatewayError(406, f"{name[:60]} is not served here")
    return ResponseFormat.FILE, False


def prefers(accept: str, name: str, to: str) -> bool:
    """Tell whether an Accept header prefers the media type `name` to the type `to`."""
    return next((found for found in _accepted(accept) if found in (name, to)), to) == name


def _accepted(accept: str) -> list[str]:
    """Return the media types of an Accept header, most preferred first, without those of weight zero."""
    found = []
    for part in accept.split(",")[:32]:
        name, *parameters = (piece.strip().lower() for piece in part.split(";"))
        quality = next((p[2:] for p in parameters if p.startswith("q=")), "1")
        try:
            weight = float(quality)
        except ValueError:
            weight = 0.0
        if name and weight > 0:
            found.append((weight, name))
    return [name for _, name in sorted(found, key=lambda entry: -entry[0])]


def escape_path(path: str) -> str:
    """Percent-encode a path, so that it is safe in a URL, a header and HTML."""
    return quote(path.encode("utf-8", "surrogateescape"), safe="/!$()*+,;=:@-._~")
