"""Names classes before their definitions, as Python 3.14 allows."""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from holdfast_mq import Holdfast

if TYPE_CHECKING:
    from logging import Logger

    from holdfast_mq import Job

queue = Holdfast().queue("FORWARD")


@queue.on_start
def start(log: Logger | None = None) -> None: ...


def pick(order: Order, log: Logger | None = None) -> Item:
    return order.items[0]


@queue.workflow("pack", max_attempts=1)
def pack(job: Job, order: Order, gift: Item | None, extras: list[Item]) -> list[Item]:
    picked = job.step("pick", pick, order)
    return [Item(item.name.upper()) for item in [picked, gift, *extras] if item]


@dataclass
class Order:
    items: list[Item]


@dataclass
class Item:
    name: str


with queue.worker():
    assert pack.enqueue(Order([Item("a")]), Item("b"), [Item("c")]).result() == [Item("A"), Item("B"), Item("C")]
