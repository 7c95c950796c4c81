"""Kept for gateways and pages of release 5bd0c8b. New ones use `ralnode.api.serve`."""

from ralnode.compat.api.httpserver import (
    HEAD_BYTES_MAX,
    HEAD_SECONDS_MAX,
    BoundedBodyProtocol,
    BoundedProtocol,
    QuietServer,
)

__all__ = ["HEAD_BYTES_MAX", "HEAD_SECONDS_MAX", "BoundedBodyProtocol", "BoundedProtocol", "QuietServer"]
