"""The plugin that serves a node's web page, by default at http://127.0.0.1:9080/.

The page updates itself live and also works without JavaScript. The same listener serves /healthz, /readyz, /metrics and
the JSON API under /api/v1. Start reading at `server.py` for the lifecycle and at `app.py` for the routes.
"""

from __future__ import annotations

from ralnode.api import Provider, Ui, hookimpl
from ralnode_ui_web.options import WebOptions
from ralnode_ui_web.server import WebUi


@hookimpl
def provide_ui() -> Provider[Ui]:
    return Provider("web", WebUi, WebOptions, "status page, metrics and health checks over HTTP")
