"""Stores models whose currency defaults to EUR, and reads them after a deploy that makes USD the default.

`store` leaves jobs and results in the queue. `read` finishes the jobs, and prints each model's currency and set fields.
"""

import asyncio
import sys
import time

import pydantic

from holdfast_mq import Holdfast, Job

ROLE, QUEUE = sys.argv[1:]
PADDINGS = {"inline": 0, "paged": 20_000}  # a long journal does not travel with its job
queue = Holdfast().queue(QUEUE)


class Quote(pydantic.BaseModel):
    amount: int
    currency: str = "EUR" if ROLE == "store" else "USD"


def make_quote() -> Quote:
    return Quote(amount=10)


quote = queue.task("quote")(make_quote)


@queue.task("describe")
def describe(value: Quote) -> str:
    return f"{value.currency} {sorted(value.model_fields_set)}"


@queue.workflow("order", suspend="always")
def order(job: Job, asked: Quote, padding: int) -> list[str]:
    job.step("padding", lambda: "x" * padding)
    quotes = [asked, job.step("quote", make_quote), *job.map("children", [quote.call()])]
    job.wait_for("accepted")
    return [describe.function(value) for value in quotes]


def store() -> None:
    with queue.worker():
        quote.using(id="quote").enqueue().result(30)
        orders = [order.using(id=name).enqueue(make_quote(), padding) for name, padding in PADDINGS.items()]
        while not all("children" in handle.info().steps for handle in orders):
            time.sleep(0.02)
    describe.using(id="unstarted").enqueue(make_quote())
    for handle in orders:
        handle.signal("accepted")


async def await_many(seq: int) -> list[Quote]:
    """So many waits share their requests."""
    return await asyncio.gather(*(quote.handle(seq=seq).aresult(30) for _ in range(20)))


def read() -> None:
    with queue.worker():
        seen = [describe.handle(id="unstarted").result(30)]
        for name in PADDINGS:
            seen += order.handle(id=name).result(30)
    quoted = quote.handle(id="quote")
    seen += map(describe.function, [quoted.result(30), *asyncio.run(await_many(quoted.info().seq))])
    print(*sorted(set(seen)), sep="; ")


store() if ROLE == "store" else read()
