"""The unset fields of a Pydantic model stay unset, without any loss of a value or a class."""

import json
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any, Literal
from uuid import UUID, uuid4

import pydantic
import pytest
from pydantic import BaseModel, Field
from test_values import CHECKED_ROUTES, carry, exact

from holdfast_mq import Job, Queue, _codec
from holdfast_mq._codec import _marks
from holdfast_mq._codec._changes import Guard
from holdfast_mq._codec._shapes import shape_of
from holdfast_mq.testing import TestClient

ROUTES = [*CHECKED_ROUTES, "signal", "message"]


class Address(BaseModel):
    city: str | None = None
    zip: str | None = Field(default=None, alias="zipCode")


class Patch(BaseModel):
    name: str | None = None
    email: str | None = None
    status: Literal["open", "closed"] = "open"
    tags: list[str] = Field(default_factory=list)
    notes: list[str] = []
    home: Address = Field(default_factory=Address)
    others: dict[str, list[Address]] | None = None


class Patches(pydantic.RootModel[list[Patch]]):
    pass


@dataclass
class Request:
    patch: Patch


class Cat(BaseModel):
    kind: Literal["cat"] = "cat"
    id: UUID = Field(default_factory=uuid4)
    name: str | None = None


class Dog(BaseModel):
    kind: Literal["dog", "puppy"] = "dog"
    name: str | None = None


class Approve(BaseModel):
    by: str
    comment: str = ""


class Reject(BaseModel):
    by: str
    reason: str = ""
    code: int = 0


@pytest.mark.parametrize("route", ROUTES)
@pytest.mark.parametrize(
    "fields",
    [
        {},
        {"name": "ada"},
        {"email": None, "status": "open", "tags": []},
        {"home": {"zipCode": "1"}, "others": {"a": [{}, {"city": "Bern"}]}},
    ],
)
def test_unset_fields_stay_unset(route: str, fields: dict[str, Any]) -> None:
    sent = Patch(**fields)
    arrivals = [
        carry(route, Patch | None, sent),
        carry(route, list[Patch], [sent])[0],
        carry(route, Patches, Patches([sent])).root[0],
        carry(route, Request, Request(sent)).patch,
        carry(route, tuple[bytes, Patch], (b"\xff", sent))[1],
    ]
    for got in arrivals:
        assert got == sent and got.model_dump(exclude_unset=True, by_alias=True) == fields


@pytest.mark.parametrize("route", ROUTES)
def test_a_default_that_was_changed_in_place_arrives(route: str) -> None:
    sent = Patch()
    sent.tags.append("a")
    sent.notes.append("b")
    sent.home.city = "Bern"
    got = carry(route, Patch, sent)
    assert exact(got) == exact(sent) and "email" not in got.model_fields_set


@pytest.mark.parametrize("route", ROUTES)
@pytest.mark.parametrize("sent", [Cat(), Dog()])
def test_generated_values_and_tags_arrive(route: str, sent: BaseModel) -> None:
    got = carry(route, Annotated[Cat | Dog, Field(discriminator="kind")], sent)
    assert exact(got) == exact(sent)
    assert "name" not in got.model_fields_set


@pytest.mark.parametrize("route", ROUTES)
@pytest.mark.parametrize("sent", [Approve(by="ada"), Reject(by="ada")])
def test_a_union_without_tags_keeps_the_fields_that_tell_its_members_apart(route: str, sent: BaseModel) -> None:
    assert exact(carry(route, Approve | Reject, sent)) == exact(sent)


@pytest.mark.parametrize("route", ROUTES)
@pytest.mark.filterwarnings("ignore:the step 'value' returns a dict")
def test_a_reader_without_a_type_gets_all_fields(route: str) -> None:
    assert carry(route, Any, Approve(by="ada")) == {"by": "ada", "comment": ""}


def model(config: Any = None, /, **fields: Any) -> Any:
    return pydantic.create_model("Quote", __config__=config, amount=(int, ...), **fields)


def store(kind: Any, value: Any) -> bytes:
    return _codec.encode_step(shape_of(kind), Guard(), "it", value)


def read(kind: Any, data: bytes) -> Any:
    return _codec.read(shape_of(kind), Guard(), "it", data)


def test_a_workflow_keeps_a_default_that_a_deploy_changes(queue: Queue, memory: TestClient) -> None:
    def deploy(currency: str) -> Any:
        kind = model(currency=(str, currency))

        def quote() -> Any:
            return kind(amount=10)

        def order(job: Job) -> str:
            quoted = job.step("quote", quote)
            job.wait_for("accepted", timeout=None)
            return f"{quoted.amount} {quoted.currency} {quoted.model_fields_set}"

        quote.__annotations__ = {"return": kind}
        queue._handlers.clear()
        return queue.workflow("order")(order)

    handle = deploy("EUR").enqueue()
    memory.drain()
    assert handle.info().steps == {"quote": {"amount": 10, "currency": "EUR"}}
    deploy("USD")
    handle.signal("accepted")
    memory.drain()
    assert handle.result() == "10 EUR {'amount'}"


@pytest.mark.parametrize("as_signal", [False, True])
@pytest.mark.parametrize(
    ("before", "after", "wanted"),
    [
        (model(currency=(str, "EUR")), model(currency=(str, "USD")), {"currency": "EUR"}),
        (model(currency=(str, "EUR")), model(currency=(str, ...)), {"currency": "EUR"}),
        (model(a=(str, Field("x", alias="A"))), model(a=(str, Field("y", alias="A"))), {"a": "x"}),
        (model(cap=(int | None, None)), model(cap=(int | None, 5)), {"cap": None}),
        (model(tags=(list[int], [])), model(tags=(list[int], [1])), {"tags": []}),
        (model(a=(int, 1), note=(str | None, None)), model(a=(int, 2), note=(str, "")), {"a": 1, "note": ""}),
        (model(a=(int, 1), note=(str, None)), model(a=(int, 2), note=(str, None)), {"a": 1, "note": None}),
        (model(a=(int, 1), gone=(int, 1)), model({"extra": "forbid"}, a=(int, 2)), {"a": 1}),
        (model(a=(int, 1)), model(a=(int, 2), added=(int, 3)), {"a": 1, "added": 3}),
    ],
)
def test_a_stored_default_outlasts_a_deploy(as_signal: bool, before: Any, after: Any, wanted: dict[str, Any]) -> None:
    sent = {7: [before(amount=1), before(amount=2)]}
    if as_signal:
        got = _codec.read_signal(dict[int, list[after]], Guard(), "it", _codec.encode_signal(sent), exact=True)
    else:
        got = read(dict[int, list[after]], store(dict[int, list[before]], sent))
    assert [(vars(quote), quote.model_fields_set) for quote in got[7]] == [
        ({"amount": amount} | wanted, {"amount"}) for amount in (1, 2)
    ]


def test_a_stored_default_that_no_longer_fits_is_an_error() -> None:
    before, after = model(currency=(Literal["EUR", "USD"], "EUR")), model(currency=(Literal["USD", "GBP"], "USD"))
    with pytest.raises(ValueError, match="currency"):
        read(after, store(before, before(amount=1)))


def test_validators_see_no_default() -> None:
    class Contact(BaseModel):
        email: str | None = None
        phone: str | None = None

        @pydantic.model_validator(mode="after")
        def has_one(self) -> Contact:
            assert len(self.model_fields_set) == 1
            return self

    assert read(Contact, store(Contact, Contact(phone="1"))) == Contact(phone="1")


def test_secret_defaults_are_not_stored() -> None:
    def settings(secret: str) -> Any:
        url = f"postgres://app:{secret}@db/shop"
        return model(
            login=(pydantic.SecretStr, pydantic.SecretStr(secret)),
            api_keys=(list[str], [secret]),
            database=(str, url),
            replica=(pydantic.PostgresDsn, pydantic.PostgresDsn(url)),
            max_tokens=(int, 5),
        )

    before, after = settings("hunter2"), settings("rotated")
    data = store(before, before(amount=1))
    assert _codec.loads(data) == {"amount": 1, "max_tokens": 5}
    assert read(after, data) == after(amount=1)
    assert _codec.loads(_codec.encode_signal(before(amount=1))) == {"amount": 1, "max_tokens": 5}


def test_release_0_9_0_and_today_read_each_other() -> None:
    """That release writes only the set fields, and reads with json.loads."""
    assert json.loads(store(Patch, Patch(name="ada"))) == {"name": "ada"}
    assert read(Patch, b'{"name":"ada"}').model_fields_set == {"name"}


def test_the_defaults_of_a_list_are_stored_once() -> None:
    assert len(store(list[Patch], [Patch()] * 1000)) < 11_000


@pytest.mark.parametrize("case", json.loads((Path(__file__).parents[3] / "testenv/cases/defaults.json").read_text()))
def test_hidden_defaults_are_revealed_as_in_the_other_libraries(case: dict[str, str]) -> None:
    assert _marks.reveal(case["stored"].encode()).decode() == case["revealed"]


def test_revealed_defaults_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    data = store(list[Patch], [Patch()] * 10)
    monkeypatch.setattr(_marks, "MAX_REVEALED", 500)
    assert _marks.reveal(data) == data
    with pytest.raises(ValueError, match="the defaults of its unset fields exceed"):
        store(list[Patch], [Patch()] * 10)
