"""Fails jobs that overlap, and checks the events that Sentry's transport gets."""

import asyncio
import contextlib
import threading
from typing import Any

import sentry_sdk
from holdfast_mq import Holdfast, Job, errors
from sentry_sdk.integrations.logging import LoggingIntegration

events: list[Any] = []
queue, threads, second = Holdfast().queue("SCOPES"), threading.Barrier(2), asyncio.Event()


class Recorder(sentry_sdk.Transport):
    def capture_envelope(self, envelope: Any) -> None:
        if (event := envelope.get_event()) and "job" in event["contexts"]:
            events.append(event)


def fail(user: str | None) -> None:
    raise ValueError(user)


@queue.task("blocking", max_attempts=1)
def blocking(user: str | None) -> None:
    if user:
        sentry_sdk.set_user({"id": user})
        threads.wait()
    fail(user)


@queue.task("awaiting", max_attempts=1)
async def awaiting(user: str) -> None:
    sentry_sdk.set_user({"id": user})
    if user == "d":
        second.set()
    await second.wait()
    fail(user)


@queue.workflow("steps", max_attempts=1)
def steps(job: Job, user: str) -> None:
    sentry_sdk.set_user({"id": user})
    job.sleep("no failure", "1ms")
    with contextlib.suppress(errors.StepFailedError):
        job.step("fail", fail, user)


for integrations in [], [LoggingIntegration(event_level=40)]:
    sentry_sdk.init(transport=Recorder(), integrations=integrations, auto_enabling_integrations=False)
    sentry_sdk.set_tag("region", "eu")
    with queue.worker():
        for task, users in (blocking, "ab"), (awaiting, "cd"), (steps, "e"), (blocking, [None]):
            events.clear()
            for handle in [task.enqueue(user) for user in users]:
                with contextlib.suppress(errors.JobDeadError):
                    handle.result()
            got = sorted((e["exception"]["values"][-1]["value"], e.get("user", {}).get("id")) for e in events)
            assert got == [(str(user), user) for user in users], got
            for event in events:
                assert event["tags"] == {"region": "eu", "holdfast.queue": "SCOPES", "holdfast.task": task.name}, event
                assert (event["transaction"], event["contexts"]["job"]["attempt"]) == (task.name, 1), event
