"""Tells whoever has revoked something on the page which machines have not heard of it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace

from starlette.requests import Request
from starlette.responses import Response

from ralnode.api import NodeApi, NotFoundError, RalnodeError, RefusedError
from ralnode.api.access import Grant
from ralnode_ui_web.replies import Replies, as_json, go_to, wants_json
from ralnode_ui_web.visitors import Visitor


async def ask_unreached(node: NodeApi, who: Visitor) -> tuple[str, ...]:
    """Return sentences on the machines that lack this node's changes, as this visitor may see them."""
    try:
        answer = await node.command("unreached", {} if who.is_admin else {"hide_names": True})
    except RalnodeError:  # the change itself is made, so this must not look like its refusal
        return ("It is not known whether the other machines have heard of this.",)
    return tuple(answer.get("notes", ()))


@contextmanager
def gone_already(noun: str) -> Iterator[None]:
    """Say in the page's words that a key or link cannot be revoked because it is gone."""
    try:
        yield
    except NotFoundError:
        raise RefusedError(f"this {noun} is gone already") from None


def report_change(
    request: Request, replies: Replies, text: str, notes: Sequence[str], back: str, *, has_ended_sign_in: bool = False
) -> Response:
    """Redirect to `back`, which shows the report of a change.

    That needs a session. A program, or a visitor whose sign-in the change has ended, gets any notes in this answer.
    """
    who: Visitor = request.state.who
    report = " ".join([text, *notes])
    if not notes or (who.is_signed_in and not has_ended_sign_in):
        who.flash(report.replace("`", ""))
        return go_to(back)
    if wants_json(request):
        return as_json({"done": text, "notes": list(notes)})
    request.state.who = replace(who, grant=Grant(), user=None, session=None, identity="")
    links = (("/sign-in", "Sign in"),)
    return replies.page(request, "message.html", status=200, title="Done", text=report, level="info", links=links)
