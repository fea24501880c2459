"""Lets running tasks finish at a full quota. The server gives their writes a margin; beyond it, they wait for space."""

import time
from collections.abc import Callable
from typing import Any

from celery._state import get_current_worker_task
from celery.app.task import Context

from .._runtime._io import log
from ..errors import RejectedError

PAUSE = 1.0  # seconds
ACCOUNT_LIMIT = 10002
_SERVER_LIMIT = "insufficient resources"  # its code is retried as temporary, so only the text is left at the end


def running_task() -> Any:
    """Return the request that a worker runs in this thread, or None."""
    task = get_current_worker_task()
    return None if task is None or task.request.is_eager else task.request


def _is_full(error: BaseException) -> bool:
    return (isinstance(error, RejectedError) and error.code == ACCOUNT_LIMIT) or _SERVER_LIMIT in str(error)


def _comes_from_quota(error: BaseException | None) -> bool:
    while error and not _is_full(error):
        error = error.__context__
    return error is not None


def write_patiently[T](write: Callable[[], T]) -> T:
    """Call a function that is safe to repeat. Within a task, repeat it for as long as a quota rejects it."""
    warned = False
    while True:
        try:
            return write()
        except Exception as error:
            request = running_task()
            if request is None or not (_is_full(error) or (error.__cause__ and _is_full(error.__cause__))):
                raise
            if not warned:
                warned = True
                log.warning("the task %s waits for space to store its outcome: %s", request.id, error)
            time.sleep(PAUSE)


def store_failure(sender: Any, task_id: str, request: Any, exception: BaseException, **_: object) -> None:
    """Fail a task that a quota has kept from ending, as when its soft time limit ends the wait. Celery leaves it pending."""
    if _comes_from_quota(exception):
        context = Context(request or {})
        stores = sender.store_errors_even_if_ignored or not (sender.ignore_result or context.get("ignore_result"))
        sender.backend.mark_as_failure(task_id, exception, request=context, store_result=stores)
