"""What the page asks and offers about a folder's past: its whole moments, and the questions before a restore or a
download that would not give one whole moment.

The node decides what is whole. `files.py` shows a past folder itself.
"""

from itertools import groupby
from typing import Final

from starlette.requests import Request
from starlette.responses import Response

from ralnode.api import NodeApi, Reading, RefusedError
from ralnode.api.past import MixedRestoreError, PastState, past_of
from ralnode.internal.entrances.catching_up import mark_unheard
from ralnode.text.past_text import describe_past, describe_unheard
from ralnode.util.wall_clock import wall_ms
from ralnode_ui_web.filelist import Query
from ralnode_ui_web.replies import Replies, node_of, safe_path, status_of
from ralnode_ui_web.text_format import address, sentence
from ralnode_ui_web.zones import day

PARTIAL_FIELD: Final = "partial"
"""The field with which a visitor accepts a state that is not whole."""


class PartialDownloadError(RefusedError):
    """A folder was asked for at a time when it is not whole, and the visitor has not accepted that."""

    def __init__(self, past: PastState) -> None:
        super().__init__(". ".join([*describe_past(past), f"To download the rest, add {PARTIAL_FIELD}=yes"]))
        self.past = past


def partial_past_of(found: Reading) -> PastState | None:
    """Return the state of a folder that was opened at a time when it is not whole, and otherwise None."""
    past = past_of(found)
    return None if past is None or past.is_whole else past


def check_download(request: Request, past: PastState) -> None:
    """Raise PartialDownloadError unless the request accepts the rest of a state that is not whole."""
    if request.query_params.get(PARTIAL_FIELD) != "yes":
        raise PartialDownloadError(past)


def past_warnings(node: NodeApi, path: str, time_ms: int) -> list[str]:
    """Return the sentence that a past time may lack the changes of other machines, if it may."""
    past = mark_unheard(node, PastState(path, time_ms))
    return describe_unheard(past)


async def show_moments(request: Request, node: NodeApi, replies: Replies, query: Query) -> Response:
    """Show the whole moments of a folder by day, the latest first."""
    moments = await node_of(request).tree.moments(query.path)
    whole_times = [each.time_unix_ms for each in reversed(moments) if each.is_whole]
    days = [(name, list(times)) for name, times in groupby(whole_times, day)]
    return replies.page(
        request, "moments.html", tab="files", path=query.path, query=query, days=days,
        partial_count=len(moments) - len(whole_times), doubts=past_warnings(node, query.path, wall_ms()),
    )  # fmt: skip


def ask_before_download(request: Request, replies: Replies, error: PartialDownloadError) -> Response:
    """Show what an archive would lack, with a form that repeats the request once the visitor has ticked its box."""
    fields = [(name, value) for name, value in request.query_params.multi_items() if name != PARTIAL_FIELD]
    return replies.page(
        request, "confirm_download.html", status_of(error), tab="files", past=error.past, fields=fields,
        target=request.scope["path"], problem=sentence(str(error)),
    )  # fmt: skip


def ask_before_restore(request: Request, replies: Replies, error: MixedRestoreError) -> Response:
    """Show why a restore would mix two moments, with a form that repeats it with the visitor's answer."""
    form = request.state.form
    past = error.mixture.past
    return replies.page(
        request, "confirm_restore.html", status_of(error), tab="files", mixed=error.mixture, past=past,
        back=safe_path(form.text("back", address("files", past.path))), problem=sentence(str(error)),
    )  # fmt: skip
