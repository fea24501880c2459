"""The unset fields of a Pydantic model stay unset, without any loss of a value or a class."""

import json
from dataclasses import dataclass
from typing import Annotated, Any, Literal
from unittest.mock import Mock
from uuid import UUID, uuid4

import pydantic
import pytest
from pydantic import BaseModel, Field
from test_values import CHECKED_ROUTES, carry, exact

from holdfast_mq import Job, Queue, _codec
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


def model(name: str = "Quote", config: Any = None, /, **fields: Any) -> Any:
    return pydantic.create_model(name, __config__=config, amount=(int, ...), **fields)


def deploy(queue: Queue, kind: Any, seen: list[Any]) -> tuple[Any, Any]:
    def quote() -> Any:
        return {7: [kind(amount=10)]}

    def note(asked: Any) -> None:
        seen.append(asked)

    def order(job: Job, asked: Any) -> None:
        quoted = job.step("quote", quote)[7][0]
        of_child = job.map("children", [child.call()])[0][7][0]
        signalled = job.wait_for("early", type=kind)
        job.wait_for("accepted", timeout=None)
        seen.extend([asked, quoted, of_child, signalled, job.step("later", quote)[7][0]])

    quote.__annotations__ = {"return": dict[int, list[kind]]}
    note.__annotations__ = {"asked": kind}
    order.__annotations__ = {"job": Job, "asked": kind}
    queue._handlers.clear()
    child = queue.task("quote")(quote)
    queue.task("note")(note)
    return queue.workflow("order")(order), child


@pytest.mark.parametrize(
    ("before", "after", "wanted"),
    [
        (model(currency=(str, "EUR")), model(currency=(str, "USD")), {"currency": "EUR"}),
        (model(currency=(str, "EUR")), model("Renamed", currency=(str, "USD")), {"currency": "EUR"}),
        (model(a=(int, 1), gone=(int, 1)), model("Quote", {"extra": "forbid"}, a=(int, 2)), {"a": 1}),
        (model(a=(str, Field("x", alias="A"))), model(a=(str, Field("y", alias="A"))), {"a": "x"}),
        (model(cap=(int | None, None)), model(cap=(int | None, 5)), {"cap": None}),
        (model(tags=(set[int], set())), model(tags=(set[int], {1})), {"tags": set()}),
        (model(home=(Address, Address(city="Bern"))), model(home=(Address, Address())), {"home": Address(city="Bern")}),
        (model(note=(str | None, None)), model(note=(str, "")), {"note": ""}),
        (model(note=(str, None)), model(note=(str, None)), {"note": None}),
        (model(a=(int, 1), gone=(int, 1)), model(a=(int, 2), added=(int, 3)), {"a": 1, "added": 3}),
    ],
)
def test_stored_values_keep_the_defaults_that_a_deploy_changes(
    queue: Queue, memory: TestClient, before: Any, after: Any, wanted: dict[str, Any]
) -> None:
    seen: list[Any] = []
    order, quote = deploy(queue, before, seen)
    handle, quoted = order.enqueue(before(amount=10)), quote.enqueue()
    handle.signal("early", before(amount=10))
    memory.drain()
    unstarted: Any = queue._handlers["note"]
    unstarted.enqueue(before(amount=10))
    _, quote = deploy(queue, after, seen)
    memory.drain()
    handle.signal("accepted")
    memory.drain()
    *stored, later = seen
    stored.append(quote.handle(seq=quoted.seq).result()[7][0])
    assert [(vars(value), value.model_fields_set) for value in stored] == [({"amount": 10} | wanted, {"amount"})] * 6
    assert later == after(amount=10)


def store(kind: Any, value: Any) -> bytes:
    return _codec.encode_step(shape_of(kind), Guard(), "it", value)


def read(kind: Any, data: bytes) -> Any:
    return _codec.read(shape_of(kind), Guard(), "it", data)


EUROS, DOLLARS = model(currency=(str, "EUR")), model(currency=(str, "USD"))
EURO = {"amount": 1, "currency": "EUR"}


@pytest.mark.parametrize(
    ("second", "wanted", "is_encoded_again"),
    [
        (EUROS, EUROS(amount=1), False),
        (EUROS | None, EUROS(amount=1), False),
        (DOLLARS, DOLLARS(**EURO), True),
        (DOLLARS | None, DOLLARS(**EURO), True),
        (dict[str, Any] | None, EURO, True),
        (Any, EURO, True),
        (Annotated[str, pydantic.BeforeValidator(lambda quote: quote.get("currency", ""))], "EUR", True),
    ],
)
def test_each_class_of_a_value_decides_whether_a_default_has_changed(
    second: Any, wanted: Any, is_encoded_again: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = model(first=(EUROS, ...), second=(list[EUROS], ...))
    after = model(first=(EUROS, ...), second=(list[second], ...))
    data = store(before, before(amount=1, first=EUROS(amount=1), second=[EUROS(amount=1)]))
    encode = Mock(wraps=_codec._json.encode_natively)
    monkeypatch.setattr(_codec._json, "encode_natively", encode)
    got = read(after, data).second[0]
    assert (getattr(got, "__dict__", got), encode.called) == (getattr(wanted, "__dict__", wanted), is_encoded_again)


def test_a_field_that_has_lost_its_default_gets_the_stored_one() -> None:
    before, after = model(currency=(str, "EUR")), model(currency=(str, ...))
    assert read(after, store(before, before(amount=1))).currency == "EUR"


def test_an_earlier_default_that_no_longer_fits_is_an_error() -> None:
    before, after = model(currency=(str, "EUR")), model(currency=(Literal["USD", "GBP"], "USD"))
    with pytest.raises(ValueError, match="currency"):
        read(after, store(before, before(amount=1)))


@pytest.mark.parametrize("route", ROUTES)
def test_validators_see_no_default(route: str) -> None:
    class Contact(BaseModel):
        email: str | None = None
        phone: str | None = None
        country: Annotated[str, pydantic.AfterValidator(str.upper)] = "ch"

        @pydantic.model_validator(mode="after")
        def has_one(self) -> Contact:
            assert len(self.model_fields_set) == 1
            return self

    assert carry(route, Contact, Contact(phone="1")) == Contact(phone="1")


def test_secret_defaults_and_those_that_their_annotation_rejects_are_not_stored() -> None:
    def settings(secret: str) -> Any:
        url = f"postgres://app:{secret}@db/shop"
        return model(
            login=(pydantic.SecretStr, pydantic.SecretStr(secret)),
            api_keys=(list[str], [secret]),
            database=(str, url),
            replica=(pydantic.PostgresDsn, pydantic.PostgresDsn(url)),
            hidden=(str, Field(secret, exclude=True)),
            note=(str, None),
            count=(int, Field(0, gt=0)),
            max_tokens=(int, 5),
        )

    before, after = settings("hunter2"), settings("rotated")
    data = store(before, before(amount=1))
    assert json.loads(data) == json.loads(_codec.encode_signal(before(amount=1))) == {"amount": 1, "max_tokens": 5}
    assert read(after, data) == after(amount=1)


def test_indented_json_has_no_marks() -> None:
    assert read(Address, b'{\n \t\t "city": "Bern",\n \t\t "zipCode": "1"}').model_fields_set == {"city", "zip"}
