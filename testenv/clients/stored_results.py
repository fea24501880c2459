"""Stores Celery results for a release's fixture (`write`), or reads them with today's library (`read`)."""

import os
import sys
from types import SimpleNamespace

from celery import Celery, states
from celery.result import GroupResult

import holdfast_mq.celery  # noqa: F401

CENTURY = 100 * 365 * 86400
URL = os.environ["NATS_URL"].replace("nats:", "holdfast:")

app = Celery(broker="memory://", backend=URL)
app.conf.update(result_expires=CENTURY, result_chord_expires=CENTURY, task_always_eager=True, task_store_eager_result=True)


@app.task(name="total")
def total(parts: list[int]) -> None:
    print("total", parts)


def finish_member(index: int) -> None:
    request = SimpleNamespace(id=f"member.{index}", group="half", group_index=index, chord=dict(total.s()))
    app.backend.on_chord_part_return(request, states.SUCCESS, index + 10)


def write() -> None:
    app.backend.store_result("größe.1", {"cents": 1200}, states.SUCCESS)
    app.backend.store_result("failed", KeyError("no rooms"), states.FAILURE, traceback="line 7")
    app.backend.store_result("started", None, states.STARTED)
    GroupResult("saved", [app.AsyncResult("größe.1"), app.AsyncResult("failed")], app=app).save()
    app.backend.set_chord_size("half", 2)
    finish_member(1)


def read() -> None:
    for result in [*GroupResult.restore("saved", app=app), app.AsyncResult("started")]:
        print(result.id, result.state, repr(result.result), result.traceback)
    finish_member(0)


{"write": write, "read": read}[sys.argv[1]]()
