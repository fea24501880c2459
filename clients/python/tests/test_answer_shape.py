import dataclasses
import enum
from typing import Any, Literal, NotRequired, TypedDict

import pydantic
import pytest

from holdfast_mq._workflow._answer_shape import answer_shape


@dataclasses.dataclass
class Decision:
    ok: bool
    amount: int
    note: str | None = None


class Size(enum.Enum):
    SMALL = "s"
    LARGE = "l"


class Order(TypedDict):
    sizes: list[Size]
    gift: NotRequired[bool]


class Review(pydantic.BaseModel):
    stars: float = pydantic.Field(alias="Stars")


@pytest.mark.parametrize(
    ("kind", "shape"),
    [
        (bool, None),
        (Any, None),
        (Literal["yes", "no"], '"yes" | "no"'),
        (Decision, '{"ok": boolean, "amount": integer, "note"?: string | null}'),
        (Order, '{"sizes": ["s" | "l"], "gift"?: boolean}'),
        (Review, '{"Stars": number}'),
    ],
)
def test_an_ask_describes_its_answer(kind: Any, shape: str | None) -> None:
    assert answer_shape(kind) == shape
