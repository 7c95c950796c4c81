"""Re-exports the HTTP server classes and limits that gateway and page plugins of release 5bd0c8b import from here.

New plugins use `ralnode.api.serve` instead.
"""

from ralnode.api.serve import HEAD_BYTES_MAX, HEAD_SECONDS_MAX
from ralnode.compat.api.httpserver import BoundedBodyProtocol, BoundedProtocol, QuietServer

__all__ = ["HEAD_BYTES_MAX", "HEAD_SECONDS_MAX", "BoundedBodyProtocol", "BoundedProtocol", "QuietServer"]
