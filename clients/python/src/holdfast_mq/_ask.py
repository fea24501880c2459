"""The questions of workflows, as those who answer them see them."""

import base64
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any, Literal

from . import _codec
from .errors import InvalidError, RejectedError
lazy from ._links import LinkSigner
lazy from ._manage import Management

AnswerOutcome = Literal["stored", "duplicate", "closed"]
_LONGEST_WAIT = timedelta(days=366)
_LINK_GRACE = timedelta(days=30)


@dataclass(frozen=True)
class Ask:
    """A question of a workflow that takes one answer. `Queue.asks` lists them, and `Job.ask` passes one to `notify`."""

    id: str
    """All that `Queue.answer` needs. It cannot be guessed."""
    name: str
    question: Any
    """As plain JSON."""
    asked: datetime
    deadline: datetime | None
    task: str
    seq: int
    tenant: str | None
    _queue: Management = field(repr=False, compare=False)

    def answer(self, value: object) -> AnswerOutcome:
        """Return "stored" if this answer counts, "duplicate" if an earlier one does, and "closed" if it is too late.

        An answer of a kind that the ask does not take, such as text for a `bool`, raises `RejectedError`.
        """
        return self._queue.answer(self.id, value)

    async def aanswer(self, value: object) -> AnswerOutcome:
        """Like `answer`, for asyncio."""
        return await self._queue.aanswer(self.id, value)

    def link(self, signer: LinkSigner, value: object, **query: str) -> str:
        """Return a signed link whose POST answers with this value. The keywords are further parameters, such as `redirect`.

        The link outlasts the ask by 30 days, so that a late click is told that the ask is closed.
        """
        left = self.deadline - datetime.now(UTC) if self.deadline else _LONGEST_WAIT
        lifetime = max(left, timedelta()) + _LINK_GRACE
        path = [self._queue._endpoint.name, "asks", self.id]
        return signer.sign("POST", path, lifetime, value=_encode(self._queue, value).decode(), **query)


def asks_of(queue: Management, job: dict[str, Any]) -> list[Ask]:
    """Return the open asks of a job that the server has listed."""
    return [
        Ask(
            id=ask["id"],
            name=ask["name"],
            question=ask.get("question"),
            asked=_codec.parse_time(ask["asked"]),
            deadline=_codec.parse_time(ask["deadline"]) if ask.get("deadline") else None,
            task=queue._endpoint.task_of(job["subject"]),
            seq=job["seq"],
            tenant=job.get("tenant"),
            _queue=queue,
        )
        for ask in job.get("asks") or ()
    ]


def answer_request(queue: Management, id: str, value: object) -> dict[str, Any]:
    if not isinstance(id, str) or not id:
        raise InvalidError(f"an answer needs the ID of an ask, not {id!r}")
    return {"ask": id, "value": base64.b64encode(_encode(queue, value)).decode()}


async def send_answer(queue: Management, request: dict[str, Any]) -> AnswerOutcome:
    try:
        reply = await queue._endpoint.request("SIGNAL", request)
    except RejectedError as error:
        if error._reason != "closed":
            raise
        return "closed"
    return "duplicate" if reply.get("duplicate") else "stored"


def _encode(queue: Management, value: object) -> bytes:
    try:
        return _codec.encode_signal(value, queue._guard, "the answer")
    except ValueError as error:
        raise InvalidError(f"the answer is not JSON that restores it: {error}") from None
