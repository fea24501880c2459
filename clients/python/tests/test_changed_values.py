"""A value that JSON changes travels with a warning, unless the change is a stated rejection."""

import dataclasses
import enum
import itertools
import math
import os
import random
from collections import OrderedDict, defaultdict, deque
from collections.abc import Iterator, Mapping, MutableSequence
from dataclasses import dataclass, field
from datetime import date, timedelta
from typing import Any, Protocol, TypedDict
from uuid import UUID

import pydantic
import pytest
from test_values import (
    CHECKED_ROUTES,
    ID,
    KEYS,
    NOON,
    RECORDS,
    Box,
    Cents,
    Charge,
    Color,
    Fee,
    Login,
    Order,
    Refund,
    Row,
    Void,
    accept_changed_values,
    annotated,
    carry,
    exact,
    generate,
)

from holdfast_mq import Holdfast, Job, PermanentError, Queue
from holdfast_mq._codec import Guard, read, shape_of
from holdfast_mq.errors import InvalidError
from holdfast_mq.testing import TestClient

SIGNAL_ROUTES = ["signal", "message"]
WORK_ROUTES = ["result", "step"]
LOGIN = Login(password=pydantic.SecretStr("s3cret"))
REPLY = {"order": 7, "cents": 500}


class Shade(enum.Enum):
    RED = "red"


class HasOrder(Protocol):
    order: int


class Account(pydantic.BaseModel):
    token: pydantic.SecretStr | None = pydantic.Field(default=None, exclude=True)
    password: str = pydantic.Field(default="", exclude=True, alias="pass")


@dataclass
class Cached:
    hits: int = field(init=False, default=0)


@dataclass
class LateVoid(Void):
    pass


@dataclass
class Envelope:
    row: Row
    payment: Charge | Void


@dataclass
class Upload:
    data: bytes


class Measurement(pydantic.BaseModel):
    row: dict[str, Any]


def cached() -> Cached:
    value = Cached()
    value.hits = 3
    return value


@pytest.mark.parametrize("route", CHECKED_ROUTES)
@pytest.mark.parametrize(
    ("kind", "sent", "got", "change"),
    [
        (UUID | str, ID, str(ID), "UUID would arrive as str"),
        (dict[str, str | date], {"a": NOON.date()}, {"a": "2030-01-02"}, "a: a value of the type date"),
        (list[Charge], [Fee(7)], [Charge(7)], "Fee would arrive as Charge"),
        (Order, Order(order=7, hidden=1), Order(order=7), "Order.hidden"),
        (Account, Account(token=LOGIN.password, **{"pass": "s3cret"}), Account(), "Account.password"),
        (Cached, cached(), Cached(), "hits: a field with init=False"),
        (Cents, Cents(1), Cents(100), "amount: "),
        (defaultdict[str, int], defaultdict(int, a=1), {"a": 1}, "defaultdict would arrive as dict"),
        (HasOrder, Charge(7), {"order": 7}, "Charge would arrive as dict"),
        (float, 2**60 + 1, float(2**60), "int would arrive as float"),
        (Measurement, Measurement(row={"a": [{"b": math.nan}]}), Measurement(row={"a": [{"b": None}]}), "row: a: "),
        (Measurement, Measurement(row={"a": -math.inf}), Measurement(row={"a": None}), "row: a: "),
        (bytes, "text", "text", "stays plain JSON"),
        (bytes, "no base64", "no base64", "expected bytes; the value stays plain JSON"),
        (timedelta, None, None, "expected timedelta"),
    ],
)
def test_a_changed_value_travels(
    route: str, kind: Any, sent: Any, got: Any, change: str, caplog: pytest.LogCaptureFixture
) -> None:
    if sent is None and route == "result":
        sent = got = "soon"
    if route == "argument" and kind in (list[Charge], Cached, Cents, float, Measurement):
        with pytest.raises(InvalidError, match=change):
            carry(route, kind, sent, strict=False)
        assert not caplog.messages
        return
    assert exact(carry(route, kind, sent, strict=False)) == exact(got)
    [warning] = caplog.messages
    assert "the task t of Q" in warning and change in warning and "s3cret" not in warning


@pytest.mark.parametrize("route", SIGNAL_ROUTES)
@pytest.mark.parametrize(
    ("kind", "sent", "got"),
    [
        (Order, Order(order=7, hidden=1), Order(order=7)),
        (Charge | Fee, Fee(7), Charge(7)),
        (Upload, Upload("text"), Upload("text")),
    ],
)
def test_a_changed_signal_travels(route: str, kind: Any, sent: Any, got: Any, caplog: pytest.LogCaptureFixture) -> None:
    assert exact(carry(route, kind, sent, strict=False)) == exact(got)
    assert len(caplog.messages) == 1


@pytest.mark.parametrize(
    ("routes", "kind", "sent"),
    [
        (CHECKED_ROUTES, Charge | Void, Void(7)),
        (CHECKED_ROUTES, Color | Shade, Shade.RED),
        (CHECKED_ROUTES, Envelope, Envelope(REPLY, Void(7))),
        (["argument", "step"], Charge | Void, LateVoid(7)),
        (["argument"], Charge, Refund(7, 500)),
        (["argument", *SIGNAL_ROUTES], Cents, Cents(1)),
        (["argument", *SIGNAL_ROUTES], Envelope, Envelope(REPLY, Fee(7))),
        (["argument", *SIGNAL_ROUTES], Order, Order(order=7, hidden=1, renamed=1)),
        (["argument", *SIGNAL_ROUTES], Any, [LOGIN]),
        (["argument"], tuple[Row, Login], (REPLY, LOGIN)),
    ],
)
def test_a_value_that_would_lose_its_class_or_content_is_rejected(routes: list[str], kind: Any, sent: Any) -> None:
    for route, strict in itertools.product(routes, [False, True]):
        with pytest.raises((InvalidError, PermanentError), match="would"):
            carry(route, kind, sent, strict=strict)


@pytest.mark.parametrize("route", WORK_ROUTES)
def test_finished_work_is_saved_although_content_is_lost(route: str) -> None:
    assert carry(route, Login, LOGIN, strict=False).password.get_secret_value() == "*" * 10
    assert carry(route, Order, Order(order=7, renamed=1), strict=False) == Order(order=7)
    assert carry(route, Charge, Refund(7, 500), strict=False) == Charge(7)


@pytest.mark.parametrize("route", CHECKED_ROUTES)
@pytest.mark.parametrize(("kind", "sent"), [(str | bytes, b"text"), (tuple[Row, Any], (REPLY, timedelta(1)))])
def test_a_value_without_json_is_rejected(route: str, kind: Any, sent: Any) -> None:
    with pytest.raises((InvalidError, PermanentError), match=r"bytes|timedelta"):
        carry(route, kind, sent, strict=False)


def test_a_workflow_still_quarantines_a_signal_that_does_not_fit(memory: TestClient, queue: Queue) -> None:
    @queue.workflow("upload")
    def upload(job: Job) -> bytes | None:
        return job.receive("file", "files", type=bytes)

    handle = upload.enqueue()
    handle.send("files", "no base64")
    handle.send("files", b"\xff")
    memory.drain()
    assert handle.result() == b"\xff"


@pytest.mark.parametrize("strict", [False, True])
def test_a_workflow_quarantines_a_signal_of_an_ambiguous_union(strict: bool, caplog: pytest.LogCaptureFixture) -> None:
    queue = Holdfast().queue("Q")
    if not strict:
        accept_changed_values(queue)
    pay = queue.workflow("pay")(lambda job: job.wait_for("paid", type=Charge | Void))
    with TestClient() as client:
        handle = pay.enqueue()
        handle.signal("paid", Void(7))
        client.drain()
        assert handle.info().waiting_for_signal == "paid"
    assert "Charge and Void have the same JSON" in caplog.text


class Dated(TypedDict):
    order: int
    day: date


@pytest.mark.parametrize("route", [*CHECKED_ROUTES, *SIGNAL_ROUTES])
def test_a_typed_dict_keeps_its_other_keys(route: str) -> None:
    dated = {"order": 7, "day": NOON.date()}
    assert carry(route, Row, REPLY) == REPLY
    assert carry(route, Row | Dated, dated) == dated
    assert carry(route, list[Row] | list[Dated], [dated]) == [dated]


def test_a_subclass_is_rejected_in_each_new_job(memory: TestClient, queue: Queue) -> None:
    accept_changed_values(queue)
    task = queue.task("t")(annotated(lambda charge: None, {"charge": Charge}))
    call = task.call(Fee(7))
    for enqueue in (
        call.outbox_row,
        lambda: queue.enqueue_many([task.call(Charge(7)), call]),
        lambda: queue.fan_out([call], then=task.call(Charge(7))),
        lambda: queue.schedule("daily", "@daily", call),
    ):
        with pytest.raises(InvalidError, match="Fee would arrive as Charge"):
            enqueue()
    queue.workflow("parent")(lambda job: job.map("children", [task.call(Fee(7))])).enqueue()
    with pytest.raises(PermanentError, match="Fee would arrive as Charge"):
        memory.drain()
    assert not memory.enqueued(task)


def test_a_subclass_is_accepted_in_the_replay_of_a_map(memory: TestClient, queue: Queue) -> None:
    accept_changed_values(queue)
    task = queue.task("t", delay="1h")(annotated(lambda charge: charge.order, {"charge": Charge}))
    charges = [Charge(7)]
    handle = queue.workflow("parent")(lambda job: job.map("children", [task.call(charges[-1])])).enqueue()
    memory.advance("1s")
    charges.append(Fee(7))
    memory.drain()
    assert handle.result() == [7]


def test_each_task_warns_once(memory: TestClient, queue: Queue, caplog: pytest.LogCaptureFixture) -> None:
    accept_changed_values(queue)
    for name in "ab":
        task = queue.task(name)(annotated(lambda ids: ID, {"ids": list[UUID | str], "return": UUID | str}))
        for count in range(1, 4):
            task.using(priority=count).enqueue([ID] * count)
    memory.drain()
    assert [message.partition(":")[0] for message in caplog.messages] == ["the task a of Q", "the task b of Q"]


CHANGING: dict[Any, list[Any]] = {
    Row: [REPLY, Refund(7, 500)],
    Charge: [Fee(7), Refund(7, 500), REPLY],
    Void: [LateVoid(7)],
    Order: [Order(order=7, hidden=1), Order(order=7, renamed=1)],
    Login: [LOGIN],
    Account: [Account(token=LOGIN.password)],
    Cents: [Cents(1)],
    Cached: [cached()],
    Shade: [Shade.RED],
    HasOrder: [Charge(7)],
    Box[Row]: [Box([REPLY])],
    Box[int]: [Box([1]), Box(["one"])],
    defaultdict[str, int]: [defaultdict(int, a=1)],
    OrderedDict[str, Row]: [OrderedDict(a=REPLY)],
    MutableSequence[int]: [[1], ["one"]],
    UUID | str: [ID, "text"],
    float: [2**60 + 1],
    bytes: ["text", "no base64"],
    timedelta: [90, "5m"],
    Any: [LOGIN, Charge(7), NOON],
}
FAILED = object()
SEEDS = range(2_000 if os.environ.get("SOAK") else 60)


def arrival(route: str, kind: Any, value: Any, *, strict: bool) -> Any:
    try:
        return carry(route, kind, value, strict=strict)
    except Exception:
        return FAILED


def parts(value: Any) -> list[Any]:
    if isinstance(value, Mapping):
        return [part for pair in value.items() for part in pair]
    if isinstance(value, list | tuple | deque):
        return list(value)
    if isinstance(value, set | frozenset):
        return list(value)
    return parts(vars(value)) if dataclasses.is_dataclass(value) or isinstance(value, pydantic.BaseModel) else []


def classes(value: Any) -> Iterator[type]:
    """Yield the classes in a value, except those of plain JSON and of collections."""
    if type(value).__module__ not in ("builtins", "collections"):
        yield type(value)
    for part in parts(value):
        yield from classes(part)


def has_unrelated_class(sent: Any, got: Any) -> bool:
    if isinstance(sent, set | frozenset) and isinstance(got, set | frozenset):
        return any(has_unrelated_class(missing, item) for missing in sent - got for item in got)
    one, other = type(sent), type(got)
    if one in classes(sent) and other in classes(got) and not issubclass(one, other) and not issubclass(other, one):
        return True
    return any(map(has_unrelated_class, parts(sent), parts(got), strict=False))


@pytest.mark.filterwarnings("ignore:the step 'value' returns a dict")
@pytest.mark.parametrize("route", [*CHECKED_ROUTES, *SIGNAL_ROUTES])
def test_random_values_arrive_as_under_a_strict_client_or_with_a_tolerable_change(route: str) -> None:
    tolerated = 0
    for seed in SEEDS:
        rng = random.Random(f"{route} {seed}")
        kind, make = generate(rng, rng.randrange(4), unions=True, leaves=(KEYS, RECORDS, CHANGING, CHANGING))
        value = make()
        strictly, got = (arrival(route, kind, value, strict=strict) for strict in (True, False))
        if strictly is not FAILED:
            assert exact(got) == exact(strictly), (seed, kind, value)
        elif got is not FAILED:
            assert route != "argument" or not has_unrelated_class(value, got), (seed, kind, value)
            tolerated += 1
    assert tolerated


# Release 0.4.0 has stored this JSON, without the mark of a loose value, and has read it as these values.
STORED: list[tuple[Any, bytes, Any]] = [
    (Charge, b'{"order":7,"cents":500}', Charge(7)),
    (Charge | Void, b'{"order":7}', Charge(7)),
    (Order, b'{"order":7,"other":1,"notes":{},"url":null}', Order(order=7)),
    (Login, b'{"password":"**********"}', Login(password=pydantic.SecretStr("*" * 10))),
    (dict[int, UUID], b'{"1":"00000000-0000-0000-0000-000000000007"}', {1: ID}),
    (tuple[date, Shade], b'["2030-01-02","red"]', (NOON.date(), Shade.RED)),
    (frozenset[int], b"[1,2]", frozenset({1, 2})),
    (HasOrder, b'{"order":7}', {"order": 7}),
    (bytes, b'"no base64"', "no base64"),
    (Upload, b'{"data":"no base64"}', Upload("no base64")),
    (timedelta, b'"5m"', "5m"),
    (timedelta, b"null", None),
    (Box[int], b'{"items":["one"]}', Box(["one"])),
    (MutableSequence[int], b'["one"]', ["one"]),
]


@pytest.mark.parametrize(("kind", "stored", "value"), STORED)
def test_a_stored_value_stays_readable(kind: Any, stored: bytes, value: Any) -> None:
    assert exact(read(shape_of(kind), Guard(), "the value", stored)) == exact(value)
