"""Keeps the tasks of a transaction in its database until Holdfast has stored them.

The enqueuing process sends them just after the commit. Workers send what a crash or an outage has left. A task that both
send is stored once, because its job has an ID.

A transaction cannot always write: SQLite rejects one that has read while another writes, and a migration may run before the
table exists. Its task then gets a row after the commit, and only if it cannot be sent.
"""

import contextlib
import functools
import json
import threading
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from django.apps import apps
from django.db import Error as DatabaseError
from django.db import connections, transaction
from django.tasks.exceptions import InvalidTaskBackend

from .._runtime import _clock as time
from .._runtime._io import log, warn_once
from ..errors import HoldfastError, InvalidError, UnconfirmedError

SWEEP_PAUSE = 5.0
PAGE = 100
_SQLITE_LOCKS = ("SQLITE_BUSY", "SQLITE_LOCKED")


class Enqueue(NamedTuple):
    """A call of a task. Its members are JSON."""

    row_id: str
    queue: str
    path: str
    args: list[Any]
    kwargs: dict[str, Any]
    priority: int
    run_after: str | None
    enqueued_at: str
    labels: dict[str, str] | None = None


class Unsent:
    def __init__(self, backend: str, database: str, send: Callable[[Enqueue], object]) -> None:
        self._backend, self._database, self._send = backend, database, send
        self._outage_until = 0.0

    def add(self, enqueue: Enqueue) -> None:
        """Call it within a transaction."""
        send = self._send_saved
        try:
            with transaction.atomic(self._database):
                self._save(enqueue)
        except DatabaseError as error:
            if not getattr(error.__cause__, "sqlite_errorname", "").startswith(_SQLITE_LOCKS):
                if connections[self._database].needs_rollback or self._has_table():
                    raise
                remedy = f"run `manage.py migrate --database {self._database}`"
                warn_once(f"the table of unsent tasks is missing, so a crash or an outage can lose a task; {remedy}")
            send = self._send_unsaved
        transaction.on_commit(functools.partial(send, enqueue), self._database)

    def find(self, row_id: str) -> Enqueue | None:
        for _, hook, _ in connections[self._database].run_on_commit:
            if isinstance(hook, functools.partial) and hook.func == self._send_unsaved and hook.args[0].row_id == row_id:
                return Enqueue(*hook.args[0])
        if not self._has_table():
            return None
        row = self._rows().filter(id=row_id).first()
        return Enqueue(**json.loads(row.call)) if row else None

    @contextlib.contextmanager
    def sweeping(self) -> Iterator[None]:
        """Send the tasks that are left, now and then in the background."""
        stopped = threading.Event()

        def run() -> None:
            while not stopped.wait(SWEEP_PAUSE):
                self._sweep()
                connections[self._database].close()

        if not connections[self._database].in_atomic_block:  # a test's rows are not committed
            self._sweep()
            connections[self._database].close()
        threading.Thread(target=run, name="holdfast-unsent", daemon=True).start()
        try:
            yield
        finally:
            stopped.set()

    def _save(self, enqueue: Enqueue) -> None:
        call = enqueue._asdict()
        if not enqueue.labels:  # a worker without that member may read the row during a deploy
            del call["labels"]
        self._rows().create(id=enqueue.row_id, backend=self._backend, call=json.dumps(call))

    def _send_unsaved(self, enqueue: Enqueue) -> None:
        """Raise an error only if the task is neither sent nor saved."""
        if time.monotonic() < self._outage_until:
            with contextlib.suppress(DatabaseError):
                return self._save(enqueue)
        try:
            self._send(enqueue)
        except InvalidError:
            raise
        except HoldfastError as error:
            if not self._has_table():
                raise
            self._save(enqueue)
            self._note_failure(enqueue, error)

    def _send_saved(self, enqueue: Enqueue) -> None:
        """Raise no error of an outage, because the task is safe. One timeout is enough for a transaction's tasks."""
        if time.monotonic() < self._outage_until:
            return
        try:
            self._move(enqueue)
        except InvalidError:
            self._rows().filter(id=enqueue.row_id).delete()
            raise
        except (HoldfastError, DatabaseError) as error:
            self._note_failure(enqueue, error)

    def _note_failure(self, enqueue: Enqueue, error: Exception) -> None:
        if isinstance(error, UnconfirmedError):
            self._outage_until = time.monotonic() + SWEEP_PAUSE
        log.error("the task %s stays in the database, from which a worker sends it: %s", enqueue.path, error)

    def _sweep(self) -> None:
        try:
            for enqueue in self._all() if self._has_table() else ():
                try:
                    self._move(enqueue)
                except UnconfirmedError:  # the worker reports the outage
                    return
                except HoldfastError as error:
                    warn_once(f"a task {enqueue.path} stays in the database, because it is rejected: {error}")
        except Exception as error:  # the worker must outlast an outage of the database
            warn_once(f"cannot send the unsent tasks of the database {self._database!r}: {error}")

    def _all(self) -> Iterator[Enqueue]:
        rest = self._rows().order_by("id")
        while page := list(rest[:PAGE]):
            yield from (Enqueue(**json.loads(row.call)) for row in page)
            rest = self._rows().order_by("id").filter(id__gt=page[-1].id)

    def _move(self, enqueue: Enqueue) -> None:
        self._send(enqueue)
        self._rows().filter(id=enqueue.row_id).delete()

    def _has_table(self) -> bool:
        """A project that enqueues in no transaction needs neither the table nor a database."""
        connection = connections[self._database]
        if connection.vendor == "unknown" or not apps.is_installed(__package__):
            return False
        return self._rows().model._meta.db_table in connection.introspection.table_names()

    def _rows(self) -> Any:
        if not apps.is_installed(__package__):
            raise InvalidTaskBackend(f'to enqueue in a transaction, add "{__package__}" to INSTALLED_APPS, and migrate')
        return apps.get_model("holdfast_mq", "UnsentTask").objects.using(self._database).filter(backend=self._backend)
