# A transaction enqueues although SQLite is locked or the table is missing, and fails early for a task that is too large.
# Output:
# missing table: sent
# locked: READY, sent
# locked and rolled back: unknown
# locked in an outage: saved
# another error: OperationalError
# 4000000 bytes: sent
# 5000000 bytes: InvalidError
# 9000000 bytes: InvalidError
# in 400 days: InvalidError
# labels: 2 jobs
import contextlib
import os
import socket
import sqlite3
from collections.abc import Callable, Iterator
from datetime import timedelta
from pathlib import Path
from typing import Any

import django
from django.conf import settings
from django.core.management import call_command
from django.db import connection, transaction
from django.tasks import task
from django.tasks.exceptions import TaskResultDoesNotExist
from django.utils import timezone

from holdfast_mq.django import with_labels

closed = socket.socket()
closed.bind(("127.0.0.1", 0))
backend = {"BACKEND": "holdfast_mq.django.HoldfastBackend", "OPTIONS": {"queue_prefix": os.environ["QUEUE"]}}
cut_off = backend | {"OPTIONS": {"url": f"127.0.0.1:{closed.getsockname()[1]}", "request_timeout": 0.2}}
settings.configure(
    INSTALLED_APPS=["holdfast_mq.django"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": Path("shop.db")}},
    TASKS={"default": backend, "cut_off": cut_off},
)
django.setup()


@task
def greet(name: str) -> None:
    pass


def rows() -> int:
    if "holdfast_mq_unsenttask" not in connection.introspection.table_names():
        return 0
    return connection.cursor().execute("SELECT count(*) FROM holdfast_mq_unsenttask").fetchone()[0]


def place(result: Any) -> str:
    try:
        return "saved" if rows() else greet.get_result(result.id) and "sent"
    except TaskResultDoesNotExist:
        return "unknown"


@contextlib.contextmanager
def view_beside_a_writer() -> Iterator[None]:
    with transaction.atomic(), contextlib.closing(sqlite3.connect("shop.db")) as writer:
        rows()
        writer.execute("BEGIN IMMEDIATE")
        yield


def report(case: str, enqueue: Callable[[], Any]) -> None:
    with transaction.atomic():
        try:
            result = enqueue()
        except Exception as error:
            return print(f"{case}: {type(error).__name__}")
    print(f"{case}: {place(result)}")


report("missing table", lambda: greet.enqueue("Ada"))
call_command("migrate", verbosity=0)

with view_beside_a_writer():
    result = greet.enqueue("Ada")
    result.refresh()
print(f"locked: {result.status}, {place(result)}")

with contextlib.suppress(KeyError), view_beside_a_writer():
    result = greet.enqueue("Ada")
    raise KeyError
print("locked and rolled back:", place(result))

with view_beside_a_writer():
    results = [greet.using(backend="cut_off").enqueue(name) for name in ("Ada", "Bob")]
print("locked in an outage:", rows() == len(results) and "saved")
connection.cursor().execute("DELETE FROM holdfast_mq_unsenttask")

connection.cursor().execute("PRAGMA query_only = true")
report("another error", lambda: greet.enqueue("Ada"))
connection.cursor().execute("PRAGMA query_only = false")

for size in 4_000_000, 5_000_000, 9_000_000:
    report(f"{size} bytes", lambda size=size: greet.enqueue("x" * size))
report("in 400 days", lambda: greet.using(run_after=timezone.now() + timedelta(days=400)).enqueue("Ada"))

labelled = with_labels(greet, {"order": "17"}).using(priority=10)
labelled.enqueue("Ada")
with transaction.atomic():
    labelled.enqueue("Bob")
print("labels:", greet.get_backend()._queue("default").counts(labels={"order": "17"}).ready, "jobs")
