"""The response headers and errors with which `objects.py` reports object versions and delete markers. A delete marker
is S3's name for the version that records a deletion.
"""

from __future__ import annotations

from collections.abc import Sequence

from ralnode.api import FileVersion
from ralnode.api.httpconditions import http_date
from ralnode_gateway_s3.errors import S3Error


def version_headers(version: FileVersion) -> dict[str, str]:
    """Return the headers that identify a version, and flag it if it is a delete marker."""
    marker = {"x-amz-delete-marker": "true"} if version.is_deletion else {}
    return marker | {"x-amz-version-id": version.item.version}


def missing_version(path: str, version: str, timeline: Sequence[FileVersion]) -> S3Error:
    """Return the error for a version that cannot be read: MethodNotAllowed for a delete marker, and otherwise
    NoSuchVersion.
    """
    for each in timeline:
        if each.is_deletion and each.item.version == version:
            about = {"allow": "DELETE", "last-modified": http_date(each.item.written_ms // 1000)}
            return S3Error("MethodNotAllowed", "This version is a delete marker", version_headers(each) | about)
    return S3Error("NoSuchVersion", f"There is no version {version} of {path}, or it is no longer kept")
