"""A worker for a job queue. This is the part to copy into a service."""

import asyncio
import contextlib
import functools
import json
import logging
from collections.abc import Callable, Coroutine
from typing import Any

from nats import errors
from nats.aio.client import Client
from nats.aio.msg import Msg

log = logging.getLogger("worker")

MAX_RESULT = 64 * 1024
MAX_ERROR = 1024
# Seconds. A worker that stops lets its pulls expire, so that no job is on its way to it.
PULL_EXPIRY = 2
RETRY_PAUSE = 0.25
# A job stops this long before its lease can end without renewals, but not within the time that an election may take.
STOP_MARGIN = 10
ELECTION = 15
# The answers to a renewal that stop a job.
STOP = (b"-ERR cancelled", b"-ERR lease lost")
# What a request raises during a leader change or a reconnect.
TRANSIENT = (errors.TimeoutError, errors.NoRespondersError, errors.OutboundBufferLimitError)


class PermanentError(Exception):
    """A failure that no retry can fix."""


class Snooze(Exception):
    """Runs the job again later, without using an attempt."""

    def __init__(self, seconds: float) -> None:
        self.seconds = seconds


class Job:
    """One attempt at a job. Its headers include the publisher's traceparent."""

    def __init__(self, nc: Client, msg: Msg) -> None:
        self.data = msg.data
        self.headers = msg.headers or {}
        self.attempt = msg.metadata.num_delivered
        self.progress = self.headers.get("Holdfast-Progress", "")
        self._nc = nc
        self._subject = msg.reply
        self._changed = asyncio.Event()

    def set_progress(self, text: str) -> None:
        """Reports progress in the background. Later runs of the job can resume from it."""
        if len(text.encode()) > 512 or not text.isprintable():
            raise ValueError("progress must be one line of up to 512 bytes")
        self.progress = text
        self._changed.set()

    async def _send(self, body: bytes, timeout: float, extra: dict[str, str] | None = None) -> bytes | None:
        """Sends one reply. Returns the server's answer, or None if the reply may not have arrived."""
        name = self._nc.options.get("name")
        headers = {"Holdfast-Worker": name, "Holdfast-Progress": self.progress, **(extra or {})}
        try:
            answer = await self._nc.request(self._subject, body, timeout, headers={k: v for k, v in headers.items() if v} or None)
        except TRANSIENT:
            return None
        return None if "Status" in (answer.headers or {}) else answer.data

    async def _renew(self, ack_wait: float, stop: Callable[[], object]) -> None:
        """Keeps the lease until it is cancelled. A cancelled job keeps its key while it stops."""
        every, cut_off = min(ack_wait / 3, 5), max(ack_wait - STOP_MARGIN, ELECTION)
        loop = asyncio.get_running_loop()
        stop = functools.cache(stop)  # only once, so that the handler can clean up
        sent, guard = loop.time(), loop.call_later(cut_off, stop)
        try:
            while True:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout_at(sent + every):
                        await self._changed.wait()
                self._changed.clear()
                sent = loop.time()
                if (answer := await self._send(b"+WPI", every)) in STOP:
                    stop()
                elif answer is not None:
                    guard.cancel()
                    guard = loop.call_at(sent + cut_off, stop)
        finally:
            guard.cancel()


Handler = Callable[[Job], Coroutine[Any, Any, bytes | None]]


class Worker:
    """Runs handle for each job. Its task is cancelled if the job is, if the lease is lost, and after the grace period."""

    def __init__(self, nc: Client, queue: str, handle: Handler, consumer: str = "workers") -> None:
        self._nc = nc
        self._queue = queue
        self._consumer = consumer
        self._handle = handle
        self._handlers: set[asyncio.Task[bytes | None]] = set()
        self._grace_over = False

    async def run(self, stop: asyncio.Event, concurrency: int = 1, grace: float = 25) -> None:
        """Works until stop is set. Jobs that still run grace seconds later go back to the queue."""
        info = await self._nc.jetstream().consumer_info(self._queue, self._consumer)
        ack_wait = info.config.ack_wait or 30

        async def slot() -> None:
            while not stop.is_set():
                if msg := await self._pull():
                    await self._run_job(Job(self._nc, msg), ack_wait)

        async with asyncio.TaskGroup() as group:
            slots = [group.create_task(slot()) for _ in range(concurrency)]
            await stop.wait()
            await asyncio.wait(slots, timeout=grace)
            self._grace_over = True
            for handler in self._handlers:
                handler.cancel()

    async def _pull(self) -> Msg | None:
        # fetch() can time out just before a job arrives, which would wait in its buffer until the lease ends.
        subject = f"$JS.API.CONSUMER.MSG.NEXT.{self._queue}.{self._consumer}"
        request = json.dumps({"batch": 1, "expires": PULL_EXPIRY * 10**9}).encode()
        with contextlib.suppress(*TRANSIENT):
            msg = await self._nc.request(subject, request, timeout=PULL_EXPIRY + 5, old_style=True)
            if msg.reply:
                return msg
            if (msg.headers or {}).get("Status") == "408":
                return None
            log.warning("pulling jobs: %s", msg.headers)
        await asyncio.sleep(RETRY_PAUSE)
        return None

    async def _run_job(self, job: Job, ack_wait: float) -> None:
        handler = asyncio.create_task(self._handle(job))
        self._handlers.add(handler)
        if self._grace_over:
            handler.cancel()
        renewal = asyncio.create_task(job._renew(ack_wait, handler.cancel))
        try:
            await asyncio.wait([handler])
            await self._report(job, handler)
        finally:
            self._handlers.remove(handler)
            handler.cancel()
            renewal.cancel()

    async def _report(self, job: Job, handler: asyncio.Task[bytes | None]) -> None:
        if handler.cancelled():  # a job that was cancelled, or lost its lease, is not affected by the snooze
            await self._confirm(job, b"+SNOOZE 0s")
        elif (error := handler.exception()) is None:
            result = handler.result() or b""
            extra = {"Holdfast-Result-Truncated": "true"} if len(result) > MAX_RESULT else None
            # A queue without history rejects the result, and the job still needs its ack.
            if not result or await self._confirm(job, b"+ACK " + result[:MAX_RESULT], extra):
                await self._confirm(job, b"+ACK")
        elif isinstance(error, Snooze):
            await self._confirm(job, f"+SNOOZE {error.seconds:f}s".encode())
        else:
            text = " ".join((str(error) or repr(error))[:MAX_ERROR].split())
            log.info("attempt %d failed", job.attempt, exc_info=error)
            if isinstance(error, PermanentError):
                await self._confirm(job, f"+TERM {text}".encode())
            else:
                await self._confirm(job, b"-NAK", {"Holdfast-Error": text})  # the server chooses the delay

    async def _confirm(self, job: Job, body: bytes, extra: dict[str, str] | None = None) -> bytes:
        """Repeats a reply until the server answers. After the grace period it gives up, and the lease expires."""
        while (answer := await job._send(body, 2, extra)) is None:
            if self._grace_over:
                log.warning("a reply was not confirmed, so its job may run again")
                return b""
            await asyncio.sleep(RETRY_PAUSE)
        return answer
