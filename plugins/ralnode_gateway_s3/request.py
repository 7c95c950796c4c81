"""A request as S3 means it: bucket, key and what is to be done. Pure."""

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
"""Any other one is the name of something that S3 has at a bucket or file: `PUT key?acl` must not replace the file."""
_READING: Final = ("versionId", "partNumber", *(name for name in PARAMETERS if name.startswith("response-")))
_TAKEN: Final[Mapping[str, tuple[str, ...]]] = {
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
"""The parameters of operations on files and uploads. Those that are not named take none."""
_OF_POOL: Final = frozenset({"bucket-region", "max-buckets"})
_OF_LIST: Final = frozenset({"metadata"})
"""MinIO's clients offer with it to take more than S3 lists, and expect other servers to list as always."""


@dataclass(frozen=True, slots=True)
class S3Request:
    method: str
    bucket: str
    """Empty: all of them."""
    key: str
    """Empty: the bucket. Ends with `/` for folders."""
    query: Mapping[str, str]
    headers: Mapping[str, str]
    part: str
    """Of the bucket or file, such as `versioning`; else empty. Several are joined by `&`, and name no operation."""

    @property
    def path(self) -> str:
        """In the tree."""
        return f"{self.bucket}/{self.key}".removesuffix("/")

    def number(self, name: str, default: int, largest: int) -> int:
        """Of the query. Raises S3Error."""
        text = self.query.get(name) or str(default)
        if not (text.isascii() and text.isdigit() and len(text) < 12):
            raise S3Error("InvalidArgument", f"{name} must be a number from 0 to {largest}")
        return min(int(text), largest)

    def choice(self, name: str, *allowed: str) -> str:
        """Of the query, in lower case; empty if it is not there. Raises S3Error."""
        text = self.query.get(name, "").lower()
        if text and text not in allowed:
            raise S3Error("InvalidArgument", f"{name} must be {' or '.join(allowed)}")
        return text

    def check_parameters(self, operation: str) -> None:
        """Refuse what an operation on a file or upload would ignore. Raises S3Error."""
        if self.key:
            self.takes_only(*_TAKEN.get(operation, ()))

    def takes_only(self, *names: str) -> None:
        """Refuse parameters that belong to other operations, and values that are not UTF-8. Raises S3Error."""
        for name, value in self.query.items():
            if value and name not in (*names, self.part, "x-id"):
                raise S3Error("InvalidArgument", f"The parameter {name} does not belong to this request")
            try:
                value.encode()
            except UnicodeEncodeError:
                raise S3Error("InvalidArgument", f"{name} must be UTF-8") from None


def read_request(scope: Mapping[str, Any]) -> tuple[Signed, S3Request]:
    """What was signed, and what it means. Raises S3Error."""
    headers: dict[str, str] = {}
    for name, value in scope["headers"]:
        text = value.decode("utf-8", "surrogateescape")
        found = name.decode("latin-1")
        headers[found] = f"{headers[found]},{text}" if found in headers else text
    pairs = []
    for part in scope["query_string"].replace(b"+", b" ").split(b"&"):
        if part:
            name, _, value = (
                unquote_to_bytes(piece).decode("utf-8", "surrogateescape") for piece in part.partition(b"=")
            )
            pairs.append((name, value))
    signed = Signed(scope["method"], scope["raw_path"], tuple(pairs), headers)
    path = unquote_to_bytes(scope["raw_path"])
    try:
        bucket, _, key = path.decode().removeprefix("/").partition("/")
    except UnicodeDecodeError:
        raise S3Error("InvalidObjectName", "Names must be UTF-8") from None
    query = {name: value for name, value in pairs if not name.lower().startswith("x-amz-")}
    parts = query.keys() - PARAMETERS
    if not bucket:
        parts -= _OF_POOL
    if parts & {"list-type", "versions"}:
        parts -= _OF_LIST
    return signed, S3Request(scope["method"], bucket, key, query, headers, "&".join(sorted(parts)))
