"""Asks the machines, in the background, what the pool's status does not say, for the overview and a machine's page.

Nothing is asked while no such page is open. Each question has its own task, so a silent machine delays no other answer.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

from ralnode.api import ClusterStatus, Liveness, NodeApi, RalnodeError

HOLDINGS: Final = "holdings"
SPACE: Final = "space"
LATEST_FILES: Final = "latest_files"
DISK_HEALTH: Final = "smart.disks"
CHECK: Final = "verify"
NOTIFICATIONS: Final = "notify_list"
ADDRESS: Final = "address_show"
PLANNERS: Final = "planners"
JOBS: Final = "jobs.list"
RESTART: Final = "preview"
CAPACITY: Final = "capacity"
STATUS: Final = "status"
RATE_MIN: Final = 50_000
"""Fewer bytes per second count as idle, since the machines always exchange a little."""

_PARAMS: Final = {CHECK: {"action": "progress"}, RESTART: {"action": "restart"}}
_ANSWER_SECONDS: Final = 5.0
"""The longest wait for an answer. After it, the earlier answer is forgotten."""
_BUSY_SECONDS: Final = 1.0
"""The least time between two requests with the same question."""
_QUIET_SECONDS: Final = {HOLDINGS: 10.0, SPACE: 10.0, CHECK: 10.0, NOTIFICATIONS: 10.0}
"""The time after which a question is repeated although the status shows no reason for it."""
_QUIET_SECONDS_DEFAULT: Final = 30.0
_VALID_SECONDS: Final = 60.0
"""The age at which an answer counts as unknown, as when an overview is opened again later."""
_FIRST_LOOK_SECONDS: Final = 0.5
"""The longest that the overview waits for answers before it is sent. Its stream brings the rest."""
_MACHINE_LOOK_SECONDS: Final = 3.0
"""The same for a machine's page, whose buttons depend on the answers."""


class Question(NamedTuple):
    command: str
    node_id: str | None = None
    """The peer id of the node that is asked, or None for this node."""
    subject_id: str = ""
    """The peer id of the node that the question is about, if that node need not be online."""


class Answer(NamedTuple):
    fields: Mapping[str, Any]
    age_seconds: float


class _Request(NamedTuple):
    task: asyncio.Task[None]
    began_seconds: float
    facts: object
    """The facts of the status on which the answer depends."""


class Survey:
    """The latest answer to each question. There are at most seven questions for each node, and five for the pool."""

    def __init__(self, node: NodeApi) -> None:
        self._node = node
        self._requests: dict[Question, _Request] = {}
        self._answers: dict[Question, tuple[Mapping[str, Any], float]] = {}
        """Each answer with the monotonic time of its arrival."""

    def answer(self, command: str, node_id: str | None = None, subject_id: str = "") -> Answer | None:
        """Return the latest answer, or None if the node is offline, silent, or does not know the command."""
        found = self._answers.get(Question(command, node_id, subject_id))
        if found is None:
            return None
        fields, arrived_seconds = found
        age_seconds = time.monotonic() - arrived_seconds
        return Answer(fields, age_seconds) if age_seconds < _VALID_SECONDS else None

    def fields(self, command: str, node_id: str | None = None, subject_id: str = "") -> Mapping[str, Any]:
        """Return the fields of the latest answer, which are empty if there is none."""
        answer = self.answer(command, node_id, subject_id)
        return answer.fields if answer else {}

    async def ask_all(self, status: ClusterStatus, *, is_admin: bool, machine_id: str = "") -> None:
        """Ask all questions of the overview, or of the page of `machine_id`, and wait briefly for their answers."""
        questions = dict(_questions(status, machine_id, is_admin=is_admin))
        for question, facts in questions.items():
            self._begin(question, facts)
        if tasks := [self._requests[question].task for question in questions]:
            await asyncio.wait(tasks, timeout=_MACHINE_LOOK_SECONDS if machine_id else _FIRST_LOOK_SECONDS)

    def refresh(self, status: ClusterStatus, *, is_admin: bool, machine_id: str = "") -> None:
        """Begin the questions that are due for an open page, and forget the nodes that are no longer online."""
        online = {None, *(node.id for node in status.nodes if node.liveness is Liveness.ALIVE)}
        members = {"", *(node.id for node in status.nodes)}
        ended = [each for each in self._requests if each.node_id not in online or each.subject_id not in members]
        for question in ended:
            self._requests.pop(question).task.cancel()
            self._answers.pop(question, None)
        for question, facts in _questions(status, machine_id, is_admin=is_admin):
            if self._is_due(question, facts):
                self._begin(question, facts)

    async def stop(self) -> None:
        tasks = [each.task for each in self._requests.values()]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def _is_due(self, question: Question, facts: object) -> bool:
        last = self._requests.get(question)
        if last is None:
            return True
        answer = self.answer(*question)
        is_busy = facts != last.facts or (answer is not None and _is_outdated(answer))
        pause_seconds = _BUSY_SECONDS if is_busy else _QUIET_SECONDS.get(question.command, _QUIET_SECONDS_DEFAULT)
        return time.monotonic() >= last.began_seconds + pause_seconds

    def _begin(self, question: Question, facts: object) -> None:
        last = self._requests.get(question)
        if last is None or last.task.done():
            task = asyncio.create_task(self._ask(question), name=f"status page: {question.command}")
            self._requests[question] = _Request(task, time.monotonic(), facts)

    async def _ask(self, question: Question) -> None:
        params = {"node": question.subject_id} if question.subject_id else _PARAMS.get(question.command, {})
        try:
            async with asyncio.timeout(_ANSWER_SECONDS):
                fields = await self._node.command(question.command, params, question.node_id)
        except RalnodeError, TimeoutError:
            self._answers.pop(question, None)
        else:
            self._answers[question] = (fields, time.monotonic())


def _questions(status: ClusterStatus, machine_id: str, *, is_admin: bool) -> Iterator[tuple[Question, object]]:
    """Yield each question with the facts of the status on which it depends. A change of them makes the question due."""
    shown = [node for node in status.storing_nodes if machine_id in ("", node.id)]
    online = [node for node in shown if node.liveness is Liveness.ALIVE]
    files = (max((entry.changed_unix_ms for entry in status.entries), default=0), len(status.entries))
    if not machine_id:
        yield Question(LATEST_FILES), files
        yield Question(SPACE), (files, [(node.id, node.used_bytes) for node in online])
    for node in online:
        yield Question(HOLDINGS, node.id), (files, status.plan_digest, node.copy_bytes, node.missing_bytes)
    if not is_admin:
        return
    if machine_id:
        yield from _machine_questions(status, machine_id)
        return
    yield Question(PLANNERS), status.planner
    yield Question(NOTIFICATIONS), None
    yield Question(ADDRESS), (status.pool_url, [node.id for node in online])
    for node in online:
        yield Question(DISK_HEALTH, node.id), node.problems
        yield Question(CHECK, node.id), None


def _machine_questions(status: ClusterStatus, machine_id: str) -> Iterator[tuple[Question, object]]:
    """Yield the questions whose answers only an admin sees on a machine's page."""
    node = next((each for each in status.nodes if each.id == machine_id), None)
    if node is None:
        return
    yield Question(JOBS, subject_id=node.id), None
    if node.liveness is not Liveness.ALIVE:
        return
    yield Question(DISK_HEALTH, node.id), node.problems
    yield Question(CHECK, node.id), None
    yield Question(RESTART, node.id), node.started_unix_ms
    yield Question(CAPACITY, node.id), node.started_unix_ms
    if not node.is_me:
        yield Question(STATUS, node.id), (node.started_unix_ms, node.draining, node.planner, node.problems)


def _is_outdated(answer: Answer) -> bool:
    """Tell whether a node has said that its count is out of date, or has given a rate or a progress, which soon will be."""
    rates = (answer.fields.get(name) for name in ("receive_bytes_per_second", "send_bytes_per_second"))
    is_transferring = any(isinstance(rate, int | float) and rate >= RATE_MIN for rate in rates)
    return is_transferring or bool(answer.fields.get("age_seconds")) or answer.fields.get("state") == "running"
