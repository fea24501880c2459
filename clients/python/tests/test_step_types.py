"""A step returns what its function has returned, in every run. The classes resemble those of OpenAI's client."""

from dataclasses import dataclass
from datetime import date
from typing import Any, Generic, Literal, TypeVar, overload

import pytest
from pydantic import BaseModel
from test_values import Charge, carry, exact

from holdfast_mq import Job, PermanentError, Queue
from holdfast_mq.testing import TestClient

T = TypeVar("T")
F = TypeVar("F", default=None)


class Invoice(BaseModel):
    due: date


class Text(BaseModel):
    type: Literal["text"]
    day: date


class Refusal(BaseModel):
    type: Literal["refusal"]
    day: date
    code: Literal["unsafe", "unknown"] = "unknown"


class Message(BaseModel, Generic[T]):  # noqa: UP046 (users also write this form)
    parsed: T | None = None


class Reply[T](BaseModel):
    messages: list[Message[T]] = []
    parts: list[Text | Refusal] = []


@dataclass
class Visit:
    day: date
    count: int


INVOICE = Invoice(due=date(2030, 1, 2))


class Client:
    def chat(self, *, format: type[F] | None = None) -> Reply[F]:
        return Reply.model_construct(messages=[Message.model_construct(parsed=INVOICE)])

    @overload
    def respond(self, *, parse_as: type[F]) -> Reply[F]: ...
    @overload
    def respond(self, *, format: type[F]) -> Reply[F]: ...
    def respond(self, *, format: type | None = None, parse_as: type | None = None) -> Reply[Any]:
        return self.chat()

    def load(self, format: type[F]) -> F:
        return INVOICE


@pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")
@pytest.mark.parametrize("method", ["chat", "respond", "load"])
def test_a_class_among_the_arguments_gives_the_return_type(
    memory: TestClient, queue: Queue, method: str, caplog: pytest.LogCaptureFixture
) -> None:
    seen = []

    @queue.workflow("extract")
    def extract(job: Job) -> None:
        reply = job.step("ask", getattr(Client(), method), format=Invoice)
        seen.append(reply if method == "load" else reply.messages[0].parsed)
        job.sleep("rest", "1h")

    extract.enqueue()
    memory.drain()
    assert seen == [INVOICE, INVOICE] and not caplog.messages


@pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")
@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (int, "seven"),
        (Charge, None),
        (Invoice, {"error": "none found"}),
        (list[date], [INVOICE.due, None]),
        (dict[int, Visit], {1: Visit(INVOICE.due, None)}),
        (Invoice, Invoice.model_construct(due=None)),
        (Reply, Reply.model_construct(parts=[Refusal.model_construct(type="refusal", day=INVOICE.due, code="new")])),
    ],
)
def test_a_value_that_does_not_fit_is_returned_in_every_run(kind: Any, value: Any) -> None:
    assert exact(carry("step", kind, value, strict=False)) == exact(value)
    with pytest.raises(PermanentError, match="does not fit its annotation"):
        carry("step", kind, value, strict=True)


@pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")
def test_a_generic_model_that_was_built_without_validation_is_restored() -> None:
    refusal = Refusal.model_construct(type="refusal", day=INVOICE.due, code="new")
    sent = Reply.model_construct(messages=[Message.model_construct(parsed=INVOICE)], parts=[refusal])
    got = carry("step", Reply[Invoice], sent, strict=False)
    assert (got.messages[0].parsed, got.parts) == (INVOICE, [refusal])


def test_a_value_that_cannot_be_restored_is_no_bad_deploy() -> None:
    with pytest.raises(PermanentError, match=r"the step 'value' ran.*does not fit its annotation"):
        carry("step", int, Charge(7), strict=False)
