"""The verification of AWS Signature Version 4, which proves who sent a request and that it is unchanged.

`app.py` calls `read_claim`, looks up the access key's secret, and calls `check`. The module does no IO. See
https://docs.aws.amazon.com/AmazonS3/latest/API/sig-v4-authenticating-requests.html
"""

from __future__ import annotations

import hashlib
import hmac
from collections.abc import Mapping
from datetime import UTC, datetime
from functools import lru_cache
from typing import Final, NamedTuple
from urllib.parse import quote, unquote_to_bytes

from ralnode_gateway_s3.errors import S3Error

UNSIGNED: Final = "UNSIGNED-PAYLOAD"
ALGORITHM: Final = "AWS4-HMAC-SHA256"
SKEW_SECONDS_MAX: Final = 900
"""The allowed clock difference, the same as Amazon's. A recorded request can be replayed for this long."""
PRESIGNED_SECONDS_MAX: Final = 7 * 86_400
_IN_QUERY: Final = "X-Amz-Signature"


class Signed(NamedTuple):
    """The parts of a request that a signature covers: the path with its escapes, the decoded query, and the headers
    with names in lower case.
    """

    method: str
    raw_path: bytes
    query: tuple[tuple[str, str], ...]
    headers: Mapping[str, str]


class Claim(NamedTuple):
    """The access key and signature that a request presents, not yet verified."""

    access_key: str
    scope: str
    """The credential scope, `DATE/REGION/s3/aws4_request`."""
    signed_headers: tuple[str, ...]
    signature: str
    date: str


class Signer:
    """The signer for one secret and scope. It also verifies a chunked body, in which each signature depends on the
    previous one, so chunks must be passed in order.
    """

    def __init__(self, secret: str, claim: Claim) -> None:
        self._keyed = _keyed(secret, claim.scope)
        self._about = f"{claim.date}\n{claim.scope}"
        self._previous = claim.signature

    def sign(self, canonical_request: str) -> str:
        digest = hashlib.sha256(canonical_request.encode("utf-8", "surrogateescape")).hexdigest()
        return self._sign(f"{ALGORITHM}\n{self._about}\n{digest}")

    def is_next_chunk(self, signature: str, chunk_sha256: str) -> bool:
        nothing = hashlib.sha256().hexdigest()
        return self._is_next(signature, f"{ALGORITHM}-PAYLOAD", f"{nothing}\n{chunk_sha256}")

    def is_trailer(self, signature: str, trailer: bytes) -> bool:
        return self._is_next(signature, f"{ALGORITHM}-TRAILER", hashlib.sha256(trailer).hexdigest())

    def _is_next(self, signature: str, kind: str, rest: str) -> bool:
        expected = self._sign(f"{kind}\n{self._about}\n{self._previous}\n{rest}")
        self._previous = expected
        return hmac.compare_digest(expected.encode(), signature.encode("utf-8", "replace"))

    def _sign(self, text: str) -> str:
        mac = self._keyed.copy()
        mac.update(text.encode())
        return mac.hexdigest()


@lru_cache(maxsize=64)
def _keyed(secret: str, scope: str) -> hmac.HMAC:
    """Return an HMAC with the derived signing key, which is the same for a client's whole day. It is cached, so callers
    must copy it before use.
    """
    key = f"AWS4{secret}".encode()
    for part in scope.split("/"):
        key = hmac.digest(key, part.encode(), "sha256")
    return hmac.new(key, digestmod="sha256")


def read_claim(request: Signed, now_seconds: float) -> Claim:
    """Read the claim from the `Authorization` header or a presigned URL. Raises S3Error if it is missing, malformed or
    not valid at this time.
    """
    query = dict(request.query)
    if _IN_QUERY in query:
        return _presigned(query, now_seconds)
    if "AWSAccessKeyId" in query or request.headers.get("authorization", "").startswith("AWS "):
        raise S3Error(
            "InvalidRequest", "Only Signature Version 4 is supported: set the region to `ralnode` in your program"
        )
    algorithm, _, rest = request.headers.get("authorization", "").partition(" ")
    if algorithm != ALGORITHM:
        raise S3Error("AccessDenied", "Requests must be signed with a key that `ralnode key add` gives")
    fields = dict(part.strip().partition("=")[::2] for part in rest.split(","))
    date = request.headers.get("x-amz-date", "")
    claim = _claim(fields.get("Credential", ""), fields.get("SignedHeaders", ""), fields.get("Signature", ""), date)
    if abs(_seconds(date) - now_seconds) > SKEW_SECONDS_MAX:
        raise S3Error(
            "RequestTimeTooSkewed",
            "The clocks of this program's machine and of the node differ by more than 15 minutes",
        )
    return claim


def check(request: Signed, claim: Claim, secret: str) -> Signer:
    """Verify a request's signature, and return the signer for the chunks of its body. Raises S3Error if the signature
    is wrong or omits a required header.
    """
    unsigned = {name for name in request.headers if name.startswith("x-amz-")} - set(claim.signed_headers)
    if "host" not in claim.signed_headers or unsigned:
        raise S3Error("AccessDenied", f"There are headers that are not signed: {', '.join(sorted(unsigned)) or 'host'}")
    signer = Signer(secret, claim)
    expected = signer.sign(canonical_request(request, claim))
    if not hmac.compare_digest(expected.encode(), claim.signature.encode("utf-8", "replace")):
        raise S3Error(
            "SignatureDoesNotMatch", "The secret key is wrong, or something between you and the node changes requests"
        )
    return signer


def canonical_request(request: Signed, claim: Claim) -> str:
    """Return the canonical form of a request, which is what gets signed. The path is decoded and escaped again, because
    clients differ in what they escape.
    """
    path = quote(unquote_to_bytes(request.raw_path), safe="/")
    query_text = _canonical_query(request.query) if request.query else ""
    headers = "".join([f"{name}:{' '.join(request.headers.get(name, '').split())}\n" for name in claim.signed_headers])
    payload = request.headers.get("x-amz-content-sha256", UNSIGNED)
    return "\n".join((request.method, path, query_text, headers, ";".join(claim.signed_headers), payload))


def _canonical_query(pairs: tuple[tuple[str, str], ...]) -> str:
    query = sorted(
        (quote(name, safe="", errors="surrogateescape"), quote(value, safe="", errors="surrogateescape"))
        for name, value in pairs
        if name != _IN_QUERY
    )
    return "&".join(f"{name}={value}" for name, value in query)


def _presigned(query: Mapping[str, str], now_seconds: float) -> Claim:
    date, expires = query.get("X-Amz-Date", ""), query.get("X-Amz-Expires", "")
    claim = _claim(query.get("X-Amz-Credential", ""), query.get("X-Amz-SignedHeaders", ""), query[_IN_QUERY], date)
    if not (expires.isascii() and expires.isdigit() and 0 < int(expires[:9]) <= PRESIGNED_SECONDS_MAX):
        raise S3Error("AuthorizationHeaderMalformed", "X-Amz-Expires must be from 1 to 604800 seconds")
    age = now_seconds - _seconds(date)
    if not -SKEW_SECONDS_MAX <= age <= int(expires):
        raise S3Error("AccessDenied", "This link has expired" if age > 0 else "This link is not valid yet")
    return claim


def _claim(credential: str, headers: str, signature: str, date: str) -> Claim:
    access_key, _, scope = credential.partition("/")
    parts = scope.split("/")
    if len(parts) != 4 or parts[2:] != ["s3", "aws4_request"] or parts[0] != date[:8] or not signature:
        raise S3Error("AuthorizationHeaderMalformed", "The credential must be KEY/DATE/REGION/s3/aws4_request")
    return Claim(access_key, scope, tuple(headers.split(";")), signature, date)


@lru_cache(maxsize=16)
def _seconds(date: str) -> float:
    """Return a request's date in Unix seconds. It is cached, because all requests of one second have the same date."""
    try:
        return datetime.fromisoformat(date).replace(tzinfo=UTC).timestamp()
    except ValueError:
        raise S3Error("AccessDenied", "X-Amz-Date is missing or malformed") from None
