"""The unset fields of a Pydantic model stay unset, without any loss of a value or a class."""

from dataclasses import dataclass
from typing import Annotated, Any, Literal
from uuid import UUID, uuid4

import pydantic
import pytest
from pydantic import BaseModel, Field
from test_values import CHECKED_ROUTES, carry, exact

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
