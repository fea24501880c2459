"""Under a test client, an annotated value arrives unchanged, or its sender fails.

That holds for an argument, a result, a step's value and a signal. test_changed_values.py has the default.
"""

import dataclasses
import enum
import os
import random
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path
from types import GenericAlias
from typing import Annotated, Any, Generic, Literal, NamedTuple, TypedDict, TypeVar
from uuid import UUID
from zoneinfo import ZoneInfo

import pydantic
import pytest

from holdfast_mq import Holdfast, Job, PermanentError, Queue, _codec
from holdfast_mq._codec._marks import without_marked
from holdfast_mq._codec._signature import Signature
from holdfast_mq.errors import InvalidError
from holdfast_mq.testing import TestClient

T = TypeVar("T")


@dataclass
class Charge:
    order: int


@dataclass
class Refund:
    order: int
    cents: int = 0


@dataclass
class Void:
    order: int


@dataclass
class Fee(Charge):
    pass


@dataclass
class Box(Generic[T]):  # noqa: UP046 (users also write this form)
    items: list[T]


@dataclass
class Cents:
    amount: int

    def __post_init__(self) -> None:
        self.amount *= 100


@dataclass
class Ticket:
    number: float = field(init=False, default_factory=random.random)


class Color(str, enum.Enum):  # noqa: UP042 (users also write this form)
    RED = "red"


class Level(enum.IntEnum):
    HIGH = 1


class Pair(NamedTuple):
    x: int
    y: int


class Row(TypedDict):
    order: int


class Login(pydantic.BaseModel):
    password: pydantic.SecretStr


class OpenLogin(Login):
    @pydantic.field_serializer("password")
    def reveal(self, secret: pydantic.SecretStr) -> str:
        return secret.get_secret_value()


class Order(pydantic.BaseModel):
    order: int
    hidden: int = pydantic.Field(default=0, exclude=True)
    renamed: int = pydantic.Field(default=0, serialization_alias="other")
    notes: dict[str, Any] = {}
    url: pydantic.HttpUrl | None = None


class Closed(pydantic.BaseModel, extra="forbid"):
    order: int


ID = UUID(int=7)
NOON = datetime(2030, 1, 2, 12, tzinfo=UTC)


def annotated(function: Any, annotations: dict[str, Any]) -> Any:
    function.__annotations__ = annotations
    return function


def accept_changed_values(queue: Queue) -> None:
    """Make a queue under a test client treat changed values as it does with a server. Call it before declaring tasks."""
    queue._is_strict = queue._guard.is_strict = lambda: False


def carry(route: str, kind: Any, sent: Any, *, strict: bool = True) -> Any:
    """Return what the receiver gets."""
    queue, got = Holdfast().queue("Q"), list[Any]()
    if not strict:
        accept_changed_values(queue)
    produce = annotated(lambda: sent, {"return": kind})

    def workflow(job: Job) -> None:
        if route == "message":
            value = job.receive("value", "topic", type=kind)
        else:
            value = job.wait_for("value", type=kind) if route == "signal" else job.step("value", produce)
        job.sleep("so that the value is read from the journal", 1)
        got.append(value)

    with TestClient() as client:
        if route == "argument":
            handle = queue.task("t")(annotated(lambda value: got.append(value), {"value": kind})).enqueue(sent)
        else:
            declare = queue.task if route == "result" else queue.workflow
            handle = declare("t")(produce if route == "result" else workflow).enqueue()
        if route == "signal":
            handle.signal("value", sent)
        if route == "message":
            handle.send("topic", sent)
        client.drain()
        return handle.result() if route == "result" else got[0]


def exact(value: Any) -> Any:
    """Return a form of a value that is equal only to that of a value with the same types throughout."""
    if dataclasses.is_dataclass(value) or isinstance(value, pydantic.BaseModel):
        return type(value), exact(vars(value))
    if isinstance(value, dict):
        return type(value), frozenset(map(exact, value.items()))
    if isinstance(value, list | tuple | deque | set | frozenset):
        return type(value), (frozenset if isinstance(value, set | frozenset) else tuple)(map(exact, value))
    return type(value), value.isoformat() if isinstance(value, datetime) else value


CHECKED_ROUTES = ["argument", "result", "step"]  # their sender knows the annotation


@pytest.mark.parametrize("route", [*CHECKED_ROUTES, "signal", "message"])
@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (Charge | Refund, Refund(7, 500)),
        (Refund | Charge, Charge(7)),
        (list[Charge] | list[Refund], [Refund(7, 500)]),
        (Charge | Order | None, Order(order=7, url=pydantic.HttpUrl("https://example.com/"))),
        (datetime | date, NOON.date()),
        (datetime, datetime(2030, 10, 27, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin"))),
        (Box[Charge], Box([Charge(7)])),
        (Box[bytes], Box([b"\xff"])),
        (Annotated[bytes, "a note"], b"\x00\xff"),
        (dict[UUID, timedelta], {ID: timedelta(days=-400, microseconds=10)}),
        (dict[Level, deque[date]], {Level.HIGH: deque([NOON.date()])}),
        (OrderedDict[str, Counter[int]], OrderedDict(a=Counter([1, 1]))),
        (Literal[1, True], True),
        (OpenLogin, OpenLogin(password=pydantic.SecretStr("s3cret"))),
    ],
)
def test_a_value_arrives(route: str, kind: Any, value: Any) -> None:
    assert exact(carry(route, kind, value)) == exact(value)


@pytest.mark.parametrize("route", [*CHECKED_ROUTES, "signal"])
@pytest.mark.parametrize(
    ("kind", "value", "message"),
    [
        (Login, Login(password=pydantic.SecretStr("s3cret")), "password: a SecretStr would arrive as asterisks"),
        (Any, [Login(password=pydantic.SecretStr("s3cret"))], "asterisks"),
        (pydantic.SecretStr, pydantic.SecretStr("s3cret"), "pass a reference"),
        (Order, Order(order=7, hidden=1), "hidden: 1 would arrive as 0"),
        (Order, Order(order=7, renamed=1), "renamed: 1 would arrive as 0"),
        (Cents, Cents(1), "100 would arrive as 10000"),
        (Ticket, Ticket(), "init=False"),
        (float, float("nan"), "Out of range"),
        (dict[Pair, int], {Pair(1, 2): 3}, "cannot be a key"),
    ],
)
def test_a_value_that_would_change_fails(route: str, kind: Any, value: Any, message: str) -> None:
    with pytest.raises(InvalidError if route == "argument" else (InvalidError, PermanentError), match=message) as caught:
        carry(route, kind, value)
    assert "s3cret" not in str(caught.value)


@pytest.mark.parametrize("route", CHECKED_ROUTES)
@pytest.mark.parametrize(
    ("kind", "value", "message"),
    [
        (Charge | Void, Void(7), "Literal"),
        (Charge, Refund(7, 500), "would lose cents"),
        (str | UUID, ID, "UUID would arrive as str"),
        (dict[int | str, int], {1: 1}, "int would arrive as str"),
        (defaultdict[str, int], defaultdict(int), "would arrive as dict"),
        (float, 2**60 + 1, "would arrive as float"),
        (bytes, "text", "would arrive as bytes"),
        (str, b"bytes", "unless the annotation names"),
        (dict[str, Any], {"a": timedelta(1)}, "unless the annotation names"),
    ],
)
def test_a_value_that_its_annotation_would_change_fails(route: str, kind: Any, value: Any, message: str) -> None:
    with pytest.raises(InvalidError if route == "argument" else PermanentError, match=message):
        carry(route, kind, value)


@pytest.mark.parametrize(
    ("kind", "sent", "stored", "got"),
    [
        (Charge | Refund, Charge(7), '{"order":7}', Charge(7)),
        (Charge | Void, Charge(7), '{"order":7}', Charge(7)),
        (Charge, {"order": 7}, '{"order":7}', Charge(7)),
        (UUID | None, str(ID), f'"{ID}"', ID),
        (str, Color.RED, '"red"', "red"),
        (float, 1, "1", 1.0),
        (Sequence[Decimal], (Decimal("0.10"),), '["0.10"]', [Decimal("0.10")]),
        (dict[int, Pair], defaultdict(None, {1: Pair(2, 3)}), '{"1":[2,3]}', {1: Pair(2, 3)}),
        (Any, {1: (NOON,)}, '{"1":["2030-01-02T12:00:00+00:00"]}', {"1": [NOON.isoformat()]}),
        (Annotated[str, pydantic.AfterValidator(str.lower)], "A", '"A"', "a"),
        (
            Order,
            Order(order=7, notes={"id": ID}),
            f'{{"order":7,"notes":{{"id":"{ID}"}}}}',
            Order(order=7, notes={"id": str(ID)}),
        ),
    ],
)
def test_released_payloads_and_conversions_stay(kind: Any, sent: Any, stored: str, got: Any) -> None:
    signature, released = Signature(annotated(lambda value: None, {"value": kind})), f'{{"value":{stored}}}'.encode()
    assert without_marked(signature.encode((sent,), {})[0]) == released
    assert exact(signature.decode(released)["value"]) == exact(got)
    for route in CHECKED_ROUTES:
        assert exact(carry(route, kind, sent)) == exact(got)


def test_a_subclass_fails_except_as_a_result() -> None:
    for route in ("argument", "step"):
        with pytest.raises((InvalidError, PermanentError), match="Fee would arrive as Charge"):
            carry(route, Charge, Fee(7))
    detailed = pydantic.create_model("Detailed", __base__=Order, detail=(int, 1))
    assert carry("result", list[Charge], [Fee(7)]) == [Charge(7)]
    assert exact(carry("result", Order | None, detailed(order=7))) == exact(Order(order=7))


def test_a_union_reads_the_payloads_of_other_versions() -> None:
    assert _codec.decoder(Charge | Refund)({"order": 7, "cents": 5, "added": 1}) == Refund(7, 5)
    assert _codec.decoder(Refund | dict[str, int])({"order": 7}) == Refund(7)


@pytest.mark.parametrize("kind", [int, "NotImported"])
def test_a_result_with_a_wrong_annotation_is_still_stored(kind: Any) -> None:
    assert Signature(annotated(lambda: None, {"return": kind})).encode_result([ID]) == f'["{ID}"]'.encode()


def test_a_timedelta_is_exchanged_with_pydantic() -> None:
    adapter, value = pydantic.TypeAdapter(timedelta), -timedelta(400, 3723, 5000)
    assert _codec.decoder(timedelta)(adapter.dump_python(value, mode="json")) == value
    assert adapter.validate_json(_codec.encode_signal(value)) == value


@pytest.mark.parametrize(("payload", "name"), [(b'{"new":1}', "new"), (b'{"value":{"order":7,"new":1}}', "value.new")])
def test_an_undeclared_argument_has_its_own_error(payload: bytes, name: str) -> None:
    with pytest.raises(_codec.UnknownArgument) as caught:
        Signature(annotated(lambda value: None, {"value": Closed | None})).decode(payload)
    assert caught.value.name == name


KEYS: dict[Any, list[Any]] = {
    str: ["", "1", "red", "null", "é\x00", str(ID), "2030-01-02", "AAAA"],
    int: [0, 1, -(2**70)],
    float: [0.0, 1.0, 1e-300],
    bool: [True, False],
    type(None): [None],
    bytes: [b"", b"\x00\x00\x00", b"\xff"],
    UUID: [ID],
    Decimal: [Decimal(1), Decimal("0.10")],
    Path: [Path("red")],
    date: [NOON.date()],
    datetime: [NOON, datetime(2030, 1, 2)],
    time: [time(1, 2, 3, 4)],
    timedelta: [timedelta(0), timedelta.max, timedelta.min, timedelta(microseconds=-100)],
    Color: [Color.RED],
    Level: [Level.HIGH],
}
RECORDS: dict[Any, list[Any]] = {
    Charge: [Charge(7)],
    Refund: [Refund(7), Refund(7, 500)],
    Void: [Void(7)],
    Fee: [Fee(7)],
    Row: [{"order": 7}],
    Pair: [Pair(0, 1)],
    Order: [Order(order=7)],
    Closed: [Closed(order=7)],
}


def generate(
    rng: random.Random, depth: int, unions: bool, leaves: Sequence[dict[Any, list[Any]]] = (KEYS, RECORDS)
) -> tuple[Any, Callable[[], Any]]:
    """Return a type, and a function that makes its values."""
    if not depth:
        leaf, values = rng.choice(list(rng.choice(leaves).items()))
        return leaf, lambda: rng.choice(values)
    (a, make_a), (b, make_b) = (generate(rng, rng.randrange(depth), unions, leaves) for _ in range(2))
    if unions and rng.random() < 0.5:
        return a | b, lambda: rng.choice([make_a, make_b])()
    (key, keys), (other, others) = rng.sample(list(KEYS.items()), 2)
    if unions and rng.random() < 0.3:
        key, keys = key | other, keys + others
    record = dataclasses.make_dataclass("Record", [("a", a), ("b", b)])
    choices: list[tuple[Any, Callable[[], Any]]] = [
        (GenericAlias(list, a), lambda: [make_a() for _ in range(rng.randrange(3))]),
        (GenericAlias(tuple, (a, b)), lambda: (make_a(), make_b())),
        (GenericAlias(frozenset, key), lambda: frozenset(rng.choices(keys, k=2))),
        (GenericAlias(dict, (key, a)), lambda: {k: make_a() for k in rng.choices(keys, k=rng.randrange(3))}),
        (record, lambda: record(make_a(), make_b())),
    ]
    return rng.choice(choices)


SEEDS = range(10_000 if os.environ.get("SOAK") else 100)


@pytest.mark.parametrize("route", [*CHECKED_ROUTES, "signal"])
def test_random_values_without_unions_arrive(route: str) -> None:
    for seed in SEEDS:
        kind, make = generate(random.Random(f"{route} {seed}"), 3, unions=False)
        value = make()
        assert exact(carry(route, kind, value)) == exact(value), (seed, kind, value)


@pytest.mark.parametrize("route", CHECKED_ROUTES)
def test_random_values_of_unions_arrive_or_fail(route: str) -> None:
    arrived = 0
    for seed in SEEDS:
        kind, make = generate(random.Random(f"{route} {seed}"), 3, unions=True)
        value = make()
        try:
            got = carry(route, kind, value)
        except (InvalidError, PermanentError) as error:
            assert isinstance(error, InvalidError) == (route == "argument") and "would" in str(error), (seed, kind, value)
        else:
            assert exact(got) == exact(value), (seed, kind, value)
            arrived += 1
    assert arrived > 0.7 * len(SEEDS)
