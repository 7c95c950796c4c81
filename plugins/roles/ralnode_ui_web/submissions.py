"""Makes each form of the page act once, however often a browser sends it, and gives its result an address.

`Replies.page` puts a random field `once` into every form. A repetition of such a form, as by a second tap or a reload,
gets the first answer again and reaches no route. A request without that field is passed on as it is.

A result with a secret comes from `replies.as_result`. The browser is sent to the result's address, where it gets that page
once. Later visits reach the route, which does not know the secret.
"""

import asyncio
from functools import partial
from urllib.parse import unquote

from starlette.requests import Request
from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from ralnode.util.bounded import drop_oldest
from ralnode_ui_web import hashing
from ralnode_ui_web.bounds import ANSWER_SECONDS, SUBMISSIONS_MAX
from ralnode_ui_web.refill import ONCE_FIELD
from ralnode_ui_web.replies import RESULT_HEADER, ErrorReply, Replies, go_to
from ralnode_ui_web.sessions import Flash, Session

_SENT_BEFORE = "This form had been sent before, so nothing was done again."
_FAILED_BEFORE = "This form had been sent before, and was not tried again. Open it anew if its change is missing."


class _Submission:
    """One form that a browser has sent, and its answer."""

    def __init__(self, session: Session | None) -> None:
        self.is_finished = asyncio.Event()
        self.answer: Response | None = None
        self.address = ""
        """The address to which the answer has led, if any. It outlasts the answer."""
        self._session = session
        self._result: Response | None = None
        self._flashes: list[Flash] = []

    async def record(self, message: Message) -> None:
        """Take a message of the route's answer, as the `send` of ASGI does."""
        if self.answer is None:
            self.answer = Response(status_code=message["status"])
            self.answer.raw_headers = list(message["headers"])
        else:
            self.answer.body = bytes(self.answer.body) + message.get("body", b"")

    def finish(self) -> None:
        if self.answer and self._session:
            self._flashes = list(self._session.flashes)
            if address := self.answer.headers.get(RESULT_HEADER):
                self._result = self.answer
                self.answer = go_to(address)
        self.address = self.answer.headers.get("Location", "") if self.answer else ""
        self.is_finished.set()

    def prepare_next_page(self) -> None:
        """Give the session the reports and the secret. The page that first showed them may have been replaced at once."""
        if self._session is None:
            return
        self._session.flashes += [each for each in self._flashes if each not in self._session.flashes]
        if self._result:
            self._session.results[unquote(self.address)] = self._result

    def drop_answer(self) -> None:
        """Drop everything that may hold a secret."""
        if self._session and self._session.results.get(unquote(self.address)) is self._result:
            self._session.results.pop(unquote(self.address), None)
        self.answer = None
        self._result = None
        self._flashes = []


class Submissions:
    """The ASGI application between the guard and the routes. It knows the latest forms by a hash of their fields."""

    def __init__(self, app: ASGIApp, replies: Replies) -> None:
        self._app = app
        self._replies = replies
        self._known: dict[str, _Submission] = {}

    def repetition(self, request: Request) -> ASGIApp | None:
        """Return what answers a form that was sent before, or None for any other request.

        The guard asks before it checks the rights, since the form may have ended the sign-in with which it was sent.
        """
        submission = self._known.get(_key_of(request))
        return partial(self._answer, submission) if submission else None

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        request = Request(scope)
        key = _key_of(request)
        if not key:
            answer = _take_result(request) or self._app
            await answer(scope, receive, send)
            return
        session = request.state.who.session
        if session:
            session.form_mark = hashing.new_secret()
        submission = _Submission(session)
        self._known[key] = submission
        drop_oldest(self._known, SUBMISSIONS_MAX)
        try:
            await self._app(scope, receive, submission.record)
        finally:  # Starlette answers an internal error, and then raises it again
            submission.finish()
            asyncio.get_running_loop().call_later(ANSWER_SECONDS, submission.drop_answer)
            await self._answer(submission, scope, receive, send)

    async def _answer(self, submission: _Submission, scope: Scope, receive: Receive, send: Send) -> None:
        await submission.is_finished.wait()
        submission.prepare_next_page()
        answer = submission.answer or self._late_answer(Request(scope), submission.address)
        await answer(scope, receive, send)

    def _late_answer(self, request: Request, address: str) -> Response:
        if not address:
            return self._replies.error_reply(request, ErrorReply(409, _FAILED_BEFORE))
        request.state.who.flash(_SENT_BEFORE)
        return go_to(address)


def _key_of(request: Request) -> str:
    """Return the hash of a form's address and fields, or "" if the request is no form of the page."""
    form = request.state.form
    if not form.text(ONCE_FIELD):
        return ""
    return hashing.digest(repr((request.url.path, request.url.query, sorted(form.fields.items()))))


def _take_result(request: Request) -> Response | None:
    """Return the page with a secret that waits for this visitor at this address, if there is one."""
    session: Session | None = request.state.who.session
    if session is None or request.method != "GET":
        return None
    return session.results.pop(f"{request.url.path}?{unquote(request.url.query)}", None)
