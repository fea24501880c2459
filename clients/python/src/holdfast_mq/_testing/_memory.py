"""The test client's stand-in for a server. It keeps jobs in memory, has a virtual clock, and runs on the loop of `_io`."""

import base64
import json
import math
import re
from collections import defaultdict
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any

from nats.aio.client import Client
from nats.aio.msg import Msg

from .. import _codec
from .._transport import _wire
from .._transport._connection import Connection
from .._transport._endings import UNREAD, UNREADABLE, describe_job, describe_put_off, split_success
from .._transport._labels import LABELS, labels_of
from .._transport._lease import CANCELLED, LEASE_LOST, Cause, Lease
from .._transport._output_buffer import OUTPUT, is_accepted
from .._transport._replies import TOO_LARGE
from .._transport._settings import Settings
from .._worker._handler import Handler, Registry, declare_failure_task, declare_options
from .._workflow._holds import HOLD
from .._workflow._journal import dump
from .._workflow._journal_link import FAILURE, JOURNAL, VERSION
from .._workflow._retries import MAX_HELD_TIME, longest_held_wait
from ..errors import HoldfastError
from ._memory_asks import AskClosed
from ._memory_journal import MAX_VALUE, MemoryJournal, is_timer
from ._memory_manage import VERBS, MemoryManagement
from ._memory_output import MemoryOutput
from ._memory_redrive import MemoryRedrive
from ._memory_rules import BatchRules, IdTaken, Rejection, check_job, cut_message, inherit_labels
from ._memory_schedules import MemorySchedules

_NOT_IN_UNREAD_LETTER = re.compile(
    r"(Nats|X-Holdfast|Holdfast)-(?!(Tenant|Labels|Key|Priority|Max-Attempts|Backoff|Timeout|Scheduled-At|Failure)$)"
)


@dataclass(eq=False)
class Record:
    seq: int
    subject: str
    headers: dict[str, str]
    payload: bytes
    due: float
    awaited: list[str]
    state: str = "ready"
    failures: int = 0
    held: list[int] = field(default_factory=list)
    """The times of its runs that have failed without using an attempt."""
    runs: int = 0
    declared: dict[str, str] = field(default_factory=dict)
    """The attempts, backoff and timeout of its task."""
    started: bool = False
    """Whether it keeps those."""
    reason: str = ""
    result: bytes = b""
    errors: list[str] = field(default_factory=list)
    journal: MemoryJournal = field(default_factory=MemoryJournal)
    output: MemoryOutput = field(default_factory=MemoryOutput)
    end_time: float = math.inf
    failure_of: Record | None = None
    held_key: tuple[str, ...] | None = None
    """The key in whose order this failure job has the place of the failed job."""
    published: datetime = field(default_factory=lambda: datetime.now(UTC))
    expires: float = math.inf
    latest: float = math.inf
    """When a chain of debounced jobs runs at the latest."""
    lease: Lease | None = None
    version: int = 0
    put_off: str = ""
    """Why the code could not read it in its last run."""
    children: list[Record] = field(default_factory=list)
    parent: Record | None = None
    sharers: list[Record] = field(default_factory=list)
    """The other parents that have published a duplicate of it."""
    cancels_children: bool = False
    always_finishes: bool = False
    """Whether it has the option on_replace="finish"."""
    replaced_in_run: bool = False
    kept_for: Record | None = None
    """The dead ancestor whose redrive resumes this cancelled job."""
    passed_on: bool = False
    """It only keeps the unread messages of a job that is done."""
    outdated: bool = False
    """A redrive has restarted its parent, which starts new children."""
    redriven_with: int = 0
    acted: set[str] = field(default_factory=set)
    """The batches on whose failures it has acted."""
    letter_deleted: bool = False
    erased: bool = False
    purged: bool = False
    error_fields: dict[str, Any] = field(default_factory=dict)
    """Those of its last error."""

    @property
    def ended(self) -> bool:
        return self.state in ("done", "dead", "cancelled")

    @property
    def finishes(self) -> bool:
        """Whether a replacement takes only its unique name."""
        return self.always_finishes or self.journal.has_begun

    @property
    def in_last_run(self) -> bool:
        """Whether it was replaced while it ran, and so neither runs again nor dies."""
        return self.replaced_in_run and not self.finishes

    @property
    def has_letter(self) -> bool:
        return self.state == "dead" and not self.letter_deleted

    @property
    def priority(self) -> int:
        return int(self.headers.get("Holdfast-Priority", 4))

    @property
    def scope(self) -> tuple[str, str]:
        """Its queue and tenant."""
        return self.subject.partition(".")[0], self.headers.get("Holdfast-Tenant", "")

    def descendants(self) -> list[Record]:
        found = list(self.children)
        for job in found:
            found += job.children
        return found

    def release_descendants(self, *, for_good: bool) -> list[Record]:
        """Return those that end with it. A child that another parent awaits continues, and may pass to that parent."""
        family, ending = self.descendants(), [self]
        for job in ending:
            for child in list(job.children):
                heir = next((other for other in child.sharers if not other.ended and other not in family), None)
                if child.ended or heir is None:
                    ending.append(child)
                elif for_good:
                    job.children.remove(child)
                    heir.children.append(child)
        return ending[1:]

    def names(self, header: str) -> list[str]:
        return self.headers[header].split(",") if header in self.headers else []

    @property
    def id(self) -> str:
        """Its own ID, or else the default one."""
        return self.headers.get("Holdfast-Id") or f"job-{self.seq}-test"

    def scoped(self, header: str) -> tuple[str, ...] | None:
        """Return a header's value with the queue and tenant in which it is unique."""
        if header not in self.headers:
            return None
        return header, *self.scope, self.headers[header]

    def policy(self) -> dict[str, int]:
        options = self.declared | self.headers
        base, longest, *_ = map(_wire.milliseconds, [*options.get("Holdfast-Backoff", "1s").split(","), "6h"])
        return {"attempts": int(options.get("Holdfast-Max-Attempts", 30)), "base": base, "max": max(base, longest)}

    def saved_lines(self) -> list[bytes]:
        checkpoint = base64.b64decode(self.headers.get("Holdfast-Checkpoint", ""))
        return [b'0\t{"kind":"checkpoint"}\t%b\n' % checkpoint] * bool(checkpoint) + self.journal.lines


class Memory(Connection):
    stopping = False
    max_attempts = 30
    max_payload = 8 << 20
    stores_output = True
    parks_handlers = False

    def __init__(self) -> None:
        super().__init__(Settings())
        self.connection = self
        self.schedules = MemorySchedules()
        self.jobs: list[Record] = []
        self._management = MemoryManagement(
            self.jobs, self.schedules, self.info, self._cancel_one, self._cancel, self._redrive, self._has_failure_tasks
        )
        self.queues: dict[Registry, None] = {}
        """The queues that have used it."""
        self.put_off: set[Record] = set()
        """The jobs that do not run again until the test asks for it, since it may then have replaced their code."""
        self.now = 0
        """The virtual time in milliseconds."""
        self._epoch = datetime.now(UTC)
        self._named: dict[tuple[str, ...], Record] = {}
        self._batches: defaultdict[tuple[tuple[str, str], str], list[Record]] = defaultdict(list)
        self._batch_rules: defaultdict[tuple[str, str], BatchRules] = defaultdict(BatchRules)
        self._keys: defaultdict[tuple[str, ...], list[Record]] = defaultdict(list)
        """The jobs of each key that have not ended."""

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
            try:
                reply = self._api(verb, queue.lower(), json.loads(data))
            except Rejection as rejection:
                reply = {"error": rejection.to_json()}
        else:
            reply = self._enqueue(subject, _wire.unpack(data))
        return Msg(Client.__new__(Client), data=json.dumps(reply).encode())

    def _enqueue(self, subject: str, fields: list[bytes]) -> dict[str, Any]:
        seqs, duplicates, errors = [0] * (len(fields) // 2), [], []
        for i, (headers, payload) in enumerate(zip(map(_wire.decode_headers, fields[::2]), fields[1::2], strict=True)):
            try:
                message = cut_message(headers)
                check_job(headers, payload)
                if message:
                    job, duplicate = self._store_message(subject, headers, payload, message)
                else:
                    job, duplicate = self._store(subject, headers, payload)
            except Rejection as rejection:
                errors.append({"index": i, **rejection.to_json()})
            else:
                seqs[i] = job.seq
                duplicates += [i] * duplicate
        return {"seqs": seqs, "duplicates": duplicates, "errors": errors}

    def _store_message(
        self, subject: str, headers: dict[str, str], payload: bytes, message: dict[str, str]
    ) -> tuple[Record, bool]:
        key = "message", subject, headers.get("Holdfast-Tenant", ""), headers["Holdfast-Unique"], message["id"]
        if message["id"] and key in self._named:
            return self._named[key], True
        job, _ = self._store(subject, headers, payload)
        if job.expires < math.inf:
            raise Rejection(f"job {job.seq}, which has the unique name, would expire by its Nats-TTL, and drop its messages")
        if not labels_of(job.headers).items() <= labels_of(headers).items():
            raise Rejection(f"job {job.seq} has other labels: give all messages of a digest the same labels")
        job.journal.receive(message, self.now)
        job.journal.is_digest = job.always_finishes = True
        self._named[key] = job
        return job, False

    def handler(self, job: Record) -> Handler | None:
        queue, _, name = job.subject.partition(".")
        return next((q._handlers[name] for q in self.queues if q.name.lower() == queue and name in q._handlers), None)

    def _has_failure_tasks(self, queue: str) -> bool:
        return any(
            declare_failure_task(task) for q in self.queues if q.name.lower() == queue for task in q._handlers.values()
        )

    def _declared_options(self, job: Record) -> dict[str, str]:
        return declare_options(task) if (task := self.handler(job)) else {}

    def _take_declared_limits(self, job: Record) -> None:
        if not job.started:
            job.declared = self._declared_options(job)
            job.declared.pop("Holdfast-Priority", None)

    def due(self, job: Record) -> float:
        if job.state != "ready" or not job.journal.waits:
            return job.due
        return float(self._events(job)[0]["time"])

    def start_time(self, job: Record) -> float:
        return max(job.due, self._management.holds.until(*job.scope))

    async def runnable(self, until: float) -> list[Record]:
        """Return the jobs that can run next, in order, and advance the clock to their time, but not past `until`."""
        fires = until < math.inf
        while True:
            self.schedules.fire_late(self._store)
            if fires:
                self.schedules.fire(self.date(self.now), self._store)
            jobs = self._unblocked()
            if ready := sorted((job for job in jobs if self.start_time(job) <= self.now), key=self._rank, reverse=True):
                # The end of a job with others behind its key changes the order.
                holders = (i + 1 for i, job in enumerate(ready) if job.held_key or len(self._key_line(job)) > 1)
                return ready[: next(holders, None)]
            times = [self.start_time(job) for job in jobs] + [job.expires for job in self.jobs if not job.ended]
            times += map(self._millis, self.schedules.firings() if fires else ())
            if not self.now < (time := min([until, *times])) < math.inf:
                return []
            self.now = math.ceil(time)

    def _unblocked(self) -> list[Record]:
        """End the jobs that can no longer run, and return those with a handler that only time holds back."""
        jobs, changed = [], False
        for job in [job for job in self.jobs if not job.ended]:
            job.due, members = self.due(job), self._members(job)
            if job.expires <= self.now:
                self._cancel(job, "expired")
            elif self._key_line(job)[0] is not job or job.state != "ready" or not all(m.ended for m in members):
                continue
            elif not job.runs and "Holdfast-On-Failure" not in job.headers and any(m.state != "done" for m in members):
                self._end(job, "dead", "dependency")
            elif job in self.put_off or (job.failure_of and self._is_newer_than_code(job.failure_of)):
                continue
            elif self.handler(job) and not self._is_paused(job):
                jobs.append(job)
            changed |= job.ended
        return self._unblocked() if changed else jobs

    def _is_paused(self, job: Record) -> bool:
        return self._management.paused.get(job.scope[0]) or self._management.tenants.is_paused(job.scope)

    def _is_newer_than_code(self, job: Record) -> bool:
        task = self.handler(job)
        return task is not None and job.version > (task._workflow_options.version or 0)

    def _key_line(self, job: Record) -> list[Record]:
        return self._keys.get(job.scoped("Holdfast-Key") or ()) or [job]

    def _rank(self, job: Record) -> int:
        """The holder of a key runs at the highest priority that waits behind it."""
        return max(other.priority for other in self._key_line(job))

    def _members(self, job: Record) -> list[Record]:
        return [member for batch in job.awaited for member in self._batches[job.scope, batch]]

    def lease(self, job: Record) -> Lease:
        job.state, job.awaited, job.journal.waits = "running", [], []
        self._take_declared_limits(job)
        job.runs, job.put_off, job.started = job.runs + 1, "", True
        job.output.begin_run(job.failures + 1)
        ack = f"$JS.ACK.queue.workers.{job.failures + 1}.{job.seq}.{job.runs}.{job.published.timestamp() * 1e9:.0f}.0"
        journal = {JOURNAL: job.journal.header()} if job.journal.lines else {}
        journal |= {VERSION: str(job.version)} if job.version else {}
        alias = {} if "Holdfast-Id" in job.headers else {"X-Holdfast-Alias": job.id}
        job.lease = Lease((job.subject, ack.encode(), job.declared | job.headers | alias | journal, job.payload), 0)
        return job.lease

    def release(self, lease: Lease) -> None:
        lease.outcome = b""

    async def ask(self, lease: Lease, body: bytes, headers: bytes = b"") -> bytes:
        job, output = self.jobs[lease.seq - 1], _wire.decode_headers(headers).get(OUTPUT)
        if output and lease is not job.lease:
            return LEASE_LOST
        answer, has_failed = self._answer(lease, body, headers), body.startswith((b"-NAK", b"+TERM"))
        is_cancelled = job.state == "cancelled"
        if output and (is_accepted(answer) or has_failed):
            job.output.apply(output, is_cancelled=is_cancelled)
        if is_accepted(answer) and not is_cancelled and (job.ended or has_failed):
            job.output.end_run(succeeded=job.state == "done")
        if job.state == "ready" and job.in_last_run:
            self._end(job, "cancelled", "replaced")
        return answer

    def _answer(self, lease: Lease, body: bytes, headers: bytes) -> bytes:
        job, given = self.jobs[lease.seq - 1], _wire.decode_headers(headers)
        verb, _, rest = body.partition(b" ")
        if verb == b"+JOURNAL":
            return self._append(job, lease, rest)
        text = rest.decode()
        if HOLD in given and not (given[HOLD].startswith("limit") and self._management.limits.covers(job.subject)):
            self._management.holds.add(*job.scope, given[HOLD], self.now)
        if job.ended:
            return CANCELLED
        success, result = split_success(body)
        if len(result) > MAX_VALUE:
            return TOO_LARGE
        if lease.progress is not None:
            job.headers["Holdfast-Progress"] = lease.progress
        if verb == b"+DONE":
            return self._finish_workflow(job, json.loads(success.partition(b" ")[2]), result)
        if verb == b"+ACK" and job.journal.is_digest and job.journal.unread:
            job.errors.append("unread messages: the job was enqueued with messages, but its handler is not a workflow")
            self._fail(job, "term", None, keeps_work=True)
        elif verb == b"+ACK":
            job.result = result
            self._end(job, "done")
        elif verb in (b"-NAK", b"+TERM"):
            job.errors.append(text)
            job.error_fields = json.loads(base64.b64decode(given.get("X-Holdfast-Error-Fields", "")) or "{}")
            reason = "timeout" if lease.cause is Cause.TIMEOUT else verb[1:].decode().lower()
            if reason == "nak" and "X-Holdfast-Held" in given:
                self._hold(job, given.get("Holdfast-Retry-After"))
            else:
                self._fail(job, reason, given.get("Holdfast-Retry-After"), "X-Holdfast-No-Failure-Job" in given)
        elif UNREADABLE in given:
            job.state, job.put_off = "ready", given[UNREADABLE]
            self.put_off.add(job)
        elif verb == b"+SNOOZE":
            job.state, job.due = "ready", self._after(text)
            job.held = [] if job.due > self.now else job.held
        return self._answer_workflow(job, verb, text)

    def _finish_workflow(self, job: Record, options: dict[str, Any], result: bytes) -> bytes:
        outcome, topics = "done", job.journal.count_unread()
        restarts = ("on_unread" in options or job.journal.is_digest) and not self._is_superseded(job)
        if topics and not restarts and not job.in_last_run and job.journal.withdraw_timeout(self.now):
            job.state, outcome = "ready", "restarted"
        elif not topics or not restarts:
            job.result = result
            self._end(job, "done")
            if topics and (letter := self._store_unread_letter(job)):
                return UNREAD + dump({"outcome": outcome, "topics": topics, "dead_job": letter.seq})
        elif job.journal.ignores_messages:
            outcome, job.error_fields = "dead", {}
            job.errors.append("unread messages: the job restarted for them, and received none")
            self._fail(job, "term", None, keeps_work=True)
        else:
            self._restart(job, options, job.payload)
            outcome, job.journal.ignores_messages = "restarted", True
        return UNREAD + dump({"outcome": outcome, "topics": topics}) if topics else b""

    def _store_unread_letter(self, done: Record) -> Record | None:
        journal = done.journal.pass_on_messages()
        if not journal.unread:
            return None
        headers = {name: value for name, value in done.headers.items() if not _NOT_IN_UNREAD_LETTER.match(name)}
        job = Record(len(self.jobs) + 1, done.subject, headers, done.payload, self.now, [], "dead", reason="term")
        job.journal, job.end_time = journal, self.now
        job.passed_on = True
        job.errors.append(f"unread messages: job {done.seq} is done. This letter only keeps them, and cannot be redriven")
        self.jobs.append(job)
        return job

    def _is_superseded(self, job: Record) -> bool:
        """Report whether a job has lost its unique name, and may only finish its round."""
        unique = job.scoped("Holdfast-Unique") or ()
        return job.journal.has_begun and not job.always_finishes and self._named.get((*unique, job.subject)) is not job

    def _restart(self, job: Record, options: dict[str, Any], payload: bytes) -> None:
        job.journal.restart(options.get("signals", []), self.now)
        job.output.restarted = True
        job.held = []
        job.state, job.failures, job.payload = "ready", 0, payload
        job.version = max(job.version, options.get("version", 0))
        job.headers.pop("Holdfast-Checkpoint", None)

    def _hold(self, job: Record, delay: str | None) -> None:
        policy = job.policy()
        job.state = "ready"
        job.held.append(self.now)
        if self.now - job.held[0] >= MAX_HELD_TIME and len(job.held) >= policy["attempts"] and not job.in_last_run:
            job.failures += 1
            self._end(job, "dead", "nak")
        else:
            backoff = min(policy["base"] << min(job.failures + len(job.held) - 1, 40), policy["max"])
            job.due = self.now + (longest_held_wait(_wire.milliseconds(delay), len(job.held)) if delay else backoff)

    def _fail(self, job: Record, reason: str, delay: str | None, keeps_work: bool) -> None:
        policy = job.policy()
        job.state, job.failures = "ready", job.failures + 1
        if (reason == "term" or job.failures >= policy["attempts"]) and not job.in_last_run:
            self._end(job, "dead", reason, keeps_work)
        else:
            job.due = self._after(delay) if delay else self.now + min(policy["base"] << (job.failures - 1), policy["max"])

    def _append(self, job: Record, lease: Lease, request: bytes) -> bytes:
        options = json.loads(request.partition(b"\n")[0])
        _, *entries, reply = request.split(b"\n", options["count"] + 1)
        if error := job.journal.append(entries, options, self.now):
            return error
        if not options["at"] and "Holdfast-Checkpoint" not in job.headers:
            job.version = options.get("version", 0)
        job.cancels_children |= "children" in options
        job.always_finishes |= "on_replace" in options
        job.acted.update(acted["batch"] for acted in options.get("acted", ()))
        if errors := options.get("errors"):
            job.errors, job.error_fields = job.errors + errors, {}
        if options["progress"]:
            job.failures, job.held = 0, []
        answer = self._answer(lease, reply or b"+WPI", b"")
        return answer if answer or reply else b"+SAVED %d" % self.now

    def _answer_workflow(self, job: Record, verb: bytes, text: str) -> bytes:
        journal = job.journal
        if verb == b"+READ":
            start, _, of_failure = text.partition(" ")
            lines = job.failure_of.saved_lines() if job.failure_of and of_failure == "failure" else journal.lines
            return b"+LINES\n" + b"".join(lines[int(start) :])
        if verb == b"+RESULTS":
            return b"+RESULTS " + dump(self._results(job.scope, text.partition(" ")[2]))
        if verb == b"+POLICY":
            return b"+POLICY " + dump(job.policy())
        if verb == b"+AWAIT":
            request = json.loads(text)
            if error := journal.open_waits(request["waits"], self.now):
                return error
            events = [event for event in self._events(job) if event["time"] <= self.now]
            if events or not request["suspend"]:
                journal.waits = []
                return b"+EVENTS " + dump({"now": self.now, "saved": self.now, "events": events})
            job.state = "ready"
            journal.asks.follow(journal.waits, suspended=True)
            if journal.waits_endlessly() and self._is_superseded(job):
                self._end(job, "cancelled", "replaced")
        elif verb == b"+WAKE" and journal.waits:
            journal.note(self.now, kind="busy", ms=int(text))
            journal.waits, job.due = [], self.now
        elif verb == b"+RESTART" and len(text.partition("\n")[2].encode()) > MAX_VALUE:
            return TOO_LARGE + b": the arguments of a restart may have 4 MiB; pass a reference"
        elif verb == b"+RESTART" and self._is_superseded(job):
            self._end(job, "cancelled", "replaced")
        elif verb == b"+RESTART":
            options, _, arguments = text.partition("\n")
            self._restart(job, json.loads(options), arguments.encode())
        return b""

    def _results(self, scope: tuple[str, str], batch: str) -> dict[str, Any]:
        members = self._batches[scope, batch]
        results = [
            self.info(member) | {"error": "".join(member.errors[-1:]), "error_fields": member.error_fields, "position": i}
            for i, member in enumerate(members)
        ]
        return {"pending": sum(not member.ended for member in members), "results": results}

    def _events(self, job: Record) -> list[dict[str, Any]]:
        return job.journal.events(lambda batch: max(member.end_time for member in self._batches[job.scope, batch]))

    def _end(self, job: Record, state: str, reason: str = "", keeps_work: bool = False) -> None:
        job.state, job.reason, job.end_time, job.journal.waits = state, reason, self.now, []
        if key := job.scoped("Holdfast-Key") or job.held_key:
            self._keys[key].remove(job)
        job.held_key = None
        is_dropped = reason == "replaced" and not job.journal.has_begun
        task = None if state == "done" or is_dropped or job.failure_of or job.erased or job.purged else self.handler(job)
        if task and not keeps_work and (declared := declare_failure_task(task)):
            failed = {"task": task.name, "seq": job.seq, "id": job.id}
            failed |= {"state": state, "reason": reason, "error": "".join(job.errors[-1:])}
            kept = ("Holdfast-Tenant", "Holdfast-Priority", LABELS)
            headers = {k: v for k, v in job.headers.items() if k in kept or not k.startswith(("Holdfast-", "Nats-"))}
            headers |= declared.get("headers", {}) | {FAILURE: base64.b64encode(dump(failed)).decode()}
            failure_job, _ = self._store(f"{task.queue.name.lower()}.{declared['task']}", headers, job.payload)
            failure_job.failure_of = job
            if key and job.runs:
                failure_job.held_key = key
                self._keys[key].insert(0, failure_job)
        descendants = job.release_descendants(for_good=state != "dead") if job.cancels_children else []
        unfinished = [other for other in descendants if not other.ended]
        for descendant in unfinished if state == "dead" else ():
            descendant.kept_for = job
        for descendant in unfinished:
            if not descendant.ended:
                self._cancel_one(descendant)

    def _state(self, job: Record) -> tuple[str, str]:
        """Return a job's state, and what holds it."""
        if job.state != "ready":
            return job.state, ""
        if self._key_line(job)[0] is not job:
            return "blocked", "key"
        if job.put_off or (job.failure_of and self._is_newer_than_code(job.failure_of)):
            return "delayed", "unreadable" if job.put_off and not self._is_newer_than_code(job) else "version"
        delayed, waits = self.due(job) > self.now, job.journal.waits
        if any(not m.ended for m in self._members(job)) or (delayed and any("batch" in wait for wait in waits)):
            return "waiting", "batch"
        signalled = any(wait.get("signals") or wait.get("topics") or wait.get("ask") for wait in waits)
        if delayed:
            return "delayed", "signal" if signalled else "time"
        if self._management.tenants.is_paused(job.scope):
            return "ready", "tenant_paused"
        return "ready", "hold" if self._management.holds.until(*job.scope) > self.now else ""

    def info(self, job: Record) -> dict[str, Any]:
        self._take_declared_limits(job)
        (state, held_by), due, journal = self._state(job), self.due(job), job.journal
        info = {
            "seq": job.seq,
            "subject": job.subject,
            "state": state,
            "held_by": held_by,
            "held_until": held_by == "hold" and self.date(self._management.holds.until(*job.scope)).isoformat(),
            "published": job.published.isoformat(),
            "scheduled_at": job.headers.get("X-Holdfast-Scheduled-At"),
            "labels": labels_of(job.headers),
            "priority": job.priority,
            "attempts": job.failures + (state in ("running", "done")),
            "max_attempts": job.policy()["attempts"],
            "errors": [{"text": text} for text in job.errors[:-1]]
            + [{"text": text, "fields": job.error_fields} for text in job.errors[-1:]],
            "reason": job.reason,
            "dead_seq": state == "dead" and job.seq,
            "redriven_with": job.redriven_with,
            "waiting_for_signal": next((s for wait in journal.waits for s in wait.get("signals", ())), None),
            "journal": journal.lines and {"lines": b"".join(journal.lines).decode()},
            "unread": journal.count_unread(),
            "asks": not job.ended and journal.asks.describe(self.now, self.date),
            "data": base64.b64encode(job.payload).decode(),
            "result": base64.b64encode(job.result).decode(),
            "due": self.now < due < math.inf and self.date(due).isoformat(),
        }
        info |= {
            name: job.headers.get(f"Holdfast-{name.title()}") for name in ("id", "tenant", "key", "progress", "checkpoint")
        }
        return {name: value for name, value in info.items() if value}

    def date(self, millis: float) -> datetime:
        return self._epoch + timedelta(milliseconds=millis)

    def _millis(self, date: datetime) -> float:
        return (date - self._epoch) / timedelta(milliseconds=1)

    def _after(self, delay: str) -> float:
        return math.inf if delay in ("forever", "never") else self.now + _wire.milliseconds(delay)

    def _store(self, subject: str, headers: dict[str, str], payload: bytes) -> tuple[Record, bool]:
        job = Record(len(self.jobs) + 1, subject, headers, payload, self._after(headers.get("Holdfast-Delay", "0s")), [])
        if priority := self._declared_options(job).get("Holdfast-Priority"):
            headers.setdefault("Holdfast-Priority", priority)
        job.awaited = job.names("Holdfast-After")
        if at := headers.get("Holdfast-Deliver-At"):
            job.due = self._millis(_codec.parse_time(at))
        job.latest = self._after(headers.get("Holdfast-Max-Delay", "never"))
        job.expires = self._after(headers.get("Nats-TTL", "never"))
        if parent := headers.get("Holdfast-Parent"):
            job.parent = self.jobs[int(parent.split(".")[-4]) - 1]
            inherit_labels(headers, job.parent.headers)
        if job.parent and job.parent.held_key and job.parent.held_key == job.scoped("Holdfast-Key"):
            raise Rejection(f"the child has the key of its parent, job {job.parent.seq}: give it another key, or none")
        id_, unique = job.scoped("Holdfast-Id"), job.scoped("Holdfast-Unique")
        unique = unique and (*unique, subject)
        place = ("place", job.names("Holdfast-Batch")[0], at) if (at := headers.get("Holdfast-Position")) else None
        old = self._named.get(place or ()) or self._named.get(id_ or ())
        if old and (old.erased or old.purged or "Holdfast-Reuse-Id" in headers) and old.state in ("dead", "cancelled"):
            old = None
        if old and old is self._named.get(id_ or ()) and old.subject != subject:
            task = old.subject.partition(".")[2]
            raise IdTaken(f'the ID belongs to job {old.seq} of another task, "{task}": give each task its own IDs')
        same = None if old else self._named.get(unique or ())
        if same and not same.ended and "Holdfast-Replace" not in headers:
            old = same
        takes_place = same and same.state == "ready" and not same.finishes
        continues_work = "Holdfast-Parent" in headers or self._batch_rules[job.scope].is_continued_by(headers)
        if not (old or takes_place or continues_work or FAILURE in headers):
            self._management.tenants.admit(job)
        try:
            self._batch_rules[job.scope].admit(headers)
        except Rejection:
            if old:
                return old, True
            raise
        if not old:
            self._add(job, replaced=same)
            self._named.update({name: job for name in (id_, unique) if name})
        elif job.parent:
            old.sharers.append(job.parent)
        if place not in self._named:
            for batch in job.names("Holdfast-Batch"):
                self._batches[job.scope, batch].append(old or job)
        if place:
            self._named[place] = old or job
        return old or job, old is not None

    def _add(self, job: Record, replaced: Record | None) -> None:
        if replaced and replaced.state == "ready" and not replaced.finishes:
            if not replaced.runs and job.latest < math.inf:
                job.latest = min(job.latest, replaced.latest)
            self._end(replaced, "cancelled", "replaced")
        elif replaced and replaced.state == "running":
            replaced.replaced_in_run = True
        elif replaced and not replaced.always_finishes and replaced.journal.waits_endlessly():
            replaced.journal.waits, replaced.due = [], self.now  # it is cancelled when it waits again
        job.due = min(job.due, job.latest)
        self.jobs.append(job)
        self._management.tenants.add(job)
        if job.parent:
            job.parent.children.append(job)
        if key := job.scoped("Holdfast-Key"):
            self._keys[key].append(job)

    def _api(self, verb: str, queue: str, request: dict[str, Any]) -> dict[str, Any]:
        if verb == "SCHEDULE":
            self.schedules.apply(queue, request, self.date(self.now))
            return {}
        if verb == "DECLARE":
            return {"unset_fields": True}
        if verb in VERBS:
            return self._management.answer(verb, queue, request)
        if verb == "RESULTS":
            return self._results((queue, request.get("tenant") or ""), request["batch"])
        if "ask" in request:
            return self._answer_ask(queue, request)
        job = self._named.get(("Holdfast-Id", queue, request.get("tenant", ""), request.get("id", "")))
        if job is None and "id" in request:
            scope = queue, request.get("tenant", "")
            job = next((other for other in self.jobs if other.id == request["id"] and other.scope == scope), None)
        if "unique" in request:
            job = self._named.get(
                ("Holdfast-Unique", queue, request["tenant"], request["unique"], f"{queue}.{request['task']}")
            )
            job = None if job and job.ended else job
        if 0 < request.get("seq", 0) <= len(self.jobs):
            job = self.jobs[request["seq"] - 1]
        if job is None or job.erased or not job.subject.startswith(f"{queue}."):
            return {"error": {"err_code": 10037, "description": "job not found"}}
        if verb == "ERASE":
            return self._management.erase(job)
        if "output_after" in request:
            page = job.output.page(request["output_after"], request.get("output_topics")) | {"seq": job.seq}
            if job.ended or page["lines"]:
                return page | {"end": {"state": job.state}} if job.ended else page
        if "wait" in request and not job.ended:
            raise HoldfastError(f"job {job.seq} has not ended; {self._obstacle(job)}")
        if verb in ("SIGNAL", "RUN") and job.ended and not job.journal.has_had_message(request.get("message_id")):
            raise Rejection("the job has ended")
        if verb == "CANCEL":
            if job.purged and (task := self.handler(job)) and declare_failure_task(task):
                raise Rejection(f"job {job.seq} is purged, so a cancel cannot start its failure task")
            self._cancel(job)
        elif verb == "RUN":
            self._run_now(job, request.get("wait_name"))
        return (job.journal.receive(request, self.now) if verb == "SIGNAL" else {}) | self.info(job)

    def _answer_ask(self, queue: str, request: dict[str, Any]) -> dict[str, Any]:
        if not (parts := re.fullmatch(r"([0-9]+)-[0-9A-Za-z]{16,64}", request["ask"])):
            raise Rejection(f'invalid "ask" "{request["ask"]:.100}": use the ID of an ask')
        job = self.jobs[seq - 1] if 0 < (seq := int(parts[1])) <= len(self.jobs) else None
        if job is None or job.erased or job.scope != (queue, request.get("tenant", job.scope[1])):
            raise AskClosed
        return job.journal.answer(request, self.now, has_ended=job.ended)

    def _obstacle(self, job: Record) -> str:
        for other in [job, *job.descendants()]:
            if other.put_off and not other.ended and (task := self.handler(other)):
                return describe_put_off(describe_job(other.seq, task.name, task.queue.name), other.put_off)
        return "the test client runs jobs only in drain()"

    def _run_now(self, job: Record, name: str | None) -> None:
        if job.state == "running":
            raise Rejection(f"job {job.seq} is running: only a waiting job can be moved")
        waits = sorted(job.journal.waits if self.due(job) > self.now else (), key=lambda wait: wait["until"])
        if name:
            eligible = [wait for wait in waits if wait["name"] == name]
        else:
            eligible = [wait for wait in waits if is_timer(wait) or waits[0]["until"] == math.inf]
        if eligible:
            job.journal.end_wait(eligible[0], self.now)
        elif name:
            raise Rejection(f'the wait "{name}" of job {job.seq} is over, or has not begun, so nothing has changed')
        elif waits:
            problem = f'job {job.seq} waits at "{waits[0]["name"]}", which would time out, so nothing has changed'
            raise Rejection(f"{problem}: send what it waits for, or name that wait to end it")
        job.due, job.awaited = self.now, []

    def _redrive(self, letters: list[Record], request: dict[str, Any]) -> dict[str, Any]:
        def dependencies(job: Record) -> list[Record]:
            return [member for batch in job.names("Holdfast-After") for member in self._batches[job.scope, batch]]

        return MemoryRedrive(self.jobs, dependencies, self._reason_to_skip, self._revive, request, self.now).run(letters)

    def _names_to_claim(self, job: Record) -> list[tuple[str, ...]]:
        """Return the ID and the unique name that a job takes when it is redriven."""
        unique = job.scoped("Holdfast-Unique")
        needs_no_name = job.journal.is_digest or (job.finishes and "Holdfast-Replace" in job.headers)
        if unique and needs_no_name and not self._named[(*unique, job.subject)].ended:
            unique = None  # it runs beside its replacement
        return [name for name in (job.scoped("Holdfast-Id"), unique and (*unique, job.subject)) if name]

    def _reason_to_skip(self, job: Record) -> str | None:
        failure_jobs = (other for other in self.jobs if other.failure_of is job)
        if any(job.saved_lines() or not other.ended or other.has_letter for other in failure_jobs):
            return "failure_task"
        has_lost_id = self._named.get(job.scoped("Holdfast-Id") or (), job) is not job
        return "duplicate" if has_lost_id or any(not self._named[name].ended for name in self._names_to_claim(job)) else None

    def _revive(self, job: Record) -> None:
        """Make a job wait again. A kept job that is no workflow also keeps its delay."""
        if job.journal.lines or not job.kept_for:
            job.due = self.now
        self._named.update(dict.fromkeys(self._names_to_claim(job), job))
        job.state, job.reason, job.failures, job.end_time = "ready", "", 0, math.inf
        job.held, job.started = [], False
        self._management.tenants.add(job)
        if key := job.scoped("Holdfast-Key"):
            self._keys[key].append(job)
        if job.journal.lines:
            job.journal.note(self.now, kind="redrive")

    def _cancel_one(self, job: Record, reason: str = "") -> None:
        if job.lease and job.state == "running":
            job.lease.stop(Cause.CANCELLED)
        self._end(job, "cancelled", reason)

    def _cancel(self, job: Record, reason: str = "") -> None:
        """Cancel a job and its descendants, so that no redrive resumes them."""
        if not job.ended:
            self._cancel_one(job, reason)
        for other in [job, *job.release_descendants(for_good=True)]:
            if not other.ended:
                self._cancel_one(other)
            other.kept_for = None
