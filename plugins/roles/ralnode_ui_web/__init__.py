"""The plugin that serves a node's web page, by default at http://127.0.0.1:9080/.

The page updates itself live and also works without JavaScript. The same listener serves /healthz, /readyz, /metrics and
the JSON API under /api/v1. Start reading at `server.py` for the lifecycle and at `app.py` for the routes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from ralnode.api import ClusterStatus, Provider, Ui, hookimpl
from ralnode.api.checks import Finding
from ralnode_ui_web.checks import check_thumbnails
from ralnode_ui_web.options import WebOptions
from ralnode_ui_web.server import WebUi


@hookimpl
def provide_ui() -> Provider[Ui]:
    return Provider("web", WebUi, WebOptions, "status page, metrics and health checks over HTTP")


@hookimpl
def provide_checks() -> list[Callable[[ClusterStatus | None], Iterable[Finding]]]:
    return [check_thumbnails]
