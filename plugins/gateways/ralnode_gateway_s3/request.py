"""The parser that turns an HTTP request into an `S3Request`: bucket, key, query, headers and subresource.

`app.py` calls `read_request` first. Buckets are addressed by path, as `/BUCKET/KEY`. The module also knows which query
parameters each operation on an object takes.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final
from urllib.parse import unquote_to_bytes

from ralnode_gateway_s3.errors import S3Error
from ralnode_gateway_s3.signature import Signed

PARAMETERS: Final = frozenset({
    "continuation-token", "delimiter", "encoding-type", "fetch-owner", "key-marker", "marker", "max-keys",
    "max-parts", "max-uploads", "part-number-marker", "partNumber", "prefix", "start-after", "upload-id-marker", "uploadId",
    "version-id-marker", "versionId", "x-id",
    "response-cache-control", "response-content-disposition", "response-content-encoding", "response-content-language",
    "response-content-type", "response-expires",
})  # fmt: skip
"""The ordinary query parameters. Any other name is taken as a subresource, so that `PUT key?acl` cannot replace the
file.
"""
_READING: Final = ("versionId", "partNumber", *(name for name in PARAMETERS if name.startswith("response-")))
_ALLOWED_PARAMETERS: Final[Mapping[str, tuple[str, ...]]] = {
    "file GET": _READING,
    "file HEAD": _READING,
    **{
        f"file {name}": ("versionId",)
        for name in ("DELETE", "GET attributes", "GET tagging", "PUT tagging", "DELETE tagging")
    },
    "upload PUT": ("uploadId", "partNumber"),
    "upload PUT copy": ("uploadId", "partNumber"),
    "upload POST": ("uploadId",),
    "upload DELETE": ("uploadId",),
    "upload GET": ("uploadId", "max-parts", "part-number-marker"),
}
"""The parameters of each operation on a file or upload. An operation that is not listed takes none."""
_OF_POOL: Final = frozenset({"bucket-region", "max-buckets"})
"""Parameters that are ordinary only in ListBuckets."""
_OF_LIST: Final = frozenset({"metadata"})
"""A listing parameter with which MinIO's clients ask for extra fields. They expect other servers to ignore it."""


@dataclass(frozen=True, slots=True)
class S3Request:
    """A parsed S3 request. Header names are in lower case."""

    method: str
    bucket: str
    """The bucket's name, or "" for a request about all buckets."""
    key: str
    """The object key, or "" for a request about the bucket. A folder's key ends with `/`."""
    query: Mapping[str, str]
    headers: Mapping[str, str]
    part: str
    """The subresource, such as `versioning`, or "". Several are joined by `&`, which matches no operation."""

    @property
    def path(self) -> str:
        """The path of the bucket or object in the pool."""
        return f"{self.bucket}/{self.key}".removesuffix("/")

    def number(self, name: str, default: int, largest: int) -> int:
        """Return a numeric query parameter, capped at `largest`. Raises S3Error if it is not a number."""
        text = self.query.get(name) or str(default)
        if not (text.isascii() and text.isdigit() and len(text) < 12):
            raise S3Error("InvalidArgument", f"{name} must be a number from 0 to {largest}")
        return min(int(text), largest)

    def choice(self, name: str, *allowed: str) -> str:
        """Return a query parameter in lower case, or "" if it is absent. Raises S3Error if its value is not in
        `allowed`.
        """
        text = self.query.get(name, "").lower()
        if text and text not in allowed:
            raise S3Error("InvalidArgument", f"{name} must be {' or '.join(allowed)}")
        return text

    def check_parameters(self, operation: str) -> None:
        """Raise S3Error for a parameter that this operation on a file or upload would ignore."""
        if self.key and self.query:
            self.allow_only(*_ALLOWED_PARAMETERS.get(operation, ()))

    def allow_only(self, *names: str) -> None:
        """Raise S3Error for a non-empty parameter other than `names`, or for a value that is not UTF-8."""
        for name, value in self.query.items():
            if value and name not in (*names, self.part, "x-id"):
                raise S3Error("InvalidArgument", f"The parameter {name} does not belong to this request")
            try:
                value.encode()
            except UnicodeEncodeError:
                raise S3Error("InvalidArgument", f"{name} must be UTF-8") from None


def read_request(scope: Mapping[str, Any]) -> tuple[Signed, S3Request]:
    """Return the signed parts of an ASGI request, and its meaning in S3. Raises S3Error if the path is not UTF-8."""
    headers: dict[str, str] = {}
    for name, value in scope["headers"]:
        text = value.decode("utf-8", "surrogateescape")
        found = name.decode("latin-1")
        headers[found] = f"{headers[found]},{text}" if found in headers else text
    pairs = _read_query(scope["query_string"]) if scope["query_string"] else ()
    signed = Signed(scope["method"], scope["raw_path"], pairs, headers)
    path = unquote_to_bytes(scope["raw_path"])
    try:
        bucket, _, key = path.decode().removeprefix("/").partition("/")
    except UnicodeDecodeError:
        raise S3Error("InvalidObjectName", "Names must be UTF-8") from None
    if not pairs:
        return signed, S3Request(scope["method"], bucket, key, {}, headers, "")
    query = {name: value for name, value in pairs if not name.lower().startswith("x-amz-")}
    parts = query.keys() - PARAMETERS
    if not bucket:
        parts -= _OF_POOL
    if parts & {"list-type", "versions"}:
        parts -= _OF_LIST
    return signed, S3Request(scope["method"], bucket, key, query, headers, "&".join(sorted(parts)))


def _read_query(query_string: bytes) -> tuple[tuple[str, str], ...]:
    """Return the decoded names and values of a query, in their order."""
    pairs = []
    for part in filter(None, query_string.replace(b"+", b" ").split(b"&")):
        name, _, value = (unquote_to_bytes(piece).decode("utf-8", "surrogateescape") for piece in part.partition(b"="))
        pairs.append((name, value))
    return tuple(pairs)
