"""Delete markers, and what deleting a version means where no key may shorten history. Pure."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from ralnode.api import FileVersion, Item
from ralnode.api.httpconditions import http_date
from ralnode_gateway_s3.errors import S3Error


def version_headers(version: FileVersion) -> dict[str, str]:
    marker = {"x-amz-delete-marker": "true"} if version.is_deletion else {}
    return marker | {"x-amz-version-id": version.item.version}


def missing(path: str, version: str, timeline: Sequence[FileVersion]) -> S3Error:
    """Return the error for a file or version that cannot be read."""
    if not version:
        is_deleted = timeline and timeline[0].is_deletion
        return S3Error("NoSuchKey", f"There is no file {path}", version_headers(timeline[0]) if is_deleted else None)
    for each in timeline:
        if each.is_deletion and each.item.version == version:
            about = {"allow": "DELETE", "last-modified": http_date(each.item.written_ms // 1000)}
            return S3Error("MethodNotAllowed", "This version is a delete marker", version_headers(each) | about)
    return S3Error("NoSuchVersion", f"There is no version {version} of {path}, or it is no longer kept")


def after_undo(timeline: Sequence[FileVersion], version: str, unwanted: Collection[str]) -> Item | None:
    """Return the version that is current once `version` is deleted; None if the file is then deleted. Raises S3Error.

    `unwanted`: the versions that the same request names. They cannot be deleted, but must not come back either.
    """
    latest, *earlier = timeline
    if latest.item.version != version and all(each.item.version != version for each in earlier):
        raise missing(latest.item.path, version, ())
    before = next((each for each in earlier if each.item.version not in unwanted), None)
    found = before.item if before and not before.is_deletion else None
    if latest.item.version != version or (latest.is_deletion and found is None):
        raise S3Error(
            "NotImplemented",
            "Only the latest change of a file can be undone. Older versions cannot be deleted; "
            "they go by themselves after the folder's keep time",
        )
    return found
