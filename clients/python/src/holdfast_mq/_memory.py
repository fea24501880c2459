"""The test client's stand-in for a server. It keeps jobs in memory, has a virtual clock, and runs on the loop of `_io`."""

from __future__ import annotations

import base64
import json
import math
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone
from typing import TYPE_CHECKING, Any

from nats.aio.client import Client
from nats.aio.msg import Msg

from . import _codec, _wire
from ._connection import Connection
from ._leases import CANCELLED, Lease
from ._replies import TOO_LARGE
from ._settings import Settings
from .errors import HoldfastError

if TYPE_CHECKING:
    from ._client import Queue

MAX_RESULT = 64 << 10
MAX_CHECKPOINT = 256 << 10


@dataclass
class Record:
    seq: int
    subject: str
    headers: dict[str, str]
    payload: bytes
    due: float
    awaited: list[str]
    state: str = "ready"
    failures: int = 0
    runs: int = 0
    reason: str = ""
    result: bytes = b""
    awaited_signal: str = ""
    errors: list[str] = field(default_factory=list)
    signals: dict[str, bytes] = field(default_factory=dict)

    @property
    def ended(self) -> bool:
        return self.state in ("done", "dead", "cancelled")

    @property
    def priority(self) -> int:
        return int(self.headers.get("Holdfast-Priority", 4))

    def names(self, header: str) -> list[str]:
        return self.headers[header].split(",") if header in self.headers else []

    def scoped(self, header: str) -> tuple[str, ...] | None:
        """Return a header's value with the queue and tenant in which it is unique."""
        if header not in self.headers:
            return None
        return header, self.subject.partition(".")[0], self.headers.get("Holdfast-Tenant", ""), self.headers[header]


class Memory(Connection):
    def __init__(self) -> None:
        super().__init__(Settings())
        self.jobs: list[Record] = []
        self.queues: dict[Queue, None] = {}
        """The queues that have used it."""
        self._now, self._epoch = 0.0, datetime.now(timezone.utc)
        self._named: dict[tuple[str, ...], Record] = {}
        self._batches: defaultdict[str, list[Record]] = defaultdict(list)

    async def ready(self, timeout: float) -> None:
        pass

    # A worker that the application starts during a test stays idle.
    connected = True

    def new_inbox(self) -> str:
        return "inbox"

    async def subscribe(self, *_: Any, **__: Any) -> Any:
        pass

    async def publish(self, *_: Any, **__: Any) -> None:
        pass

    async def request(self, subject: str, data: bytes, timeout: float, headers: dict[str, str] | None = None) -> Msg:
        if subject.startswith("$JS."):
            verb, queue = subject.split(".")[-2:]
            reply = self._api(verb, queue.lower(), json.loads(data))
        else:
            fields = _wire.unpack(data)
            pairs = zip(fields[::2], fields[1::2], strict=True)
            stored = [self._store(subject, _wire.decode_headers(h), payload) for h, payload in pairs]
            reply = {"seqs": [job.seq for job, _ in stored], "duplicates": [i for i, (_, old) in enumerate(stored) if old]}
        return Msg(Client.__new__(Client), data=json.dumps(reply).encode())

    async def runnable(self, handler: Callable[[str], object]) -> list[Record]:
        """Return the jobs that can run next, in order, and advance the clock to their time."""
        jobs, keys = [], set()
        for job in [job for job in self.jobs if not job.ended]:
            key, members = job.scoped("Holdfast-Key"), [m for batch in job.awaited for m in self._batches[batch]]
            blocked = key is not None and key in keys
            keys.add(key)
            if blocked or job.state == "running" or job.due == math.inf or not all(m.ended for m in members):
                continue
            if not job.runs and "Holdfast-On-Failure" not in job.headers and any(m.state != "done" for m in members):
                job.state, job.reason = "dead", "dependency"
                return await self.runnable(handler)
            if handler(job.subject):
                jobs.append(job)
        self._now = max(self._now, min((job.due for job in jobs), default=0))
        return sorted((job for job in jobs if job.due <= self._now), key=lambda job: -job.priority)

    def lease(self, job: Record) -> Lease:
        job.state, job.awaited, job.awaited_signal = "running", [], ""
        job.runs += 1
        ack = f"$JS.ACK.queue.workers.{job.failures + 1}.{job.seq}.{job.runs}.0.0"
        return Lease((job.subject, ack.encode(), dict(job.headers), job.payload), 0)

    def release(self, lease: Lease) -> None:
        lease.outcome = b""

    async def ask(self, lease: Lease, body: bytes, headers: bytes = b"") -> bytes:
        job, given = self.jobs[lease.seq - 1], _wire.decode_headers(headers)
        verb, _, rest = body.partition(b" ")
        text = rest.decode()
        if job.ended:
            return CANCELLED
        checkpoint = base64.b64decode(given.get("Holdfast-Checkpoint", ""))
        if len(checkpoint) > MAX_CHECKPOINT or (verb == b"+ACK" and len(rest) > MAX_RESULT):
            return TOO_LARGE
        if checkpoint:
            job.headers["Holdfast-Checkpoint"] = given["Holdfast-Checkpoint"]
        if lease.progress is not None:
            job.headers["Holdfast-Progress"] = lease.progress
        if verb == b"+ACK":
            job.state, job.result = "done", rest
        elif verb in (b"-NAK", b"+TERM"):
            job.failures += 1
            job.errors.append(text)
            job.state = "ready"
            if verb == b"+TERM" or job.failures >= float(job.headers.get("Holdfast-Max-Attempts", "inf")):
                job.state, job.reason = "dead", verb[1:].decode().lower()
        elif verb == b"+SNOOZE":
            job.state, job.due = "ready", self._after(text)
        elif verb == b"+WAIT":
            job.state, job.awaited = "ready", [text]
        elif verb == b"+SIGNAL":
            name, timeout = text.split(" ")
            if name in job.signals:
                return b"+VALUE " + job.signals[name]
            if timeout == "0s":
                return b"-ERR no signal"
            job.state, job.due, job.awaited_signal = "ready", self._after(timeout), name
        return b""

    def info(self, job: Record) -> dict[str, Any]:
        state = job.state
        if state == "ready" and any(not m.ended for batch in job.awaited for m in self._batches[batch]):
            state = "waiting"
        elif state == "ready" and job.due > self._now:
            state = "delayed"
        info = {
            "seq": job.seq,
            "subject": job.subject,
            "state": state,
            "priority": job.priority,
            "attempts": job.failures + (state in ("running", "done")),
            "max_attempts": int(job.headers.get("Holdfast-Max-Attempts", 0)),
            "errors": [{"text": text} for text in job.errors],
            "reason": job.reason,
            "waiting_for_signal": job.awaited_signal,
            "data": base64.b64encode(job.payload).decode(),
            "result": base64.b64encode(job.result).decode(),
            "due": self._now < job.due < math.inf and (self._epoch + timedelta(seconds=job.due)).isoformat(),
        }
        info |= {
            name: job.headers.get(f"Holdfast-{name.title()}") for name in ("id", "tenant", "key", "progress", "checkpoint")
        }
        return {name: value for name, value in info.items() if value}

    def _after(self, delay: str) -> float:
        return math.inf if delay == "forever" else self._now + _wire.seconds(delay)

    def _store(self, subject: str, headers: dict[str, str], payload: bytes) -> tuple[Record, bool]:
        job = Record(len(self.jobs) + 1, subject, headers, payload, self._after(headers.get("Holdfast-Delay", "0s")), [])
        job.awaited = job.names("Holdfast-After")
        if at := headers.get("Holdfast-Deliver-At"):
            job.due = (_codec.parse_time(at) - self._epoch).total_seconds()
        id_, unique = job.scoped("Holdfast-Id"), job.scoped("Holdfast-Unique")
        unique = unique and (*unique, subject)
        place = ("place", job.names("Holdfast-Batch")[0], at) if (at := headers.get("Holdfast-Position")) else None
        old = self._named.get(place or ()) or self._named.get(id_ or ())
        if old and "Holdfast-Reuse-Id" in headers and old.state in ("dead", "cancelled"):
            old = None
        if not old and (same := self._named.get(unique or ())) and not same.ended:
            if "Holdfast-Replace" not in headers:
                old = same
            elif same.state != "running":
                same.state, same.reason = "cancelled", "replaced"
        if not old:
            self.jobs.append(job)
            self._named.update({name: job for name in (id_, unique) if name})
        if place not in self._named:
            for batch in job.names("Holdfast-Batch"):
                self._batches[batch].append(old or job)
        if place:
            self._named[place] = old or job
        return old or job, old is not None

    def _api(self, verb: str, queue: str, request: dict[str, Any]) -> dict[str, Any]:
        if verb in ("DECLARE", "SCHEDULE"):
            return {}
        if verb == "RESULTS":
            members = self._batches[request["batch"]]
            results = [self.info(m) | {"error": "".join(m.errors[-1:])} for m in members]
            return {"pending": sum(not m.ended for m in members), "results": results}
        job = self._named.get(("Holdfast-Id", queue, request.get("tenant", ""), request.get("id", "")))
        if 0 < request.get("seq", 0) <= len(self.jobs):
            job = self.jobs[request["seq"] - 1]
        if job is None or not job.subject.startswith(f"{queue}."):
            return {"error": {"err_code": 10037, "description": "job not found"}}
        if "wait" in request and not job.ended:
            raise HoldfastError(f"job {job.seq} has not ended; the test client runs jobs only in drain()")
        if verb in ("SIGNAL", "RUN") and job.ended:
            return {"error": {"err_code": 10003, "description": "the job has ended"}}
        if verb == "CANCEL":
            self._cancel(job)
        elif verb == "SIGNAL":
            job.signals.setdefault(request["name"], base64.b64decode(request["value"]))
        if verb == "RUN" or (verb == "SIGNAL" and request["name"] == job.awaited_signal):
            job.due = self._now
        return self.info(job)

    def _cancel(self, job: Record) -> None:
        if not job.ended:
            job.state = "cancelled"
            for child in self.jobs:
                if (parent := child.headers.get("Holdfast-Parent")) and int(parent.split(".")[-4]) == job.seq:
                    self._cancel(child)
