"""The pages on which an admin adds, lists, browses, restores and removes named snapshots.

Only the node's commands reach a snapshot, and its tree does not. So no other route of the page can show one, and
`route_rights.py` keeps these routes to admins. A request names a snapshot by its folder `path` and its `name`.
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple
from urllib.parse import urlencode

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from ralnode.api import NotFoundError, RalnodeError, RefusedError
from ralnode.api.errors import concerning
from ralnode.api.finding import FoundPage
from ralnode.api.past import MixedRestoreError
from ralnode.api.paths import path_argument
from ralnode.protocol.jsonable import from_jsonable
from ralnode.util.folders import joined
from ralnode_ui_web.actions import is_ticked
from ralnode_ui_web.past_views import PARTIAL_FIELD
from ralnode_ui_web.replies import Views, form_route, go_to
from ralnode_ui_web.text_format import address, sentence

type _Snapshot = Mapping[str, Any]
"""A snapshot as the node's commands describe it, in the form of `SnapshotLine`."""


class _Place(NamedTuple):
    """A file or folder in a snapshot. `inner` is its path below the snapshot's folder, and empty for that folder."""

    snapshot: _Snapshot
    inner: str = ""

    @property
    def reference(self) -> str:
        path = joined(self.snapshot["path"], self.inner).rstrip("/")
        return f"{path}@{self.snapshot['name']}"


class SnapshotViews(Views):
    """The routes under /snapshots."""

    def routes(self) -> list[Route]:
        return [
            Route("/snapshots", self.show, methods=["GET"]),
            form_route("/snapshots", self.add, self.show),
            Route("/snapshots/browse", self.browse, methods=["GET"]),
            Route("/snapshots/restore", self.ask_to_restore, methods=["GET"]),
            form_route("/snapshots/restore", self.restore, self.ask_to_restore),
            Route("/snapshots/remove", self.ask_to_remove, methods=["GET"]),
            form_route("/snapshots/remove", self.remove, self.show),
        ]

    async def show(self, request: Request, error: RalnodeError | None = None) -> Response:
        """List the snapshots of a folder, above it and below it, with the form that adds one."""
        path = request.query_params.get("path", "").strip("/")
        found = await self._node.command("snapshot_list", {"path": path})
        latest_first = sorted(found["snapshots"], key=lambda each: each["created_unix_ms"], reverse=True)
        return self._replies.form_page(
            request, "snapshots.html", error, tab="files", path=path, snapshots=latest_first,
            only_bytes=found["only_bytes"], href=snapshot_href,
        )  # fmt: skip

    async def add(self, request: Request) -> Response:
        form = request.state.form
        params = {"path": form.text("path"), "name": form.text("name").strip()}
        with concerning("path"):
            added = await self._node.command("snapshot_add", params)
        self._report(request, f"added the snapshot {_Place(added['snapshot']).reference}", added["notes"])
        return go_to(_list_href(added["snapshot"]))

    async def browse(self, request: Request) -> Response:
        """Show a page of a folder in a snapshot."""
        place = await self._find(request)
        start = request.query_params.get("start", "")
        answer = await self._node.command("walk", {"path": place.reference, "depth": 1, "start": start})
        found = from_jsonable(FoundPage, answer)
        if found.time_unix_ms is None:
            raise RefusedError(f"{place.reference} is the name of a present file or folder too. Rename that first")
        return self._replies.page(
            request, "snapshot.html", tab="files", snapshot=place.snapshot, inner=place.inner, start=start, found=found,
            argument=path_argument(place.reference), href=snapshot_href, back=_list_href(place.snapshot),
        )  # fmt: skip

    async def ask_to_restore(self, request: Request, error: RalnodeError | None = None) -> Response:
        """Show what a restore would do. After a refusal, ask for the consent that it lacked."""
        place = await self._find(request)
        preview = await self._node.command("snapshot_preview", {"path": place.reference})
        mixed = error.mixture if isinstance(error, MixedRestoreError) else None
        return self._replies.form_page(
            request, "snapshot_restore.html", error, tab="files", place=place, snapshot=place.snapshot, mixed=mixed,
            preview=preview, back=_list_href(place.snapshot),
        )  # fmt: skip

    async def restore(self, request: Request) -> Response:
        place = await self._find(request)
        consents = {name: is_ticked(request.state.form, name) for name in ("discard", PARTIAL_FIELD)}
        answer = await self._node.command("undelete", {"path": place.reference, **consents})
        self._report(request, f"restored {place.reference}", answer["notes"])
        return go_to(address("files", answer["path"]))

    async def ask_to_remove(self, request: Request) -> Response:
        snapshot = (await self._find(request)).snapshot
        return self._replies.page(
            request, "snapshot_remove.html", tab="files", snapshot=snapshot, back=_list_href(snapshot)
        )

    async def remove(self, request: Request) -> Response:
        form = request.state.form
        params = {"path": form.text("path"), "name": form.text("name")}
        removed = await self._node.command("snapshot_remove", params)
        self._report(request, f"removed the snapshot {_Place(removed['snapshot']).reference}", removed["notes"])
        return go_to(_list_href(removed["snapshot"]))

    async def _find(self, request: Request) -> _Place:
        """Return what a request's form or query names. Raises NotFoundError if there is no such snapshot."""
        read = request.state.form.text if request.method == "POST" else request.query_params.get
        path = read("path", "")
        name = read("name", "")
        found = await self._node.command("snapshot_list", {"path": path})
        for snapshot in found["snapshots"]:
            if (snapshot["path"], snapshot["name"]) == (path, name):
                return _Place(snapshot, read("inner", "").strip("/"))
        raise NotFoundError(f"{path[:200]!r} has no snapshot called {name[:80]!r}")

    def _report(self, request: Request, text: str, notes: Sequence[str]) -> None:
        who = request.state.who
        self._node.note("info", f"{who.name}: {text}")
        who.flash(" ".join(map(sentence, (text, *notes))))


def snapshot_href(place: str, snapshot: _Snapshot, **params: str) -> str:
    """Return the URL that browses, restores or removes a snapshot, without the parameters that are empty."""
    given = {name: value for name, value in params.items() if value}
    return f"/snapshots/{place}?{urlencode({'path': snapshot['path'], 'name': snapshot['name'], **given})}"


def _list_href(snapshot: _Snapshot) -> str:
    return f"/snapshots?{urlencode({'path': snapshot['path']})}"
