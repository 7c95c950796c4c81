"""The errors of the S3 gateway: S3's error codes with their HTTP statuses, and the mapping from ralnode's own errors.

Clients act on the code, and people read the message. `call.refuse` turns an error into a response.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from ralnode.api import (
    BadNameError,
    ChangedError,
    NotFoundError,
    OccupiedError,
    RalnodeError,
    RefusedError,
    StorageFullError,
    UnavailableError,
    UsageError,
)

_CODES_BY_STATUS: Final = {
    400: (
        "AuthorizationHeaderMalformed",
        "BadDigest",
        "BadRequest",
        "EntityTooLarge",
        "IncompleteBody",
        "InvalidArgument",
        "InvalidBucketName",
        "InvalidObjectName",
        "InvalidPart",
        "InvalidPartOrder",
        "InvalidRequest",
        "InvalidTag",
        "MalformedXML",
        "MetadataTooLarge",
        "XAmzContentSHA256Mismatch",
    ),
    403: ("AccessDenied", "AccessForbidden", "InvalidAccessKeyId", "RequestTimeTooSkewed", "SignatureDoesNotMatch"),
    404: (
        "NoSuchBucket",
        "NoSuchBucketPolicy",
        "NoSuchCORSConfiguration",
        "NoSuchKey",
        "NoSuchLifecycleConfiguration",
        "NoSuchPublicAccessBlockConfiguration",
        "NoSuchTagSet",
        "NoSuchUpload",
        "NoSuchVersion",
        "NoSuchWebsiteConfiguration",
        "ObjectLockConfigurationNotFoundError",
        "OwnershipControlsNotFoundError",
        "ReplicationConfigurationNotFoundError",
        "ServerSideEncryptionConfigurationNotFoundError",
    ),
    405: ("MethodNotAllowed",),
    409: ("BucketAlreadyOwnedByYou", "BucketNotEmpty", "NameConflict", "OperationAborted"),
    411: ("MissingContentLength",),
    412: ("PreconditionFailed",),
    416: ("InvalidRange",),
    500: ("InternalError",),
    501: ("NotImplemented",),
    503: ("ServiceUnavailable", "SlowDown"),
    507: ("XMinioStorageFull",),
}
_STATUS: Final = {code: status for status, codes in _CODES_BY_STATUS.items() for code in codes}

_CODES: Final[Mapping[type[RalnodeError], str]] = {
    BadNameError: "InvalidObjectName",
    UsageError: "MetadataTooLarge",
    NotFoundError: "NoSuchKey",
    ChangedError: "PreconditionFailed",
    OccupiedError: "NameConflict",
    RefusedError: "AccessDenied",
    StorageFullError: "XMinioStorageFull",
    UnavailableError: "ServiceUnavailable",
}
"""The S3 code for each class of ralnode error. The first class that matches is used."""


class S3Error(Exception):
    """An error that ends a request. `code` is Amazon's code where one exists, and `headers` are added to the
    response.
    """

    def __init__(self, code: str, message: str, headers: Mapping[str, str] | None = None) -> None:
        super().__init__(message)
        self.code = code
        self.headers = headers or {}
        self.status = _STATUS[code]


def translated(error: RalnodeError) -> S3Error:
    """Return the S3 error for an error of the node, keeping its message."""
    code = next((code for kind, code in _CODES.items() if isinstance(error, kind)), "InternalError")
    return S3Error(code, str(error))
