"""Says what a refused request to the page was about, without the secrets and user names that its address may hold."""

from __future__ import annotations

from collections.abc import Sequence

from starlette.requests import Request
from starlette.routing import Match, Mount, Route


def logged_target(routes: Sequence[Route | Mount], request: Request) -> str:
    """Return a request's path as far as it may be logged. An upload's file is added to it."""
    path: str = request.scope["path"]
    for prefix in ("/s/", "/account/users/"):
        if path.startswith(prefix):
            return f"{prefix}…"
    scope = {**request.scope, "root_path": ""}
    if all(route.matches(scope)[0] is Match.NONE for route in routes):
        return "an unknown address"  # it may be a damaged link
    query = request.query_params
    if path.endswith("/upload") and "name" in query:
        file = f"{query.get('folder', '')}/{query['name']}".lstrip("/")
        return f"{path} ({file})"
    return path
