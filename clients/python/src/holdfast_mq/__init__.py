"""Typed background jobs and durable workflows on Holdfast.

    orders = Holdfast().queue("ORDERS")

    @orders.workflow("ship")
    def ship(job: Job, number: int) -> str:
        return job.step("charge", charge, number)

    ship.using(id="order-17").enqueue(17).result()  # in a producer
    orders.work(concurrency=8)                      # in a worker

A method that waits for the server has a twin for asyncio whose name starts with `a`, such as `aenqueue`.
`holdfast_mq.errors` has the exceptions, `holdfast_mq.testing` the test client and node, and `holdfast_mq.otel` tracing.
`holdfast_mq.celery` is a broker for Celery, and `holdfast_mq.django` a backend for `django.tasks`.
"""

from ._ask import Ask
from ._calls import Received
from ._client import Holdfast, Middleware, Queue
from ._current import JobLogHandler, current_job
from ._handle import Handle, Info, LimitWait, Omitted
from ._job import Job
from ._journal_link import Failure
from ._limit import LimitHandle, LimitInfo, LimitSettings
from ._links import LinkSigner
from ._manage import Counts, ScheduleInfo
from ._options import Debounce, Options
from ._task import Call, Task
from ._tenant import TenantHandle, TenantInfo, TenantLimits, TenantSettings
from ._transcript import OutputEvent, Transcript
from ._worker import Worker
from .errors import HoldfastError, PermanentError, RetryAfter, Snooze, StepFailedError

__all__ = [
    "Ask",
    "Call",
    "Counts",
    "Debounce",
    "Failure",
    "Handle",
    "Holdfast",
    "HoldfastError",
    "Info",
    "Job",
    "JobLogHandler",
    "LimitHandle",
    "LimitInfo",
    "LimitSettings",
    "LimitWait",
    "LinkSigner",
    "Middleware",
    "Omitted",
    "Options",
    "OutputEvent",
    "PermanentError",
    "Queue",
    "Received",
    "RetryAfter",
    "ScheduleInfo",
    "Snooze",
    "StepFailedError",
    "Task",
    "TenantHandle",
    "TenantInfo",
    "TenantLimits",
    "TenantSettings",
    "Transcript",
    "Worker",
    "current_job",
]
