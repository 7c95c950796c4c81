"""The table of request headers that each S3 operation honours.

`app.py` refuses any other `x-amz-` header or condition before the operation starts. A client that asks for encryption,
for example, gets an error instead of being silently ignored.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from ralnode_gateway_s3.checksums import ALGORITHMS, PREFIX
from ralnode_gateway_s3.errors import S3Error
from ralnode_gateway_s3.facts import META
from ralnode_gateway_s3.tags import TAGGING

CONDITIONS: Final = frozenset({"if-match", "if-none-match", "if-unmodified-since"})
"""The conditional headers that HTTP defines for writes as well as reads."""
_SIGNING: Final = frozenset({
    "x-amz-algorithm", "x-amz-content-sha256", "x-amz-credential", "x-amz-date", "x-amz-expires", "x-amz-security-token",
    "x-amz-signature", "x-amz-signedheaders",
})  # fmt: skip
_EVERYWHERE: Final = _SIGNING | {
    "x-amz-decoded-content-length", "x-amz-trailer", "x-amz-sdk-checksum-algorithm", *(PREFIX + name for name in ALGORITHMS),
    "x-amz-checksum-algorithm", "x-amz-checksum-mode", "x-amz-checksum-type",
    # These only describe the client or grant the server a permission, so ignoring them is safe.
    "x-amz-api-version", "x-amz-bypass-governance-retention", "x-amz-optional-object-attributes", "x-amz-request-id",
    "x-amz-request-payer", "x-amz-te", "x-amz-user-agent",
}  # fmt: skip
_VALUES: Final[Mapping[str, tuple[str, ...]]] = {
    "x-amz-acl": ("private", "bucket-owner-full-control", "bucket-owner-read"),
    "x-amz-bucket-object-lock-enabled": ("false",),
    "x-amz-expected-bucket-owner": ("ralnode",),
    "x-amz-metadata-directive": ("COPY", "REPLACE"),
    "x-amz-object-annotation-directive": ("COPY", "EXCLUDE"),  # no object has annotations
    "x-amz-object-lock-legal-hold": ("OFF",),
    "x-amz-object-ownership": ("BucketOwnerEnforced", "BucketOwnerPreferred"),
    "x-amz-source-expected-bucket-owner": ("ralnode",),
    "x-amz-storage-class": (
        "STANDARD", "STANDARD_IA", "ONEZONE_IA", "REDUCED_REDUNDANCY", "INTELLIGENT_TIERING", "GLACIER_IR",
    ),
    "x-amz-tagging-directive": ("COPY", "REPLACE"),
}  # fmt: skip
"""Headers that are accepted only with these values, which ask for no more than the pool does anyway."""
_READ: Final = CONDITIONS | {"if-modified-since", "if-range"}
_SOURCE: Final = frozenset({"x-amz-copy-source", *(f"x-amz-copy-source-{name}" for name in _READ - {"if-range"})})
_SUPPORTED: Final[Mapping[str, frozenset[str]]] = {
    "file GET": _READ,
    "file HEAD": _READ,
    "file GET attributes": frozenset({"x-amz-object-attributes", "x-amz-max-parts", "x-amz-part-number-marker"}),
    "file PUT": CONDITIONS | {TAGGING},
    "file PUT copy": CONDITIONS | _SOURCE | {TAGGING},
    "file DELETE": CONDITIONS | {"x-amz-if-match-size", "x-amz-if-match-last-modified-time"},
    "file POST uploads": CONDITIONS | {TAGGING},
    "upload PUT copy": _SOURCE | {"x-amz-copy-source-range"},
    "upload POST": CONDITIONS | {"x-amz-mp-object-size"},
}
"""The further headers of each operation, by the operation's name in `app.py`."""
_NO_CONTENT: Final = ("x-amz-checksum-crc32", "AAAAAA==")
"""The CRC of empty content. Amazon's JavaScript SDK puts it into every presigned upload URL before it knows the
content, so it is ignored there.
"""


def from_query(query: Iterable[tuple[str, str]]) -> dict[str, str]:
    """Return the headers that a presigned URL carries as query parameters."""
    pairs = ((name.lower(), value) for name, value in query)
    return dict(
        pair for pair in pairs if pair[0].startswith("x-amz-") and pair[0] not in _SIGNING and pair != _NO_CONTENT
    )


def check_supported(operation: str, headers: Mapping[str, str]) -> None:
    """Raise S3Error for a header that this operation would ignore."""
    supported = _SUPPORTED.get(operation, frozenset())
    for name, value in headers.items():
        if name in _EVERYWHERE or name in supported or not value or name.startswith(META):
            continue
        if name in _VALUES:
            if value.lower() not in (each.lower() for each in _VALUES[name]):
                raise S3Error("NotImplemented", f"{name} can only be {' or '.join(_VALUES[name])}. Nothing was changed")
        elif name.startswith("x-amz-") or name in _READ:
            raise S3Error("NotImplemented", f"The header {name} is not supported in this request. Nothing was changed")
