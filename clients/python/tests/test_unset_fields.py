"""The unset fields of a Pydantic model stay unset, without any loss of a value or a class."""

from dataclasses import dataclass
from typing import Annotated, Any, Literal
from uuid import UUID, uuid4

import pydantic
import pytest
from pydantic import BaseModel, Field
from test_values import CHECKED_ROUTES, carry, exact

from holdfast_mq import Job, Queue
from holdfast_mq._codec import _defaults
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
    assert "name" not in got.model_fields_set or (type(sent), route in CHECKED_ROUTES) == (Dog, False)


@pytest.mark.parametrize("route", ROUTES)
@pytest.mark.parametrize("sent", [Approve(by="ada"), Reject(by="ada")])
def test_a_union_without_tags_keeps_the_fields_that_tell_its_members_apart(route: str, sent: BaseModel) -> None:
    assert exact(carry(route, Approve | Reject, sent)) == exact(sent)


@pytest.mark.parametrize("route", ["signal", "message"])
def test_a_wait_without_a_type_gets_all_fields(route: str) -> None:
    assert carry(route, Any, Approve(by="ada")) == {"by": "ada", "comment": ""}


def model(**fields: Any) -> Any:
    return pydantic.create_model("Quote", amount=(int, ...), **fields)


def deploy(queue: Queue, kind: Any, seen: list[Any]) -> Any:
    def quote() -> Any:
        return {7: [kind(amount=10)]}

    def order(job: Job, asked: Any) -> None:
        quoted = job.step("quote", quote)[7][0]
        job.wait_for("accepted", timeout=None)
        seen.extend([asked, quoted, job.step("later", quote)[7][0]])

    quote.__annotations__ = {"return": dict[int, list[kind]]}
    order.__annotations__ = {"job": Job, "asked": kind}
    queue._handlers.clear()
    return queue.workflow("order")(order)


@pytest.mark.parametrize(
    ("before", "after", "wanted"),
    [
        (model(currency=(str, "EUR")), model(currency=(str, "USD")), {"currency": "EUR"}),
        (model(a=(str, Field("x", alias="A"))), model(a=(str, Field("y", alias="A"))), {"a": "x"}),
        (model(cap=(int | None, None)), model(cap=(int | None, 5)), {"cap": None}),
        (model(tags=(set[int], set())), model(tags=(set[int], {1})), {"tags": set()}),
        (model(home=(Address, Address(city="Bern"))), model(home=(Address, Address())), {"home": Address(city="Bern")}),
        (model(note=(str | None, None)), model(note=(str, "")), {"note": ""}),
        (model(note=(str, None)), model(note=(str, None)), {"note": None}),
        (model(a=(int, 1), gone=(int, 1)), model(a=(int, 2), added=(int, 3)), {"a": 1, "added": 3}),
    ],
)
def test_a_replay_keeps_the_defaults_that_a_deploy_changes(
    queue: Queue, memory: TestClient, before: Any, after: Any, wanted: dict[str, Any]
) -> None:
    seen: list[Any] = []
    handle = deploy(queue, before, seen).enqueue(before(amount=10))
    memory.drain()
    deploy(queue, after, seen)
    handle.signal("accepted")
    memory.drain()
    asked, quoted, later = seen
    assert vars(asked) == vars(quoted) == {"amount": 10} | wanted
    assert asked.model_fields_set == quoted.model_fields_set == {"amount"}
    assert later == after(amount=10)


def test_an_earlier_default_that_no_longer_fits_is_an_error() -> None:
    after = model(currency=(Literal["USD", "GBP"], "USD"))
    with pytest.raises(ValueError, match=r"the earlier default of Quote\.currency no longer fits"):
        _defaults.restore(after(amount=1), {"Quote": {"currency": "EUR"}})


def test_secret_defaults_are_not_stored() -> None:
    url = "postgres://app:hunter2@db/shop"
    settings = model(
        login=(pydantic.SecretStr, pydantic.SecretStr("hunter2")),
        api_keys=(list[str], ["hunter2"]),
        database=(str, url),
        replica=(pydantic.PostgresDsn, pydantic.PostgresDsn(url)),
        hidden=(str, Field("hunter2", exclude=True)),
        max_tokens=(int, 5),
    )
    assert _defaults.collect([settings(amount=1)] * 1000) == {"Quote": {"max_tokens": 5}}


def test_classes_of_one_name_do_not_share_their_defaults() -> None:
    assert _defaults.collect([model(a=(int, 1))(amount=1), model(a=(int, 2))(amount=1)]) == {}
