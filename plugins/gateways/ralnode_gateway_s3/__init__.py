"""The plugin that serves the pool over the S3 protocol, for programs such as restic, rclone, boto3, JuiceFS and Home
Assistant.

Buckets are the top-level folders and objects are ordinary files, so every gateway shows the same tree. Start reading at
`app.py`, which routes each request to an operation.
"""

from __future__ import annotations

from ralnode.api import Gateway, Provider, hookimpl
from ralnode_gateway_s3.options import S3Options
from ralnode_gateway_s3.server import S3Gateway


@hookimpl
def provide_gateway() -> Provider[Gateway]:
    return Provider("s3", S3Gateway, S3Options, "S3 for restic, rclone, boto3, JuiceFS and other programs")
