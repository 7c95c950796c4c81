"""Works out the response to GetObject or HeadObject from the request and the object, without any IO.

`objects.py` and `short_path.py` add the content. Writes share the evaluation of conditional headers.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from ralnode.api import Item
from ralnode.api.httpconditions import status_of
from ralnode.api.httprange import Span, UnsatisfiableError, wanted_spans
from ralnode.internal.entrances.http_caching import NO_CACHE
from ralnode.internal.entrances.range_response import range_response
from ralnode_gateway_s3.checksums import PREFIX, with_type
from ralnode_gateway_s3.errors import S3Error
from ralnode_gateway_s3.facts import checksums_of, headers_of, modified_ms, to_latin1
from ralnode_gateway_s3.parts import part_checksums, part_spans
from ralnode_gateway_s3.request import S3Request

_TYPE: Final = f"{PREFIX}type"
_NOT_MODIFIED_HEADERS: Final = ("etag", "last-modified", "x-amz-version-id", "cache-control", "expires")


class Download(NamedTuple):
    """The status and headers of a response, and the bytes of the object that a GET sends with them."""

    status: int
    headers: dict[str, str]
    span: Span


def download_of(request: S3Request, item: Item, *, is_not_modified: bool) -> Download:
    """Apply a request's range or part to an object. Raises S3Error if they cannot be met.

    `is_not_modified` says that the client already has this content, so that the answer is 304.
    """
    headers, query = request.headers, request.query
    parts = part_spans(item) if "partNumber" in query else []
    is_whole = "range" not in headers and len(parts) < 2
    wants_checksums = headers.get("x-amz-checksum-mode") == "ENABLED"
    about = headers_of(item, with_checksums=is_whole and wants_checksums)
    if parts:
        about["x-amz-mp-parts-count"] = str(len(parts))
    about |= {name.removeprefix("response-"): to_latin1(query[name]) for name in query if name.startswith("response-")}
    # Programs read an object's stored headers with HEAD, and would store this default with their copies.
    if request.method == "GET" and "expires" not in about:
        about.setdefault("cache-control", NO_CACHE)
    if is_not_modified:
        return Download(304, {name: about[name] for name in _NOT_MODIFIED_HEADERS if name in about}, Span(0, 0))
    whole = Span(0, item.size_bytes)
    spans = [_part(request, parts or [whole])] if "partNumber" in query else _spans(headers, item)
    number = request.number("partNumber", 0, len(parts)) if parts else 0
    if parts and wants_checksums and (own := part_checksums(item, number)):
        about |= own | {name: kind for name, kind in with_type(checksums_of(item.facts)).items() if name == _TYPE}
    if len(spans) == 1 and spans[0].start == spans[0].stop:  # an empty part, which no range can name
        return Download(200, about | {"content-length": "0"}, spans[0])
    status, span, range_headers = range_response(spans, item.size_bytes)
    about |= range_headers
    return Download(status, about, span)


def check_condition(headers: Mapping[str, str], item: Item | None, *, is_read: bool = True) -> int:
    """Evaluate the conditional headers, and return 200 or 304. Raises S3Error instead of returning 412.

    Dates are taken at their word. `Objects.check_conditions` also asks the object's history.
    """
    etag, mtime = (item.facts.etag, modified_ms(item) / 1000) if item else (None, None)
    status = status_of(headers, etag, mtime, is_read=is_read)
    if status == 412:
        raise precondition_failed()
    return status


def precondition_failed() -> S3Error:
    return S3Error("PreconditionFailed", "The file is not what this request expects. Nothing was changed")


def _part(request: S3Request, parts: Sequence[Span]) -> Span:
    """Return the byte span of the part that `partNumber` names. Raises S3Error for an unknown part, or if a range is
    requested too.
    """
    if "range" in request.headers:
        raise S3Error("InvalidRequest", "Ask for a range or for a partNumber, not for both")
    number = request.number("partNumber", 0, 10**6)
    if not 1 <= number <= len(parts):
        raise S3Error("InvalidPart", f"partNumber must be from 1 to {len(parts)} for this file")
    return parts[number - 1]


def _spans(headers: Mapping[str, str], item: Item) -> Sequence[Span]:
    """Return the byte spans that the Range header asks for. Raises S3Error if they lie outside the file."""
    try:
        return wanted_spans(headers, item.size_bytes, f'"{item.facts.etag}"')
    except UnsatisfiableError as error:
        raise S3Error("InvalidRange", str(error)) from None
