from __future__ import annotations

import enum
import json
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, Literal, NamedTuple, TypedDict
from uuid import UUID

import pydantic
import pytest

from holdfast_mq import Debounce, _codec
from holdfast_mq._options import to_headers
from holdfast_mq._testing._memory_cron import parse_pattern
from holdfast_mq._testing._memory_rules import Rejection
from holdfast_mq._transport import _wire
from holdfast_mq.errors import InvalidError


class Color(enum.Enum):
    RED = "red"


@dataclass
class Tree:
    color: Color
    children: list[Tree] = field(default_factory=list)


class Model(pydantic.BaseModel, strict=True):
    when: datetime
    user_id: int = pydantic.Field(alias="userId", gt=0)


class Point(NamedTuple):
    x: float
    day: date


class Row(TypedDict):
    id: UUID


NOON = datetime(2030, 1, 2, 12, tzinfo=UTC)


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (Tree, Tree(Color.RED, [Tree(Color.RED)])),
        (list[Model], [Model(when=NOON, userId=1)]),
        (dict[int, tuple[Decimal, datetime | None]], {1: (Decimal("0.10"), NOON), 2: (Decimal(1), None)}),
        (Point, Point(1.5, NOON.date())),
        (Row, {"id": UUID(int=1)}),
        (frozenset[Literal["a", "b"]], frozenset("ab")),
        (float | int, 2**60 + 1),
        (Any, {"é": ["\x00", None]}),
    ],
)
def test_round_trip(kind: Any, value: object) -> None:
    assert _codec.decoder(kind)(_codec.loads(_codec.encode(value))) == value


@pytest.mark.parametrize(
    ("kind", "value", "message"),
    [
        (int, True, "expected int, got True"),
        (Tree, {"color": "red", "children": [{"color": "blue"}]}, "children: 0: color: expected Color"),
        (Tree, {}, "color"),
        (Row, {}, "Row needs id"),
        (Model, {"when": "2030-01-02T12:00:00Z", "userId": 0}, "greater than 0"),
        (Annotated[int, pydantic.Field(gt=0)], 0, "greater than 0"),
        (str | None, 1, "expected str"),
    ],
)
def test_mismatch(kind: Any, value: object, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        _codec.decoder(kind)(value)


@pytest.mark.parametrize("value", [object(), float("nan"), b"bytes", "\ud800"], ids=ascii)
def test_values_without_json(value: object) -> None:
    with pytest.raises(ValueError):
        _codec.encode(value)


def test_times_of_the_server() -> None:
    assert _codec.parse_time("2030-01-02T12:00:00.123456789Z") == NOON.replace(microsecond=123456)


def test_durations() -> None:
    assert [_wire.duration(d) for d in (1.5, "1d12h", "250ms", timedelta(minutes=1))] == [
        "1500ms",
        "129600s",
        "250ms",
        "60s",
    ]


@pytest.mark.parametrize(
    "case", json.loads((Path(__file__).parents[3] / "testenv/cases/durations.json").read_bytes()), ids=ascii
)
def test_the_shared_spellings_of_durations(case: dict[str, Any]) -> None:
    if case.get("error") or case.get("ambiguous"):
        with pytest.raises(InvalidError, match="ambiguous" if case.get("ambiguous") else "a duration is"):
            _wire.seconds(case["text"])
    if not case.get("error"):
        assert round(_wire.seconds(case["text"], stored=case.get("ambiguous", False)) * 1000) == case["ms"]


@pytest.mark.parametrize(
    "case", json.loads((Path(__file__).parents[3] / "testenv/cases/patterns.json").read_bytes()), ids=ascii
)
def test_the_shared_patterns(case: dict[str, str]) -> None:
    if "ambiguous" in case:
        with pytest.raises(Rejection, match="ambiguous"):
            parse_pattern(case["pattern"], None)
    else:
        assert parse_pattern(case["pattern"], None)(datetime(2027, 1, 1, tzinfo=UTC))


def test_an_option_rejects_an_ambiguous_duration() -> None:
    with pytest.raises(InvalidError, match="write 3m for minutes"):
        to_headers({"ttl": "3M"})


def test_a_retention_of_less_than_an_hour_needs_a_unit() -> None:
    for value in (7, "7", 3599):
        with pytest.raises(InvalidError, match="history has no unit"):
            _wire.retention("history", value)
    assert [_wire.retention("history", value) for value in ("7s", timedelta(seconds=7), 3600)] == [7, 7, 3600]


def test_headers_of_options() -> None:
    assert to_headers({"debounce": Debounce("d", 1, "1m"), "backoff": (1, 2), "priority": 0, "reuse_id": False}) == {
        "Holdfast-Unique": "d",
        "Holdfast-Replace": "true",
        "Holdfast-Delay": "1s",
        "Holdfast-Max-Delay": "60s",
        "Holdfast-Backoff": "1s,2s",
        "Holdfast-Priority": "0",
    }


@pytest.mark.parametrize(
    "options",
    [
        {"key": "a\r\nb: c"},
        {"headers": {"a: b": "c"}},
        {"timeout": -1},
        {"delay": "soon"},
        {"dealy": 1},
        {"priority": 10},
        {"at": datetime(2030, 1, 1)},
        {"after": "batch"},
        {"unique": "u", "debounce": Debounce("d", 1)},
    ],
)
def test_invalid_options(options: dict[str, Any]) -> None:
    with pytest.raises(InvalidError):
        to_headers(options)
