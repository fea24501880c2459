"""Reports failures to Sentry, with a scope for each run, if the application has initialised its SDK."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from ._job import Job


def active_sdk() -> Any:
    sdk: Any = sys.modules.get("sentry_sdk")
    return sdk if hasattr(sdk, "get_isolation_scope") and sdk.is_initialized() else None


def capture(error: BaseException) -> None:
    """Report an error. The SDK drops the copy that it may also get from the log."""
    if sdk := active_sdk():
        sdk.capture_exception(error)


class Scopes:
    """Starts each run from the scope that the worker had at its start."""

    def __init__(self) -> None:
        self._sdk = active_sdk()
        self._initial = self._sdk.get_isolation_scope().fork()
        self._initial.clear_breadcrumbs()

    @contextlib.contextmanager
    def run(self, job: Job) -> Iterator[None]:
        scope = self._initial.fork()
        scope.set_new_propagation_context()
        scope.set_tags({"holdfast.queue": job.task.queue.name, "holdfast.task": job.task.name})
        scope.set_context("job", {"seq": int(job.seq), "id": job.id, "attempt": job.attempt, "tenant": job.tenant})
        with self._sdk.scope.use_isolation_scope(scope):
            self._sdk.get_current_scope().set_transaction_name(job.task.name, "task")
            yield
