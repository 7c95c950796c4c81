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

_STATUS: Final[Mapping[str, int]] = {
    "AccessDenied": 403,
    "AccessForbidden": 403,
    "AuthorizationHeaderMalformed": 400,
    "BadDigest": 400,
    "BadRequest": 400,
    "BucketAlreadyOwnedByYou": 409,
    "BucketNotEmpty": 409,
    "EntityTooLarge": 400,
    "IncompleteBody": 400,
    "InternalError": 500,
    "InvalidAccessKeyId": 403,
    "InvalidArgument": 400,
    "InvalidBucketName": 400,
    "InvalidObjectName": 400,
    "InvalidPart": 400,
    "InvalidPartOrder": 400,
    "InvalidRange": 416,
    "InvalidRequest": 400,
    "InvalidTag": 400,
    "MalformedXML": 400,
    "MetadataTooLarge": 400,
    "MethodNotAllowed": 405,
    "MissingContentLength": 411,
    "NameConflict": 409,
    "NoSuchBucket": 404,
    "NoSuchBucketPolicy": 404,
    "NoSuchCORSConfiguration": 404,
    "NoSuchKey": 404,
    "NoSuchLifecycleConfiguration": 404,
    "NoSuchPublicAccessBlockConfiguration": 404,
    "NoSuchTagSet": 404,
    "NoSuchUpload": 404,
    "NoSuchVersion": 404,
    "NoSuchWebsiteConfiguration": 404,
    "NotImplemented": 501,
    "ObjectLockConfigurationNotFoundError": 404,
    "OperationAborted": 409,
    "OwnershipControlsNotFoundError": 404,
    "PreconditionFailed": 412,
    "ReplicationConfigurationNotFoundError": 404,
    "RequestTimeTooSkewed": 403,
    "ServerSideEncryptionConfigurationNotFoundError": 404,
    "ServiceUnavailable": 503,
    "SignatureDoesNotMatch": 403,
    "SlowDown": 503,
    "XAmzContentSHA256Mismatch": 400,
    "XMinioStorageFull": 507,
}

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
    return S3Error(
        next((code for kind, code in _CODES.items() if isinstance(error, kind)), "InternalError"), str(error)
    )
