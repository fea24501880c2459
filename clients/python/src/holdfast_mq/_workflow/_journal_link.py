"""The replies of a workflow's run, over the channel of a worker or of the test client. Any event loop can use it."""

import asyncio
import base64
import contextlib
import json
import math
from collections.abc import Coroutine, Sequence
from typing import Any, Protocol

from .._codec._json import loads
from .._journal_link import Failure, Released
from .._runtime import _io
from .._transport._endings import Unreadable
from .._transport._endpoint import TENANT, Endpoint
from .._transport._lease import LEASE_LOST, NO_HISTORY, Cause, Lease
from .._transport._replies import TOO_LARGE
from .._transport._results import NOT_STORED, not_stored, too_large
from ..errors import HoldfastError, Interrupted, PermanentError
from ._cache import Lines, journals
from ._channel import STOPS, Channel, ask_within_quota
from ._fields import ErrorFields
from ._journal import Entry, Journal, dump
from ._workflow_options import WorkflowOptions

JOURNAL = "Holdfast-Journal"
VERSION = "Holdfast-Journal-Version"
FAILURE = "Holdfast-Failure"
OUTSIDE_CALLS = (
    " outside any durable call; the handler waits for something else, such as a lock or a concurrency limiter that a "
    "suspended run still holds; use those inside a step"
)


class BatchChanged(Exception):
    """A failed child was redriven before the handler acted on its failure."""


class TooManyEntries(Exception):
    """An append with a step's value was too large, and its entries must be sent one by one."""


class _TooLarge(PermanentError):
    """An append with a step's value exceeds a limit of the server or the connection."""

    def __init__(self, failure: str, problem: str) -> None:
        super().__init__(f"{failure}: {problem}")
        self.problem = problem


def failed_job(lease: Lease) -> dict[str, Any]:
    return dict(json.loads(base64.b64decode(lease.headers[FAILURE])))


class WorkflowTask(Protocol):
    """The part of a task that the runs of its workflow share: the options, and warnings that are logged once."""

    _workflow_options: WorkflowOptions

    @property
    def _error_fields(self) -> ErrorFields: ...
    def _warn_once(self, kind: str, text: str) -> None: ...


class JournalLink:
    def __init__(self, lease: Lease, channel: Channel, endpoint: Endpoint, task: WorkflowTask) -> None:
        self.journal, self.options, self.warn_once = Journal(), task._workflow_options, task._warn_once
        self._lease, self._channel, self._task, self._endpoint = lease, channel, task, endpoint
        self._policy: dict[str, int] = {}
        self._lines = Lines()  # those that the job had at its delivery
        self._warned = False
        self._finishes_by_default = not self.options.on_replace and "Holdfast-Unique" in lease.headers

    def __str__(self) -> str:
        return str(self._lease)

    @property
    def lease(self) -> Lease:
        return self._lease

    @property
    def channel(self) -> Channel:
        return self._channel

    @property
    def key(self) -> tuple[object, int]:
        """Identifies the job within this process."""
        return self._endpoint, self._lease.seq

    @property
    def cause(self) -> str | None:
        """Why the handler must stop now."""
        return self._lease.cause.value if self._lease.cause else None

    @property
    def stopping(self) -> bool:
        """Whether the worker's shutdown has begun."""
        return self._channel.stopping

    @property
    def max_payload(self) -> int:
        return self._endpoint.connection.max_payload

    @property
    def error_fields(self) -> ErrorFields:
        return self._task._error_fields

    def note_stop_outside_calls(self) -> None:
        if self._lease.cause is Cause.TIMEOUT:
            self._lease.timeout_detail = OUTSIDE_CALLS
            self.warn_once("timeout", Cause.TIMEOUT.value + OUTSIDE_CALLS)

    def warn(self, problem: str) -> None:
        if not self._warned:
            self._warned = True
            _io.log.warning("%s %s", self, problem)

    async def load(self) -> None:
        headers = self._lease.headers
        length, _, inline = headers.get(JOURNAL, "0").partition(" ")
        try:
            self.journal.read_checkpoint(base64.b64decode(headers.get("Holdfast-Checkpoint", "")))
            self._lines.add(base64.b64decode(inline))
            if self._lines.count < int(length):
                await _on_io_loop(self._read_lines(int(length)))
            for page in self._lines.pages:
                self.journal.read(page)
        except (ValueError, TypeError, KeyError) as error:
            raise Unreadable(f"the job's saved steps are not readable; redrive it with a restart: {error!r}") from None

    async def _read_lines(self, length: int) -> None:
        request = b"+READ %d whole" if self._endpoint.stores_unset else b"+READ %d"
        if (cached := journals.take(self.key)) and cached.count <= length:
            page, last = await self._read(request % (cached.count - 1)), cached.last
            if page.startswith(last):  # a line has its time, so the cached lines are the start of this journal
                cached.add(page[len(last) :])
                self._lines = cached
        while self._lines.count < length:
            if not (page := await self._read(request % self._lines.count)):
                raise HoldfastError(f"the job's journal ends after {self._lines.count} of {length} entries")
            self._lines.add(page)

    async def load_failure(self) -> Failure:
        """Read the job that has failed."""
        job, journal = failed_job(self._lease), Journal()
        with contextlib.suppress(ValueError, TypeError, KeyError):  # another kind of worker may save anything
            while page := await self._read(b"+READ %d failure" % journal.length):
                journal.read(page)
        steps, children = journal.values(), {}
        for entry in journal.maps():
            members = await self._failed_children(journal, entry)
            done = {member.get("position", 0): _result_or_none(member) for member in members if member["state"] == "done"}
            if len(done) == entry.head.get("count", 0):
                steps[entry.name] = list(done.values())
            elif entry.state != "done" or entry.is_failure:  # else its results are gone, and it stays None
                children[entry.name] = done  # a settled map also keeps its list of failures in the steps
        state, reason, error = (job.get(name, "") for name in ("state", "reason", "error"))
        return Failure(job["task"], job["seq"], job.get("id") or None, state, reason, error, steps, children)

    async def _failed_children(self, journal: Journal, entry: Entry) -> list[dict[str, Any]]:
        """Like `results`, for a map of the failed job. It needs no permission beyond the ack subject."""
        members, position = journal.members(entry.head["batch"]) or [], 0
        if members or not entry.head.get("count"):
            return members
        while True:
            answer = await _on_io_loop(self._send(b"+RESULTS %d %b" % (position, entry.head["batch"].encode()), False))
            if answer.startswith(b"-ERR bad batch"):  # no results are kept
                return []
            if not answer.startswith(b"+RESULTS "):
                raise HoldfastError(f"the children of the map {entry.name!r} were not read: {answer!r}")
            page = json.loads(answer.partition(b" ")[2])
            members += page.get("results") or ()
            if not (position := page.get("next", 0)):
                return members

    async def append(
        self, entries: list[Entry], progress: bool, waits: list[dict[str, Any]], suspend: bool
    ) -> dict[str, Any]:
        """Save entries, and return the answer for the waits. Raise `Released` if the job is now suspended."""
        body = b"+AWAIT " + dump({"suspend": suspend, "waits": waits}) if waits else b""
        lines = [entry for entry in entries if entry.head]
        if entries:
            options: dict[str, Any] = {"at": self.journal.length, "count": len(lines), "progress": progress}
            options |= self._version() | ({"children": "cancel"} if self._cancels_children() else {})
            if self.options.on_replace == "finish":
                options["on_replace"] = "finish"
            for entry in entries:
                if entry.kind == "step":
                    entry.value = self._endpoint.storable(entry.value)
                if self._finishes_by_default and entry.kind in ("step", "map"):
                    entry.head["auto_finish"] = True
                for name, items in entry.options.items():
                    options.setdefault(name, []).extend(items)
            body = b"+JOURNAL %b\n%b%b" % (dump(options), b"".join([entry.encode() for entry in lines]), body)
        keep = [entry.name for entry in entries if entry.kind == "step" and entry.is_value]
        failure = f"{lines[-1].name!r} was not saved" if lines else "a wait failed"
        try:
            answer = await self._ask(body, failure, suspend, keep)
        except Released:
            _io.loop().call_soon_threadsafe(journals.put, self.key, self._lines)
            raise
        except Interrupted:
            self.journal.length += len(lines)  # the server keeps them for a failure task
            raise
        except _TooLarge as error:
            if len(entries) > 1:
                raise TooManyEntries from None
            if entries[0].value.startswith(NOT_STORED):
                raise PermanentError(str(error)) from None
            # The step has run, and must not run again.
            is_full = "a journal may have" in error.problem
            entries[0].value = not_stored(error.problem) if is_full else too_large(entries[0].value)
            return await self.append(entries, progress, waits, suspend)
        parsed = json.loads(answer.partition(b" ")[2])
        events: dict[str, Any] = parsed if waits else {"saved": parsed}
        for entry in lines:
            entry.time = events["saved"]
            self.journal.add(entry)
        return events

    async def policy(self) -> dict[str, int]:
        if not self._policy:
            self._policy = json.loads((await self._ask(b"+POLICY", "the retry settings were not read")).partition(b" ")[2])
        return self._policy

    async def results(self, batch: str) -> tuple[list[dict[str, Any]], bool]:
        return await _on_io_loop(self._endpoint.results(batch, self._lease.headers.get(TENANT)))

    async def restart(self, payload: bytes) -> None:
        payload = self._endpoint.storable(payload)
        await self._ask(b"+RESTART %b\n%b" % (dump(self._next_round()), payload), "the job was not restarted", True, ())

    def done(self, result: bytes) -> bytes:
        """Return the reply that finishes the job. The server may restart a digest even without `on_unread`."""
        given = {"on_unread": self.options.on_unread} | self._next_round()
        options = {name: value for name, value in given.items() if value}
        return b"+DONE " + dump(options) + (result and b"\n" + result)

    async def wake(self, busy_time: float) -> None:
        await _on_io_loop(self._channel.ask(self._lease, b"+WAKE %d" % max(math.ceil(1000 * busy_time), 1)))

    def _cancels_children(self) -> bool:
        """The server remembers the option. The default goes only with a job's first call, so a job keeps its rule."""
        return self.options.children == "cancel" if self.options.children else not self.journal.calls

    def _version(self) -> dict[str, Any]:
        return {"version": self.options.version} if self.options.version else {}

    def _next_round(self) -> dict[str, Any]:
        return {"signals": self.journal.consumed_signals()} | self._version()

    async def _read(self, body: bytes) -> bytes:
        return (await self._ask(body, "the journal was not read")).partition(b"\n")[2]

    async def _ask(self, body: bytes, failure: str, releases: bool = False, keep: Sequence[str] | None = None) -> bytes:
        answer = await _on_io_loop(self._send(body, releases, keep))
        if answer.startswith(b"+"):
            return answer
        if answer == b"-ERR batch changed":
            raise BatchChanged
        problem = {
            TOO_LARGE: f"{len(body)} bytes are too large for the connection's max_payload; save a reference instead",
            NO_HISTORY: f"the queue has no history; run `holdfast queue edit {self._endpoint.name} --history`",
        }.get(answer, answer.decode(errors="replace").removeprefix("-ERR "))
        if keep and answer.startswith(TOO_LARGE):
            raise _TooLarge(failure, problem)
        raise PermanentError(f"{failure}: {problem}")

    async def _send(self, body: bytes, releases: bool, keep: Sequence[str] | None = None) -> bytes:
        lease = self._lease
        answer = await ask_within_quota(self._channel, lease, body, keep=keep)
        # The repeat of a suspension finds its lease lost.
        if releases and (not answer or (answer == LEASE_LOST and lease.cause is not Cause.TIMEOUT)):
            self._channel.release(lease)
            raise Released("the job is suspended")
        if cause := STOPS.get(answer):
            lease.stop(cause)
            raise Interrupted(self.cause)
        return answer


def _result_or_none(member: dict[str, Any]) -> Any:
    """A result that is not JSON must not keep the failure task from undoing the rest."""
    try:
        return loads(base64.b64decode(member.get("result") or ""))
    except ValueError:
        return None


async def _on_io_loop[T](work: Coroutine[Any, Any, T]) -> T:
    return await (work if asyncio.get_running_loop() is _io.loop() else _io.acall(work))
