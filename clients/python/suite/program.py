"""The program through which the shared client suite drives this library, with JSON lines on standard input and output."""

import asyncio
import contextlib
import dataclasses
import itertools
import json
import logging
import math
import operator
import os
import queue
import random
import secrets
import signal
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextvars import ContextVar
from datetime import datetime
from typing import Any

from holdfast_mq import (
    Ask,
    Call,
    Debounce,
    Handle,
    Holdfast,
    Job,
    LinkSigner,
    Middleware,
    OutputEvent,
    PermanentError,
    Queue,
    RetryAfter,
    Snooze,
    Task,
    Transcript,
    Worker,
    errors,
)
from holdfast_mq.testing import TestClient

Command = dict[str, Any]
Deliver = Callable[[Command], object]

KINDS: dict[type, str] = {
    errors.StepFailedError: "step_failed",
    errors.InvalidError: "invalid",
    errors.RejectedError: "rejected",
    errors.UnconfirmedError: "unconfirmed",
    errors.NoQueueError: "no_queue",
    errors.PermissionDeniedError: "permission",
    errors.ServerTooOldError: "too_old",
    errors.JobDeadError: "dead",
    errors.JobCancelledError: "cancelled",
    errors.ResultLostError: "result_lost",
    errors.UnknownJobError: "unknown_job",
}
ENDINGS = ("return", "fail", "permanent", "snooze", "panic")
TIMED_OUT = object()
ASYNC = os.environ.get("ASYNC") == "1"

variable: ContextVar[Any] = ContextVar("variable", default=None)
output = threading.Lock()
run_numbers = itertools.count(1)
runs: dict[int, Callable[[Command], object]] = {}
open_steps: dict[int, list[Deliver]] = {}
handles: dict[int, Handle[Any]] = {}
test_clients: dict[str, tuple[Holdfast, TestClient]] = {}
workers: dict[str, Worker] = {}
for_main_thread: queue.SimpleQueue[Command | None] = queue.SimpleQueue()


def emit(line: dict[str, Any]) -> None:
    with output:
        print(json.dumps(line), flush=True)


def describe(error: BaseException) -> dict[str, Any]:
    kind = next((KINDS[base] for base in type(error).__mro__ if base in KINDS), "other")
    flags = {"not_stored": True} if isinstance(error, errors.HoldfastError) and error.not_stored else {}
    flags["tenant_full"] = isinstance(error, errors.TenantFullError)
    flags["id_taken"] = isinstance(error, errors.IdTakenError)
    return {"error": {"kind": kind, "message": str(error) or type(error).__name__, **flags}}


def middleware() -> list[Middleware]:
    if os.environ.get("TRACE") != "1":
        return []
    from opentelemetry.sdk.trace import ReadableSpan, SpanProcessor, TracerProvider

    from holdfast_mq.otel import Tracing

    class Printer(SpanProcessor):
        def on_end(self, span: ReadableSpan) -> None:
            assert span.context
            ids = {"trace": f"{span.context.trace_id:032x}", "span": f"{span.context.span_id:016x}"}
            emit({"event": "span", "name": span.name, **ids, "parent": f"{span.parent.span_id:016x}" if span.parent else ""})

    provider = TracerProvider()
    provider.add_span_processor(Printer())
    return [Tracing(provider)]


def anything(**_: Any) -> Any:
    raise NotImplementedError


def to_options(given: Command | None) -> dict[str, Any]:
    options: dict[str, Any] = {}
    for name, value in (given or {}).items():
        if name.endswith("_ms"):
            options[name.removesuffix("_ms")] = value / 1000
        elif name == "at":
            options[name] = datetime.fromisoformat(value)
        elif name == "message":
            options[name] = value["topic"], value["value"]
        elif name == "debounce":
            options[name] = Debounce(value["name"], value["delay_ms"] / 1000, value.get("max_ms", 0) / 1000 or None)
        else:
            options[name] = value
    return options


def to_call(jobs: Queue, task: str, job: Command) -> Call[Any]:
    args = {"value": math.nan} if job.get("invalid") else job.get("args") or {}
    return jobs.declare(task)(anything).using(**to_options(job.get("options"))).call(**args)


def children(job: Job, action: Command) -> list[Call[Any]]:
    jobs = [{"args": args, "options": action.get("options")} for args in action.get("items") or ()]
    return [to_call(job.task.queue, action["task"], child) for child in jobs]


def value_of(action: Command) -> Any:
    return object() if action.get("invalid") else action.get("value")


def received(value: object) -> dict[str, Any]:
    return {"received": value is not TIMED_OUT, "value": None if value is TIMED_OUT else value}


def wait_time(action: Command) -> float | None:
    return None if action.get("ms") is None else action["ms"] / 1000


def end(action: Command) -> Any:
    emit({"id": action["id"], "ok": None})
    match action["do"]:
        case "fail" if "retry_after" in action:
            uses_attempt = action.get("uses_attempt")
            raise RetryAfter(action["retry_after"], action["text"], hold=action["hold"], uses_attempt=uses_attempt)
        case "fail" if action.get("retry_ms"):
            raise RetryAfter(
                action["retry_ms"] / 1000, action["text"], hold=action.get("hold"), uses_attempt=action.get("uses_attempt")
            )
        case "fail":
            raise RuntimeError(action["text"])
        case "permanent":
            raise PermanentError(action["text"])
        case "snooze":
            raise Snooze(action.get("ms", 0) / 1000)
        case "panic":
            raise SystemExit(action["text"])
    return value_of(action)


def retrying(job: Job, action: Command) -> Any:
    times = {name: action[f"{name}_ms"] / 1000 for name in ("backoff", "timeout") if action.get(f"{name}_ms")}
    return job.retrying(attempts=action.get("attempts") or None, **times)


def use_key(job: Job, action: Command) -> str:
    if "text" in action:
        raise PermanentError(job.step_key())
    return job.step_key()


def notify_of(action: Command, ask: Ask) -> None:
    if "answer" not in action:
        raise RuntimeError(action["text"])
    ask.answer(action["answer"])
    if "text" in action:
        raise PermanentError(action["text"])


def asking(action: Command, call: Callable[..., object]) -> dict[str, Any]:
    notify = (lambda ask: call(notify_of, action, ask)) if "answer" in action or "text" in action else None
    options = {"type": int, "notify": lambda _: None} if action.get("integer") else {"notify": notify}
    return {"question": action["question"], "timeout": wait_time(action), "default": TIMED_OUT, **options}


def sources(action: Command) -> dict[str, Any]:
    return {"timeout": wait_time(action)} | {kind: names or () for kind, names in action["of"].items()}


def act(job: Job, action: Command) -> Any:
    match action["do"]:
        case "step":
            ran: list[object] = []
            value = retrying(job, action).step(action["name"], record, job, ran, action)
            return {"ran": bool(ran), "value": value}
        case "step_key":
            return job.step(action["name"], use_key, job, action)
        case "sleep":
            job.sleep(action["name"], action["ms"] / 1000)
        case "wait_for":
            return received(job.wait_for(action["name"], wait_time(action), default=TIMED_OUT))
        case "ask":
            return received(job.ask(action["name"], **asking(action, operator.call)))
        case "map":
            return job.map(action["name"], children(job, action))
        case "enqueue":
            jobs = job.task.queue
            return stored(jobs.enqueue_many([to_call(jobs, action["task"], action)])[0])
        case "receive":
            return received(job.receive(action["name"], action["topic"], wait_time(action), default=TIMED_OUT))
        case "receive_all":
            return job.receive_all(action["name"], action["topic"], action["ms"] / 1000)
        case "wait_any":
            event = job.wait_for_any(action["name"], **sources(action))
            return event and event._asdict()
        case "restart":
            job.restart(**action.get("args") or {})
        case "all" | "pool" | "seq" | "saga":
            return combine(job, action)
        case "attempts":
            return {"max": job.max_attempts, "last": job.last_attempt, "enqueued": job.enqueued_at.isoformat()}
        case "labels":
            return job.labels
        case "manage" | "result":
            return execute(action)
        case "scheduled_at":
            return round(job.scheduled_at.timestamp() * 1000) if job.scheduled_at else 0
        case "progress":
            job.set_progress(action["text"])
        case "emit":
            job.emit(action["topic"], value_of(action))
        case "log":
            job.log(action["text"])
        case "block":
            time.sleep(action["ms"] / 1000)
        case "await_stop":
            job.check("1d")
        case other:
            raise ValueError(f"unknown action {other}")


async def aact(job: Job, action: Command) -> Any:
    match action["do"]:
        case "step":
            ran: list[object] = []
            value = await retrying(job, action).astep(action["name"], arecord, job, ran, action)
            return {"ran": bool(ran), "value": value}
        case "step_key":
            return await job.astep(action["name"], asyncio.to_thread, use_key, job, action)
        case "sleep":
            await job.asleep(action["name"], action["ms"] / 1000)
        case "wait_for":
            return received(await job.await_for(action["name"], wait_time(action), default=TIMED_OUT))
        case "ask":
            return received(await job.aask(action["name"], **asking(action, asyncio.to_thread)))
        case "map":
            return await job.amap(action["name"], children(job, action))
        case "enqueue":
            jobs = job.task.queue
            return stored((await jobs.aenqueue_many([to_call(jobs, action["task"], action)]))[0])
        case "receive":
            return received(await job.areceive(action["name"], action["topic"], wait_time(action), default=TIMED_OUT))
        case "receive_all":
            return await job.areceive_all(action["name"], action["topic"], action["ms"] / 1000)
        case "wait_any":
            event = await job.await_for_any(action["name"], **sources(action))
            return event and event._asdict()
        case "restart":
            await job.arestart(**action.get("args") or {})
        case "all":
            return await asyncio.gather(*(aact(job, call) for call in action["calls"]))
        case "pool" | "seq" | "saga":
            await acombine(job, action)
        case "race":
            return await next(asyncio.as_completed([aact(job, call) for call in action["calls"]]))
        case "manage" | "result":
            return await asyncio.to_thread(execute, action)
        case "await_stop":
            job.check()
            await asyncio.Event().wait()
        case _:
            return act(job, action)


def combine(job: Job, action: Command) -> Any:
    calls = action["calls"]
    match action["do"]:
        case "all":
            threads = ThreadPoolExecutor()
            started = [threads.submit(act, job, call) for call in calls]
            threads.shutdown(wait=False)
            for call in as_completed(started):
                call.result()
            return [call.result() for call in started]
        case "pool":
            with ThreadPoolExecutor(action["limit"]) as threads:
                if action["style"] != "settle":
                    return list(threads.map(lambda call: act(job, call), calls))
                started = [threads.submit(act, job, call) for call in calls]
            return [call.result() for call in started]
        case "seq":
            return [act(job, call) for call in calls]
        case "saga":
            try:
                return act(job, calls[0])
            except errors.StepFailedError:
                act(job, calls[1])
                raise


async def acombine(job: Job, action: Command) -> None:
    match action["do"]:
        case "pool":
            await arun_pool(job, action)
        case "seq":
            for call in action["calls"]:
                await aact(job, call | {"finishes": True})
        case "saga":
            try:
                await aact(job, action["calls"][0])
            except errors.StepFailedError:
                await aact(job, action["calls"][1])
                raise


async def arun_pool(job: Job, action: Command) -> None:
    slots = asyncio.Semaphore(action["limit"])

    async def run(call: Command) -> None:
        async with slots:
            await aact(job, call)

    if action["style"] == "group":
        async with asyncio.TaskGroup() as group:
            for call in action["calls"]:
                group.create_task(run(call))
        return
    for error in await asyncio.gather(*map(run, action["calls"]), return_exceptions=action["style"] == "settle"):
        if error:
            raise error


def record(job: Job, ran: list[object], action: Command) -> Any:
    ran.append(True)
    if "timeout_ms" in action:
        job.check("1h")
    if not action.get("remote"):
        return value_of(action)
    return obey(job, lambda deliver: announce_step(action, deliver))


async def arecord(job: Job, ran: list[object], action: Command) -> Any:
    if "timeout_ms" in action:
        await asyncio.Event().wait()
    if not action.get("remote"):
        return record(job, ran, action)
    ran.append(True)
    obeying = aobey(job, lambda deliver: announce_step(action, deliver))
    if not action.get("finishes"):
        return await obeying
    task = asyncio.ensure_future(obeying)
    while not task.done():
        with contextlib.suppress(asyncio.CancelledError):  # from a TaskGroup, while the suite still counts on this step
            await asyncio.wait([task])
    return task.result()


def announce_step(action: Command, deliver: Deliver) -> None:
    open_steps.setdefault(action["run"], []).append(deliver)
    emit({"event": "step", "run": action["run"]})


def announce(job: Job, value: Any, deliver: Callable[[Command], object]) -> None:
    runs[run := next(run_numbers)] = deliver
    failure = {"failure": vars(job.failure)} if job.failure else {}
    facts = {"job_id": job.id, "seq": job.seq, "attempt": job.attempt, "version": job.version}
    emit({"event": "run", "run": run, "value": value, **facts, **failure})


def report(action: Command, error: BaseException) -> None:
    stopped = action["do"] == "await_stop"
    emit({"id": action["id"], **({"ok": None} if stopped else describe(error))})
    recovers = action.get("recover") and isinstance(error, errors.StepFailedError)
    if not action.get("catch") and not recovers:
        raise error


def remote(job: Job, value: Any = None) -> Any:
    return obey(job, lambda deliver: announce(job, value, deliver))


def obey(job: Job, listen: Callable[[Deliver], None]) -> Any:
    """Execute the commands of a run until one ends its handler, or the function of its step."""
    actions: queue.SimpleQueue[Command] = queue.SimpleQueue()
    listen(actions.put)
    while (action := actions.get())["do"] not in ENDINGS:
        try:
            emit({"id": action["id"], "ok": act(job, action)})
        except BaseException as error:
            report(action, error)
    return end(action)


async def aremote(job: Job, value: Any = None) -> Any:
    return await aobey(job, lambda deliver: announce(job, value, deliver))


async def aobey(job: Job, listen: Callable[[Deliver], None]) -> Any:
    actions: asyncio.Queue[Command] = asyncio.Queue()
    loop = asyncio.get_running_loop()
    listen(lambda action: loop.call_soon_threadsafe(actions.put_nowait, action))
    while True:
        try:
            action = await actions.get()
        except asyncio.CancelledError:  # like a thread, this handler ends only when the suite says so
            continue
        if action["do"] in ENDINGS:
            return end(action)
        try:
            emit({"id": action["id"], "ok": await aact(job, action)})
        except BaseException as error:
            report(action, error)


def crash(**_: Any) -> None:
    os.kill(os.getpid(), signal.SIGKILL)


def hang(**_: Any) -> None:
    threading.Event().wait()


async def ahang(**_: Any) -> None:
    while True:
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(3600)


def busy(job: Job, ms: int) -> None:
    emit({"event": "busy", "seq": job.seq})
    time.sleep(ms / 1000)


async def abusy(job: Job, ms: int) -> None:
    busy(job, ms)


def pause(job: Job, ms: int) -> None:
    job.check(ms / 1000)


async def apause(ms: int) -> None:
    await asyncio.sleep(ms / 1000)


def steps(job: Job, count: int, bytes: int) -> int:
    for i in range(count):
        job.step(f"step-{i}", lambda: "x" * bytes)
    return count


async def asteps(job: Job, count: int, bytes: int) -> int:
    for i in range(count):
        await job.astep(f"step-{i}", lambda: "x" * bytes)
    return count


def stream(job: Job, steps: int, count: int, bytes: int, ms: int, fail: float) -> list[str]:
    def attempt() -> str:
        tag = secrets.token_hex(4)
        for i in range(count):
            job.emit("token", f"{tag}:{i}:" + "x" * bytes)
            if ms:
                time.sleep(ms / 1000)
        return or_fail(tag, fail)

    tags = [] if steps else [attempt()]
    for step in range(steps):
        tags.append(job.step(f"step-{step}", attempt))
        job.emit("saved", tags[-1])
    return tags


async def astream(job: Job, steps: int, count: int, bytes: int, ms: int, fail: float) -> list[str]:
    async def attempt() -> str:
        tag = secrets.token_hex(4)
        for i in range(count):
            job.emit("token", f"{tag}:{i}:" + "x" * bytes)
            if ms:
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.sleep(ms / 1000)
        return or_fail(tag, fail)

    tags = [] if steps else [await attempt()]
    for step in range(steps):
        tags.append(await job.astep(f"step-{step}", attempt))
        job.emit("saved", tags[-1])
    return tags


def or_fail(tag: str, probability: float) -> str:
    if random.random() < probability:
        raise RuntimeError("the stream broke")
    return tag


def follow(handle: Handle[Any], command: Command) -> dict[str, Any]:
    transcript, topics = Transcript(), command.get("topics")
    facts: dict[str, Any] = {"gap": False, "state": ""}
    left, counter = command.get("until") or math.inf, itertools.count(1)

    def take(event: OutputEvent) -> bool:
        """Report whether to drop the iterator."""
        nonlocal left
        transcript.add(event)
        facts.update(gap=facts["gap"] or event.kind == "gap", state=event.state or "")
        left -= event.kind == "line"
        return not left or (not event.reset and next(counter) % (command.get("reconnect") or math.inf) == 0)

    async def afollow() -> None:
        async for event in handle.afollow(topics=topics, after=transcript.position):
            if take(event):
                break

    while left and not transcript.ended:
        if ASYNC:
            asyncio.run(afollow())
        else:
            any(map(take, handle.follow(topics=topics, after=transcript.position)))
    lines = [
        {"topic": line.topic, "value": line.value} | ({"level": line.level, "attempt": line.attempt} if line.level else {})
        for line in transcript.lines
    ]
    return facts | {"lines": lines, "incomplete": transcript.incomplete}


def context(value: Any = None) -> Any:
    found = variable.get()
    variable.set(value)
    return found


async def acontext(value: Any = None) -> Any:
    return context(value)


def register(jobs: Queue, names: list[str], command: Command) -> None:
    member: Task[..., Any] = jobs.declare("echo")(anything)

    def echo(value: Any = None) -> Any:
        return value

    def double(number: int) -> int:
        return 2 * number

    def join(job: Job) -> list[Any]:
        return job.results(member)

    async def aecho(value: Any = None) -> Any:
        return value

    async def ajoin(job: Job) -> list[Any]:
        return await job.aresults(member)

    handlers: dict[str, Any] = {"echo": echo, "double": double, "join": join, "remote": remote, "stream": stream}
    handlers |= {"crash": crash, "hang": hang, "busy": busy, "pause": pause, "steps": steps, "context": context}
    if ASYNC:
        handlers |= {"echo": aecho, "join": ajoin, "remote": aremote, "stream": astream}
        handlers |= {"hang": ahang, "busy": abusy, "pause": apause, "steps": asteps, "context": acontext}
    for name in names:
        is_workflow = name == "steps" or (name in ("remote", "stream") and command.get("workflow"))
        declare = jobs.workflow if is_workflow else jobs.task
        undo_name = f"undo-{command['as']}" if "as" in command else "undo"
        undo = declare(undo_name)(handlers[name]) if name == "remote" and command.get("on_failure") else None
        of_workflows = ("version", "children", "on_unread", "on_replace")
        options = {key: command[key] for key in of_workflows if key in command and name == "remote"}
        options |= to_options(command.get("defaults") if name == "remote" else None)
        declare(command.get("as", name), on_failure=undo, **options)(handlers[name])
    for variant in command.get("variants") or ():
        register(jobs, ["remote"], variant)


def stored(outcome: Handle[Any] | Exception) -> dict[str, Any]:
    return describe(outcome) if isinstance(outcome, Exception) else {"seq": outcome.seq, "duplicate": outcome.duplicate}


def invoke(target: object, method: str, *args: Any, **kwargs: Any) -> Any:
    """Call a method, or with ASYNC=1 its twin for asyncio."""
    if ASYNC:
        return asyncio.run(getattr(target, f"a{method}")(*args, **kwargs))
    return getattr(target, method)(*args, **kwargs)


def enqueue_many(jobs: Queue, task: str, specs: list[Command]) -> list[Any]:
    calls: list[Call[Any] | Exception] = []
    for spec in specs:
        try:
            calls.append(to_call(jobs, task, spec))
        except errors.InvalidError as error:
            calls.append(error)
    try:
        outcomes = iter(invoke(jobs, "enqueue_many", [call for call in calls if isinstance(call, Call)]))
    except errors.HoldfastError as error:
        if not error.outcomes:
            raise
        outcomes = iter(error.outcomes)
    return [next(outcomes) if isinstance(call, Call) else call for call in calls]


def drain(command: Command) -> Any:
    own = Holdfast(middleware=middleware())
    jobs = own.queue(command.get("queue") or "TEST")
    register(jobs, ["echo", "double", "join", "remote"], command)
    with TestClient(own) as test:
        handle = jobs.declare(command["task"])(anything).enqueue(**(command.get("args") or {}))
        for name, value in (command.get("signals") or {}).items():
            handle.signal(name, value)
        test.drain()
        return handle.result()


def test_client(command: Command) -> tuple[Holdfast, TestClient]:
    own = Holdfast()
    return test_clients.setdefault(command["queue"], (own, TestClient(own).__enter__()))


def work(jobs: Queue, command: Command) -> None:
    register(jobs, command["tasks"], command)
    options: dict[str, Any] = {name: command[name] for name in ("concurrency", "service") if command.get(name)}
    if "grace_ms" in command:
        options["grace"] = command["grace_ms"] / 1000
    if command.get("linger"):
        threading.Thread(target=hang, daemon=False).start()
    if command.get("resizable"):
        workers.setdefault(jobs.name, jobs.worker(**options)).run()
    else:
        jobs.work(health_listen=command.get("health"), **options)


def collect(jobs: Queue, method: str, fields: Command) -> list[Any]:
    async def gather() -> list[Any]:
        return [item async for item in getattr(jobs, f"a{method}")(**fields)]

    return asyncio.run(gather()) if ASYNC else list(getattr(jobs, method)(**fields))


def manage_handle(handle: object, call: str, fields: Command) -> Any:
    value = invoke(handle, call, **fields)
    if call == "info":
        return dataclasses.asdict(value, dict_factory=lambda pairs: {k: v for k, v in pairs if v is not None})
    return value and value._asdict()


def manage(jobs: Queue, call: str, fields: Command) -> Any:
    if "of_limit" in fields:
        return manage_handle(jobs.limit(*fields.pop("of_limit")), call, fields)
    if "of_tenant" in fields:
        return manage_handle(jobs.tenant(fields.pop("of_tenant")), call, fields)
    if "history_ms" in fields:
        fields["history"] = f"{fields.pop('history_ms')}ms"
    match call:
        case "counts":
            return vars(invoke(jobs, call, **fields))
        case "redrive":
            return invoke(jobs, call, **fields)._asdict()
        case "jobs":
            return [{"task": job.task, "state": job.state, "args": job.args} for job in collect(jobs, call, fields)]
        case "schedules":
            found = collect(jobs, call, fields)
            return [{"name": s.name, "task": s.task, "pattern": s.pattern, "next": len(s.next)} for s in found]
        case "schedule_tenants":
            return [schedule.tenant for schedule in collect(jobs, "schedules", fields)]
        case "concurrency":
            workers[jobs.name].concurrency = fields["jobs"]
            return None
        case "cancel_unique":
            invoke(handle := jobs.declare(fields.pop("task"))(anything).handle(**fields), "cancel")
            return invoke(handle, "info").seq
    return invoke(jobs, call, **fields)


def describe_ask(ask: Ask, command: Command) -> dict[str, Any]:
    facts = {"id": ask.id, "name": ask.name, "question": ask.question, "seq": ask.seq, "tenant": ask.tenant}
    if "gateway" in command:
        facts["link"] = ask.link(LinkSigner(command["gateway"], os.environ["HOLDFAST_LINK_SECRET"]), command["value"])
    return facts


def execute(command: Command) -> Any:
    if command["do"] == "drain":
        return drain(command)
    own = test_client(command)[0] if os.environ.get("TEST_CLIENT") == "1" else client
    jobs = own.queue(command["queue"], tenant_token=command.get("tenant_token") or None)
    tenant = {"tenant": command["tenant"]} if "tenant" in command else {}
    match command["do"]:
        case "asks":
            return [describe_ask(ask, command) for ask in collect(jobs, "asks", tenant)]
        case "answer":
            return invoke(jobs, "answer", command["ask"], command["value"], **tenant)
        case "enqueue":
            variable.set("producer")
            [outcome] = enqueue_many(jobs, command["task"], [command])
            if isinstance(outcome, Exception):
                raise outcome
            return stored(handles.setdefault(command["id"], outcome))
        case "enqueue_many" if command.get("strict"):
            calls = [to_call(jobs, command["task"], spec) for spec in command["jobs"]]
            return [stored(outcome) for outcome in invoke(jobs, "enqueue_many", calls)]
        case "enqueue_many":
            return [stored(outcome) for outcome in enqueue_many(jobs, command["task"], command["jobs"])]
        case "fan_out":
            members = [to_call(jobs, "echo", {"args": args}) for args in command.get("items") or ()]
            return stored(
                handles.setdefault(command["id"], invoke(jobs, "fan_out", members, then=to_call(jobs, "join", {})))
            )
        case "schedule":
            call = to_call(jobs, command["task"], command)
            return jobs.schedule(command["name"], command["pattern"], call, time_zone=command.get("time_zone"))
        case "unschedule":
            return jobs.unschedule(command["name"], **(command.get("options") or {}))
        case "manage":
            return manage(jobs, command["call"], command["with"] or {})
        case "outbox_row":
            row = to_call(jobs, command["task"], command).outbox_row()
            return row | {"headers": json.loads(row["headers"])}
        case "advance":
            register(jobs, command["tasks"], command)
            return invoke(test_client(command)[1], "advance", command["ms"] / 1000)
        case "enqueued":
            return len(test_client(command)[1].enqueued(jobs.declare(command["task"])(anything)))
        case "work":
            return work(jobs, command)
    if command.get("handle"):
        handle = handles[command["handle"]]
    elif "number" in command:
        handle = jobs.handle(command["number"])
    elif command.get("job_id"):
        handle = jobs.handle(id=command["job_id"], tenant=command.get("tenant"))
    elif "tenant" in command:
        handle = jobs.handle(seq=command["seq"], tenant=command["tenant"])
    else:
        handle = jobs.handle(seq=command["seq"])
    if command["do"] == "follow":
        return follow(handle, command)
    if command["do"] == "info":
        info = invoke(handle, "info")
        hold = {"held_by": "hold", "due": info.due.isoformat()} if info.held_by == "hold" else {}
        facts = {"seq": info.seq, "state": info.state, "attempts": info.attempts, "steps": list(info.steps)} | hold
        return facts | ({"labels": info.labels} if info.labels else {}) | ({"limit": vars(info.limit)} if info.limit else {})
    if command["do"] in ("signal", "send"):
        options = {"id": command["message_id"]} if command.get("message_id") else {}
        return {"duplicate": not invoke(handle, command["do"], command["name"], command.get("value"), **options)}
    if command["do"] == "end_wait":
        return invoke(handle, "run_now", wait=command["name"])
    if command["do"] == "retry_failed":
        return invoke(handle, "redrive", retry_failed=True)
    if command["do"] == "redrive_anew":
        return invoke(handle, "redrive", restart=True)
    return invoke(handle, command["do"])


def answer(command: Command) -> None:
    try:
        emit({"id": command["id"], "ok": execute(command)})
    except BaseException as error:
        emit({"id": command["id"], **describe(error)})


def read_commands() -> None:
    working = False
    # A daemon thread must not hold the lock of sys.stdin when the interpreter exits.
    with open(sys.stdin.fileno(), "rb", closefd=False) as lines:
        for line in lines:
            command = json.loads(line)
            if nested := open_steps.get(command.get("run")):
                deliver = nested.pop() if command["do"] in ENDINGS else nested[-1]
                deliver(command)
            elif "run" in command:
                runs[command["run"]](command)
            elif command["do"] == "work" and not working:  # only the main thread can handle signals
                working = True
                for_main_thread.put(command)
            else:
                threading.Thread(target=answer, args=[command], daemon=True).start()
    client.close()
    for_main_thread.put(None)


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    limit: dict[str, Any] = {"request_timeout": int(ms) / 1000} if (ms := os.environ.get("TIMEOUT_MS")) else {}
    client = Holdfast(middleware=middleware(), **limit)
    threading.Thread(target=read_commands, daemon=True).start()
    if request := for_main_thread.get():
        answer(request)
