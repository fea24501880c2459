"""Prepares each run for the frameworks that a worker's process uses."""

from __future__ import annotations

import contextlib

from . import _orm, _sentry
from ._job import Job


class Frameworks:
    def __init__(self) -> None:
        self._sentry = _sentry.Scopes() if _sentry.active_sdk() else None
        self._django = _orm.in_use()

    @classmethod
    def detect(cls) -> Frameworks | None:
        return cls() if _sentry.active_sdk() or _orm.in_use() else None

    def enter(self, job: Job, *, is_async: bool) -> contextlib.ExitStack:
        """Return a block for the middleware, the handler and the report of its failure."""
        stack = contextlib.ExitStack()
        if self._sentry:
            stack.enter_context(self._sentry.run(job))
        if self._django:
            stack.enter_context(_orm.query_thread() if is_async else _orm.connections())
        return stack
