"""Prepares each run for the frameworks that a worker's process uses."""

import contextlib
from collections.abc import Iterator

from .._runtime import _sentry
from . import _orm
from ._handler import Run


class Frameworks:
    def __init__(self) -> None:
        self._sentry = _SentryScopes() if _sentry.active_sdk() else None
        self._django = _orm.in_use()

    @classmethod
    def detect(cls) -> Frameworks | None:
        return cls() if _sentry.active_sdk() or _orm.in_use() else None

    def enter(self, job: Run, *, is_async: bool) -> contextlib.ExitStack:
        """Return a block for the middleware, the handler and the report of its failure."""
        stack = contextlib.ExitStack()
        if self._sentry:
            stack.enter_context(self._sentry.run(job))
        if self._django:
            stack.enter_context(_orm.query_thread() if is_async else _orm.connections())
        return stack


class _SentryScopes:
    """Starts each run from the scope that the worker had at its start."""

    def __init__(self) -> None:
        self._sdk = _sentry.active_sdk()
        self._initial = self._sdk.get_isolation_scope().fork()
        self._initial.clear_breadcrumbs()

    @contextlib.contextmanager
    def run(self, job: Run) -> Iterator[None]:
        scope = self._initial.fork()
        scope.set_new_propagation_context()
        scope.set_tags({"holdfast.queue": job.task.queue.name, "holdfast.task": job.task.name})
        scope.set_context("job", {"seq": job.seq, "id": job.id, "attempt": job.attempt, "tenant": job.tenant})
        with self._sdk.scope.use_isolation_scope(scope):
            self._sdk.get_current_scope().set_transaction_name(job.task.name, "task")
            yield
