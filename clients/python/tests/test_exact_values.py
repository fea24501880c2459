"""For random classes and values, the codec's fast path gives the same values, warnings and errors as the plain one."""

import copy
import dataclasses
import enum
import json
import random
from collections.abc import Callable
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Annotated, Any, Literal
from uuid import UUID, uuid4

import pydantic
import pytest
from pydantic import BaseModel, Field
from test_values import Color, Level, annotated

from holdfast_mq import _codec
from holdfast_mq._codec import _exact, _marks, _unset
from holdfast_mq._codec._changes import Guard
from holdfast_mq._codec._shapes import shape_of
from holdfast_mq._codec._signature import Signature

type Maker = Callable[[], Any]

TEXTS = ["", "a", 'é\t\x01"a":0,', "{,", " padded "]
NOON = datetime(2030, 1, 2, 12)
LEAVES: list[tuple[Any, list[Any]]] = [
    (str, TEXTS),
    (int, [0, 1, 10, 2**70]),
    (float, [0.0, 1.5, 1e-7, 1e22, 3]),
    (bool, [True, False]),
    (Decimal, [Decimal("1.50"), Decimal("1E+3")]),
    (UUID, [UUID(int=7)]),
    (date, [NOON.date()]),
    (datetime, [NOON, NOON.replace(tzinfo=UTC), NOON.replace(tzinfo=timezone(timedelta(seconds=61)))]),
    (timedelta, [timedelta(days=1, microseconds=5)]),
    (Color, [Color.RED]),
    (Level, [Level.HIGH]),
    (Literal["a"], ["a"]),
    (Literal["a", "b"], ["a", "b"]),
    (set[int], [set(), {1, 2}]),
    (UUID | str, [UUID(int=7), "a"]),
    (Any, [None, 1, {"a": 0, "b": [None, "a"]}, (1,), NOON]),
    (Annotated[int, Field(gt=0)], [0, 1, 5]),
    (Annotated[str, Field(max_length=2, pattern="a|^$")], TEXTS),
    (Annotated[str, pydantic.AfterValidator(lambda text: text + "!")], TEXTS),
    (Annotated[int, pydantic.PlainSerializer(lambda number: 0)], [0, 1]),
    (pydantic.SecretStr, [pydantic.SecretStr("a")]),
]
MISFITS = [None, "a", "\ud800", -1, True, 2**60 + 1, float("nan"), Decimal("NaN"), b"a", NOON, [1], {1: 2}, Level.HIGH]
VALIDATORS: list[Callable[..., Any]] = [
    lambda cls, value: value,
    lambda cls, value: value.strip() if isinstance(value, str) else value,
    lambda cls, value: Decimal(value) if type(value) is int else value,
    lambda cls, value: value.append(None) or value if isinstance(value, list) else value,
    lambda cls, value: value or int("rejected"),
    lambda cls, value, info: None if info.data else value,
]


class Generator(random.Random):
    def kind(self, depth: int) -> tuple[Any, Maker]:
        """Return an annotation, and a function that makes values for it. A few of those do not fit."""
        if depth == 0 or self.random() < 0.3:
            leaf, values = self.choice(LEAVES[:13] if self.random() < 0.7 else LEAVES)
            return leaf, lambda: self.choice(values)
        if self.random() < 0.5:
            return self.record(depth)
        inner, make = self.kind(depth - 1)
        other, make_other = self.kind(depth - 1)
        choices: list[tuple[Any, Maker]] = [
            (list[inner], lambda: [make() for _ in range(self.randrange(4))]),  # type: ignore[valid-type]
            (dict[str, inner], lambda: {key: make() for key in self.sample(["a", "b", 'x"a'], 2)}),  # type: ignore[valid-type]
            (inner | None, lambda: self.choice([None, make()])),
            (inner | other, lambda: self.choice([make, make_other])()),
        ]
        return self.choices(choices, [3, 1, 2, 1])[0]

    def record(self, depth: int) -> tuple[Any, Maker]:
        fields = {name: self.kind(depth - 1) for name in self.sample("abcd", self.randint(1, 4))}
        kind: Any
        if is_model := self.random() < 0.75:
            declared: Any = {name: (inner, self.default(name, make)) for name, (inner, make) in fields.items()}
            config: Any = self.choice([None] * 8 + [{"str_strip_whitespace": True}, {"extra": "allow"}])
            validator = pydantic.field_validator(self.choice([*fields, "*"]), mode=self.choice(["before", "after"]))
            validators: Any = {"check": validator(self.choice(VALIDATORS))} if self.random() < 0.2 else {}
            kind = pydantic.create_model("Model", __config__=config, __validators__=validators, **declared)
        else:
            kind = dataclasses.make_dataclass("Record", [(name, inner) for name, (inner, _) in fields.items()])
        subclass = type("Subclass", (kind,), {})

        def make() -> Any:
            given = [name for name in fields if not is_model or kind.model_fields[name].is_required() or self.random() < 0.4]
            values = {name: self.choice(MISFITS) if self.random() < 0.02 else fields[name][1]() for name in given}
            chosen = subclass if self.random() < 0.02 else kind
            value = chosen.model_construct(**values) if is_model else chosen(**values)
            for name in sorted(fields.keys() - given):
                if isinstance(default := getattr(value, name), list) and self.random() < 0.1:
                    default.extend(fields[name][1]() or ())
            return value

        return kind, make

    def default(self, name: str, make: Maker) -> Any:
        constant = make()
        options: list[Any] = [
            ...,
            constant,
            None,
            Field(default_factory=lambda: copy.deepcopy(constant)),
            Field(constant, exclude=True),
        ]
        return self.choices([*options, Field(constant, alias=name.upper())], [8, 16, 1, 3, 1, 1])[0]


def describe(value: Any) -> Any:
    """Return a value with its classes and its set fields."""
    if isinstance(value, BaseModel) or dataclasses.is_dataclass(value):
        return type(value), getattr(value, "model_fields_set", None), describe(vars(value))
    if isinstance(value, dict):
        return {key: describe(item) for key, item in value.items()}
    return [*map(describe, value)] if isinstance(value, list) else repr(value)


def outcome(route: str, kind: Any, value: Any) -> tuple[Any, list[Any]]:
    """Return what today's reader and that of release 0.9.0 get, or the error, and the warnings."""
    guard, warnings = Guard(), list[Any]()
    guard.warn = lambda what, changes: warnings.extend(changes)  # type: ignore[method-assign]
    read: Callable[[bytes], Any] = lambda data: _codec.read(shape_of(kind), guard, "it", data)  # noqa: E731
    try:
        if route == "argument":
            signature = Signature(annotated(lambda value: None, {"value": kind}), guard=guard)
            data, problem = signature.encode((value,), {})
            warnings.append(problem)
            read = signature.decode
        elif route == "signal":
            data = _codec.encode_signal(value, guard)
            read = lambda data: _codec.read_signal(kind, guard, "it", data, exact=True)  # noqa: E731
        else:
            data = _codec.encode_step(shape_of(kind), guard, "it", value)
        sparse = _marks.without_marked(data)
        return (json.loads(data), json.loads(sparse), describe(read(data)), describe(read(sparse))), warnings
    except Exception as error:
        return repr(error), warnings


def plain_outcome(route: str, kind: Any, value: Any) -> tuple[Any, list[Any]]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(_exact, "encode", lambda *_: None)
        patch.setattr(_exact, "are_defaults", lambda *_: False)
        patch.setattr(_codec._shapes._Validated, "read", _codec.Shape.read)
        patch.setattr(_codec._shapes.Arguments, "read", _codec.Shape.read)
        return outcome(route, kind, value)


@pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")
@pytest.mark.parametrize("seed", range(4))
def test_both_paths_agree(seed: int) -> None:
    generator, fast = Generator(seed), 0
    for _ in range(40):
        kind, make = generator.record(generator.randint(1, 3))
        for route in ("argument", "step", "signal") * 2:
            value = make()
            fast += bool(_exact.encode(shape_of(kind), value))
            assert outcome(route, kind, value) == plain_outcome(route, kind, value), (route, value)
    assert 60 < fast < 220


@pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")
@pytest.mark.parametrize("route", ["argument", "step", "signal"])
def test_both_paths_agree_on_an_invalid_default_inside_a_default(route: str) -> None:
    inner = pydantic.create_model("Inner", ratio=(float, True))
    outer = pydantic.create_model("Outer", inner=(inner, inner()))
    assert outcome(route, outer, outer()) == plain_outcome(route, outer, outer())


class Unit(enum.Enum):
    PIECE = "piece"


class Line(BaseModel):
    id: UUID = Field(default_factory=uuid4)
    price: Decimal = Field(gt=0)
    unit: Unit = Unit.PIECE
    note: str | None = None
    tags: list[str] = Field(default_factory=list)

    @pydantic.field_validator("note")
    @classmethod
    def trim(cls, note: str | None) -> str | None:
        return note and note.strip()


class Order(BaseModel):
    kind: Literal["order"] = "order"
    lines: list[Line]
    metadata: dict[str, Any] = {}


def test_an_ordinary_model_is_encoded_once_and_never_decoded_as_a_whole(monkeypatch: pytest.MonkeyPatch) -> None:
    order = Order(lines=[Line(price=Decimal(1)), Line(price=Decimal(2), note="a"), Line(price=Decimal(3), note=None)])
    signature = Signature(annotated(lambda order: None, {"order": Order}))
    with monkeypatch.context() as patch:
        patch.setattr(_codec._shapes.Arguments, "read", None)
        patch.setattr(_unset.Omitter, "__call__", None)
        data, _ = signature.encode((order,), {})
    got = signature.decode(data)["order"]
    assert got == order and ["note" in line.model_fields_set for line in got.lines] == [False, True, True]
