"""S3 for backup programs and the like: restic, rclone, boto3, JuiceFS, Home Assistant. Files stay files: all doors show the same tree."""

from __future__ import annotations

from ralnode.api import Context, Gateway, Provider, hookimpl
from ralnode_gateway_s3.options import S3Options
from ralnode_gateway_s3.server import S3Gateway


@hookimpl
def provide_gateway() -> Provider[Gateway]:
    return Provider("s3", _build, S3Options, "S3 for restic, rclone, boto3, JuiceFS and other programs")


def _build(context: Context, options: S3Options) -> Gateway:
    return S3Gateway(context, options)
