"""The asks of one job in the test client. Times are in milliseconds."""

import json
import math
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from .._codec._shapes import JSON_KINDS
from ._memory_rules import Input, Rejection

MAX_QUESTION = 8 << 10
MAX_OPEN = 64
_NOUNS_AND_EXAMPLES = {
    "boolean": ("a boolean", "true"),
    "number": ("a number", "42"),
    "string": ("a string", '"text"'),
    "array": ("an array", "[1,2]"),
    "object": ("an object", '{"name":"value"}'),
    "null": ("null", "null"),
}


class AskClosed(Rejection):
    def __init__(self) -> None:
        super().__init__("the ask is closed")

    def to_json(self) -> dict[str, object]:
        return super().to_json() | {"reason": "closed"}


@dataclass
class _Ask:
    name: str
    question: bytes
    asked: int
    deadline: float
    accepts: list[str] | None
    state: str = "open"
    answer: Input | None = None
    """Set until the job has saved it."""

    def takes_answer(self, now: int) -> bool:
        return self.state == "open" and self.answer is None and now < self.deadline

    def check_kind(self, value: bytes) -> None:
        if not self.accepts or (kind := JSON_KINDS[type(json.loads(value))]) in self.accepts:
            return
        nouns = " or ".join(_NOUNS_AND_EXAMPLES[accepted][0] for accepted in self.accepts)
        example, given = _NOUNS_AND_EXAMPLES[self.accepts[0]][1], _NOUNS_AND_EXAMPLES[kind][0]
        raise Rejection(f'the ask "{self.name}" takes {nouns}, such as {example}, but the answer is {given}; answer again')


class MemoryAsks:
    def __init__(self) -> None:
        self._asks: dict[str, _Ask] = {}

    def apply(self, entries: list[bytes], changes: list[dict[str, Any]], now: int) -> bytes:
        """Make the changes of an append, or else return the error."""
        opened = {}
        for text, _, value in (entry.partition(b"\t") for entry in entries):
            if (head := json.loads(text))["kind"] == "ask" and head["state"] == "waiting":
                opened[head["ask"]] = _Ask(head["name"], value, now, now + head.get("ms", math.inf), head.get("accepts"))
        if any(len(ask.question) > MAX_QUESTION for ask in opened.values()):
            return b"-ERR too large: a question holds 8 KiB; ask with a summary or a reference"
        ended = {change["id"] for change in changes if change["state"] in ("answered", "closed")}
        if opened and sum(ask.state == "open" and id not in ended for id, ask in (self._asks | opened).items()) > MAX_OPEN:
            return b"-ERR too large: a workflow may have 64 open asks; ask in smaller groups"
        self._asks |= opened
        for change in changes:
            if (ask := self._asks.get(change["id"])) and ask.state == "open":
                ask.answer = None
                if change["state"] == "rejected":
                    ask.accepts = change["accepts"]
                else:
                    ask.state = change["state"]
        return b""

    def end_round(self) -> None:
        """Forget the asks, except that some have been answered."""
        self._asks = {id: ask for id, ask in self._asks.items() if ask.state == "answered"}

    def follow(self, waits: list[dict[str, Any]], *, suspended: bool) -> None:
        """Give the asks the deadlines of their waits. A suspension opens the closed ones again.

        Unless a step is retried, it also closes the other unanswered ones.
        """
        if suspended and not any(wait.get("retry") for wait in waits):
            for other in self._asks.values():
                if other.state == "open" and other.answer is None:
                    other.state = "closed"
        for wait in waits:
            if ask := self._asks.get(wait.get("ask", "")):
                ask.deadline = wait["until"]
                ask.state = "open" if suspended and ask.state == "closed" else ask.state

    def answer_of(self, id: str) -> Input | None:
        return ask.answer if (ask := self._asks.get(id)) else None

    def unread(self) -> list[Input]:
        return [ask.answer for ask in self._asks.values() if ask.answer]

    def store(self, answer: Input, *, has_ended: bool) -> bool:
        """Report whether an answer is the first."""
        ask = self._asks.get(answer.name)
        if ask and (ask.state == "answered" or (ask.answer and not has_ended)):
            return False
        if ask is None or has_ended or not ask.takes_answer(answer.time):
            raise AskClosed
        ask.check_kind(answer.value)
        ask.answer = answer
        return True

    def describe(self, now: int, date: Callable[[float], datetime]) -> list[dict[str, Any]]:
        """Return the open asks as job info has them."""
        return [
            {
                "id": id,
                "name": ask.name,
                "question": json.loads(ask.question),
                "asked": date(ask.asked).isoformat(),
                "deadline": date(ask.deadline).isoformat() if ask.deadline < math.inf else None,
            }
            for id, ask in self._asks.items()
            if ask.takes_answer(now)
        ]
