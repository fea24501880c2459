# Values that JSON changes travel as arguments, as a step's value and as a result, unless the arguments would lose content.
# Output:
# '00000000-0000-0000-0000-000000000007'
# {'day': '2030-01-02'}
# rejected
# User(name='ada', session='')
# rejected
# {'a': 1}
# rejected
# 'text'
import os
from collections import defaultdict
from dataclasses import dataclass, field
from datetime import date
from typing import Any
from uuid import UUID

import pydantic

from holdfast_mq import Holdfast, Job, errors

queue = Holdfast().queue(os.environ["QUEUE"])


@dataclass
class Event:
    order: int


@dataclass
class Shipped(Event):
    carrier: str


@dataclass
class Page:
    number: int
    hits: int = field(init=False, default=0)


class User(pydantic.BaseModel):
    name: str
    session: str = pydantic.Field(default="", exclude=True)


def carry(name: str, kind: Any, sent: object) -> object:
    def produce() -> kind:
        return sent

    @queue.workflow(name)
    def echo(job: Job, value: kind) -> kind:
        assert job.step("produce", produce) == value
        return sent

    with queue.worker():
        return echo.enqueue(sent).result(timeout=60)


page = Page(1)
page.hits = 3
cases = [
    (UUID | str, UUID(int=7)),
    (dict[str, str | date], {"day": date(2030, 1, 2)}),
    (Event, Shipped(7, "dhl")),
    (User, User(name="ada", session="s1")),
    (Page, page),
    (defaultdict[str, int], defaultdict(int, a=1)),
    (float, 2**60 + 1),
    (bytes, "text"),
]
for number, (kind, sent) in enumerate(cases):
    try:
        print(repr(carry(f"echo{number}", kind, sent)))
    except errors.InvalidError:
        print("rejected")
