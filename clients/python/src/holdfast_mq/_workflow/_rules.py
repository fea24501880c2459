"""The rules of a workflow's run: which outcome the handler sees next, what is saved, and when the job is suspended.

It does no I/O and calls no handler. Unless they say otherwise, its methods are called on one event loop.
"""

import asyncio
import base64
import heapq
import itertools
import math
import random
import secrets
import sys
import uuid
from collections import defaultdict, deque
from dataclasses import replace
from typing import Any, NamedTuple, Protocol

from .._codec._marks import is_marked
from .._codec._shapes import shape_of
from .._journal_link import Released
from .._runtime import _io, _sentry
from .._runtime._io import log
from .._transport._endings import Unreadable
from .._transport._results import lost_result
from .._transport._wire import milliseconds, or_now
from ..errors import Interrupted, PermanentError, Snooze
from ._answer_shape import answer_shape
from ._calls import Durable, Key, Map, Question, Restart, Saved, Step, Wait, encode_error, takes_input
from ._children import check_new_map
from ._failures import describe, failed_steps, follows_failed_step, is_permanent, message_of
from ._fields import ErrorFields
from ._journal import Entry, Journal, dump
from ._journal_link import BatchChanged, JournalLink, TooManyEntries
from ._retries import MAX_HELD_TIME, delay_of, held_wait, is_held

MAX_ESCAPED = 256
"""The most names in an entry of the kind escaped."""
MAX_CAUSES = 16
"""The most inner failures that the failure of a step names."""
LINGER_TIME = 0.02
BUSY_LINGER_TIME = 1.0
POLL_TIME = 1.0
PATIENCE = 5.0  # for a handler that is busy outside a step, and for steps that outlast a successful handler
BUSY = "is busy outside a step while a wait is open, which delays its suspension"
UNSAVED_ERROR = dump(
    {"type": "UnsavedError", "message": "the step failed before the task became a workflow, and its error was not saved"}
)
QUICK_HOLDS = 100
"""Each further hold of a step adds a second to its shortest pause, so that three days of holds fit into a journal."""
MAX_APPEND = 64 << 10
MAX_QUARANTINED = 16 << 10
MAX_TIMERS = 100  # later ones cannot end a suspension
FAILURES_PER_ENTRY = 64
MAX_MAP_FIELDS = 32 << 10  # for the error fields of all failures of one map
# Saved results only spare requests, so they may use no more than a small part of a journal's limits.
MAX_RESULTS, MAX_ALL_RESULTS, MAX_ENTRIES_WITH_RESULTS = 128 << 10, 1 << 20, 2000


class Caller(Protocol):
    """The thread or asyncio task that waits in a durable call."""

    call: Durable

    def start(self) -> None:
        """Run the step's function or enqueue the map's children, and then call `Workflow.report`."""

    def resolve(self, outcome: Entry) -> None: ...

    def cancel(self) -> None:
        """Interrupt the call, because the try of the step around it has ended."""

    def has_lost_race(self) -> bool:
        """Report whether the call waits for a message or an answer that the handler would not get."""


class Handler(Protocol):
    async def catch_up(self) -> None:
        """Wait until the handler has reacted to all that it has seen."""

    def linger_time(self) -> float:
        """Return how long the handler must be silent to count as waiting. It is infinite while it is known to be busy."""

    async def check(self, wait: Wait, entry: Entry) -> None:
        """Raise an error if a received value does not decode."""

    async def park(self) -> bool:
        """Let a busy handler continue for a while after its job's suspension, and report whether it has moved."""

    async def unwind(self) -> None:
        """Interrupt the handler and its open calls. It may be called again."""


class _Try(NamedTuple):
    call: Saved
    result: bytes | BaseException
    took: int


class Workflow:
    def __init__(self, journal: Journal, link: JournalLink, handler: Handler, loop: asyncio.AbstractEventLoop) -> None:
        self._journal, self._link, self._handler, self._loop = journal, link, handler, loop
        self._reached: dict[str, tuple[str, object]] = {}
        self._reachable = journal.reachable()
        outcomes = [entry for entry in self._reachable.values() if entry.is_outcome]
        self._unreached: defaultdict[str, deque[Entry]] = defaultdict(deque)  # by the step around them
        for entry in journal.calls.values():
            if entry.is_outcome and (entry.outer or entry.name in self._reachable):
                self._unreached[entry.outer].append(entry)
        self._newest = next((entry.name for entry in reversed(outcomes) if entry.is_value), None)
        self._last_outcome = next((entry.name for entry in reversed(outcomes) if not entry.outer), None)
        self._last_call = next(reversed(self._reachable), None)
        self._to_replay = deque(entry for entry in outcomes if not entry.outer)  # only for the handler's thread
        self._initial_length = journal.length
        self._has_acted = bool(journal.acted)  # even if that is not saved yet
        self._retries = False  # the job runs again, without the failures that have ended the handler
        self._seen_failures: list[Entry] = []
        self._unreached_waits = deque(journal.checkpoint_waits)
        self._task_failures: dict[str, Entry] = {}  # inferred in each run, and never saved

        # An open call moves through these, in the order that its latest entry determines.
        self._open: dict[str, tuple[Saved, Caller]] = {}
        self._startable: dict[str, Caller] = {}
        self._running: dict[str, float] = {}
        self._finished: deque[_Try] = deque()
        self._unsaved: deque[Entry] = deque()
        self._waiting: dict[str, Entry] = {}
        self._outcomes: list[tuple[int, str]] = []  # a heap
        self._receiving: dict[str, Caller] = {}  # the open calls that wait for messages or answers
        self._paused: dict[str, Entry] = {}  # the waits of those that have lost a race
        self._dropped: set[str] = set()
        self._ask_ids: dict[str, str] = {}  # of the asks that this run may have to close
        self._partners: dict[str, str] = {}  # each open notify step and its ask, in both directions
        self._notify_failures: dict[str, Entry] = {}  # by ask; a final failure is saved only if no answer is stored

        self._changed = asyncio.Event()
        self._moves = 0  # counts the handler's calls, and the outcomes that it has seen
        self._now = _io.loop().time  # a test may freeze the clock of the handler's loop
        self._moved = self._suspended = self._now()
        self._poll_due = -math.inf
        self._append_size = MAX_APPEND
        self._may_wake = self._seems_busy = False
        self._ended = self._stop_noted = False
        self._steps_deadline = math.inf
        self._restart: Restart | None = None
        self._must_return_messages = False
        self._error: BaseException | None = None

    @property
    def replaying(self) -> bool:
        """Whether the handler repeats an earlier run. Changed code may never catch up, so a new entry ends that too."""
        return self._is_behind(self._last_call) and self._journal.length == self._initial_length and not self._ended

    @property
    def calls_reached(self) -> int:
        return len(self._reached)

    @property
    def _working(self) -> bool:
        """Whether a step runs, other than to await a durable call of its own."""
        return bool(self._running) and not self._running.keys() <= {self._reached[name][0] for name in self._open}

    async def run(self) -> BaseException | None:
        """Serve calls until the run is over. Return the exception that replaces the handler's own ending, if any."""
        try:
            await self._serve()
        except (Exception, Interrupted) as error:
            self.fail(error)
        while self._working or self._finished or self._unsaved or self._must_return_messages or self._restart:
            try:
                await self._wind_down()
            except (Exception, Interrupted) as error:
                self.fail(error)
        if self._may_wake and self._seems_busy and not self._link.options.suspend and await self._handler.park():
            await self.wake(certain=True)
        await self._handler.unwind()
        return self._error or (Released("a failed step is tried again") if self._retries else None)

    def has_inner_call(self, outer: str) -> bool:
        """Report, to any thread, whether a step awaits a durable call of its own."""
        return any(self._reached[name][0] == outer for name in self._open.copy())

    def reach(self, call: Saved, outer: str = "", outer_try: object = None) -> Entry | None:
        """Reserve a name, from any thread, and return its entry. Each try of an outer step may use its inner names again."""
        name, owner = call.name, (outer, outer_try)
        if not isinstance(name, str) or not name:
            raise PermanentError(f"the name of a step must be text, not {name!r}")
        if (old := self._reached.get(name)) and (old[0] != outer or old == owner):
            remedy = "use wait_for_any with a new name" if call.kind == "signal" else "in a loop, add the index to it"
            kind = Unreadable if self._is_behind(self._last_call) else PermanentError  # an earlier run got past this place
            raise kind(f"the step name {name!r} is used twice in one run; {remedy}")
        self._reached[name] = owner
        saved = self._journal.calls.get(name)
        if saved and saved.kind != call.kind:
            raise Unreadable(f"{name!r} was saved as a {saved.kind}, but is now a {call.kind}; give it a new name")
        return saved

    def is_next_value(self, call: Saved) -> bool:
        """Report whether the earliest outcome that this run has yet to reach is the value of this call."""
        pending, saved = self._to_replay, self._journal.calls.get(call.name)
        while pending and pending[0].name in self._reached:
            pending.popleft()
        if not pending or pending[0] is not saved or self._ended or self._link.cause:
            return False
        return saved.is_value and saved.kind == call.kind

    def open(self, caller: Caller, outer: str = "", outer_try: object = None) -> None:
        if not self._ended:
            self._begin(caller, outer, outer_try)
        if self._ended and outer in self._running:  # it can no longer finish
            del self._running[outer]
            self._changed.set()

    def _begin(self, caller: Caller, outer: str, outer_try: object) -> None:
        call = caller.call
        self._note_move()
        if isinstance(call, Restart):
            self._restart = call
            self.end(None)
            return
        try:
            if isinstance(call, Wait) and call.kind == "ask":
                saved: Entry | None = self._journal.calls[call.name]
            else:
                saved = self.reach(call, outer, outer_try) or self._infer_task_failure(call)
            if not saved and isinstance(call, Map):
                check_new_map(call, self._link.lease)
        except (PermanentError, Unreadable) as error:
            self.fail(error)
            return
        if not saved:  # in a replay, a parallel branch may reach its saved call only after a failure
            self._save_acted()
        self._open[call.name] = call, caller
        if takes_input(call):
            self._receiving[call.name] = caller
        if isinstance(call, Question) and not (saved and saved.is_outcome):
            self._ask_ids[call.name] = saved.head["ask"] if saved else call.id
        if saved:
            self._place(saved)
        elif isinstance(call, Question):
            shape = answer_shape(call.answer_type)
            entry = _entry(call, "waiting", call.value, ask=call.id, ms=call.ms, accepts=_accepts(call), shape=shape)
            entry.options = _ask_change(call.id, "open")
            self._save(entry)
        elif isinstance(call, Step):
            self._startable[call.name] = caller
        elif isinstance(call, Key):
            self._save(_entry(call, "done", dump(str(uuid.uuid4()))))
        elif isinstance(call, Wait):
            self._save(_entry(call, "waiting", **call.sources(), ms=call.ms))
        else:
            state = "starting" if call.children else "done"
            self._save(_entry(call, state, batch=secrets.token_hex(12), count=len(call.children)))
        if isinstance(call, Step) and call.ask and not (saved and saved.is_outcome):
            self._partners |= {call.name: call.ask.name, call.ask.name: call.name}
            self._open[call.ask.name] = call.ask, caller
            self._receiving[call.ask.name] = caller
            self._place(self._journal.calls[call.ask.name])

    def drop(self, name: str) -> None:
        """Close a call whose task was cancelled."""
        if not self._ended:
            self._note_move()
        self._dropped.add(name)
        if name in self._running:
            self._cancel_inside(name)
        self._close(name)
        self.close_ask(name)

    def _close(self, name: str) -> None:
        """Remove an open call. A notify step and the wait of its ask have one caller, so they end together."""
        for calls in (self._open, self._startable, self._waiting, self._paused, self._receiving, self._notify_failures):
            calls.pop(name, None)
        if partner := self._partners.pop(name, None):
            self._close(partner)

    def close_ask(self, name: str) -> None:
        """Close an ask that the handler no longer awaits. The server opens it again if a later run is suspended on it."""
        if (id := self._ask_ids.pop(name, None)) and not self._ended and not self._link.cause:
            self._save(Entry({}, options=_ask_change(id, "closed")))
            self._changed.set()

    def report(self, call: Saved, result: bytes | BaseException | None) -> None:
        """Take the value or error of a started call, or None if it has neither."""
        now = self._now()
        if isinstance(call, Step) and call.name in self._running and result is not None:
            self._warn_of_passed_steps(call.name)
        if isinstance(call, Step) and call.nests:
            self._cancel_inside(call.name)
        took = int(1000 * (now - self._running.pop(call.name, now)))
        interrupted = self._link.cause or isinstance(self._error, Unreadable)
        if isinstance(result, bytes) or (result is not None and call.name in self._open and not interrupted):
            self._finished.append(_Try(call, result, took))
            self._poll_due = -math.inf  # an event that came while the step ran precedes it
        self._changed.set()

    def end(self, failure: list[str] | None) -> None:
        """Take the names of the failed calls behind the handler's exception, or None after its success."""
        if not self._ended:
            self._ended = True
            self._note_move()
            if failure is None:
                self._save_acted()
                self._steps_deadline = self._now() + PATIENCE
                self._must_return_messages = True
            elif name := next((name for name in failure if name in self._task_failures), None):
                problem = f"the step {name!r} precedes a wait that the job saved as a task, so it replays as failed"
                self.fail(Unreadable(f"{problem}; catch its StepFailedError, or remove the step if it is new"))
            else:
                self._save_escaped(self._with_causes(failure)[:MAX_ESCAPED])

    def fail(self, error: BaseException) -> None:
        """End the run with an error that the handler does not get to catch."""
        self._error, self._restart, self._ended = self._error or error, None, True
        self._must_return_messages = False
        self._changed.set()

    async def wake(self, *, certain: bool = False) -> None:
        """Resume the suspended job, because its handler seems to have been busy.

        A handler that reacts to its own suspension looks the same, except that lingering longer does not help.
        """
        now, journal = self._now(), self._journal
        if self._may_wake and (certain or journal.busy_runs < 2 or now - self._suspended > journal.busy_time / 2):
            self._may_wake = False
            self._link.warn(f"{BUSY}; move that into a step")
            await self._link.wake(now - self._moved)

    async def _serve(self) -> None:
        caught_up = -1
        while not self._ended:
            self._changed.clear()
            if cause := self._link.cause:
                self._note_stop()
                raise Interrupted(cause)
            self._pause_losers()
            if caught_up != self._moves:
                await self._handler.catch_up()
                caught_up = self._moves
            elif self._outcomes:
                await self._deliver()
            elif self._unsaved or (self._waiting and self._now() >= self._poll_due):
                await self._exchange()
            elif self._finished:
                await self._save_tries()
            elif self._link.stopping and self._open and not self._working and self._time_to_suspend() > 0:
                raise Released("the worker is shutting down")
            elif self._startable and not self._link.stopping and self._running.keys() <= self._open.keys():
                self._start_calls()  # only after cancelled steps have returned, as a TaskGroup promises
            elif (left := self._time_to_suspend()) <= 0:
                await self._exchange()
            else:
                await self._pause(min(left, self._poll_due - self._now()) if self._waiting else left)

    async def _wind_down(self) -> None:
        """Take one step towards the end of the run."""
        self._changed.clear()
        if self._link.cause:
            await self._handler.unwind()
        if self._finished:
            await self._save_tries()
        elif self._unsaved:
            await self._exchange()
        elif self._working and (left := self._steps_deadline - self._now()) > 0:
            await self._pause(left)
        elif self._working:
            log.warning("%s has ended before its steps %s, which are not saved", self._link, list(self._running))
            self._running.clear()
        elif self._must_return_messages:
            self._return_messages()
        elif self._restart:
            await self._link.restart(self._restart.payload)

    async def _pause(self, seconds: float) -> None:
        timer = _io.call_later(self._loop, min(max(seconds, 0.001), POLL_TIME), self._changed.set)
        await self._changed.wait()
        timer.cancel()

    def _is_behind(self, name: str | None) -> bool:
        """Report whether this run has yet to begin a call of earlier runs."""
        return name is not None and name not in self._reached

    def _infer_task_failure(self, call: Saved) -> Entry | None:
        """Return the failure of a step that a task has passed on its way to a wait. A checkpoint holds no failures."""
        waits = self._unreached_waits
        while waits and waits[0] in self._reached:
            waits.popleft()
        if not waits or not isinstance(call, Step) or call.name in self._journal.names:
            return None
        head = {"kind": "step", "name": call.name, "state": "failed"}
        failure = self._task_failures[call.name] = Entry(head, UNSAVED_ERROR, order=-sys.maxsize)
        return failure

    def _warn_of_passed_steps(self, name: str) -> None:
        """At the end of a step's try, the steps inside it have been reached too."""
        if isinstance(self._error, Unreadable):  # the job is put off, and repeats nothing
            return
        if self._is_behind(self._last_outcome) and name not in self._journal.names and not self._journal.forgot:
            problem = f"step {name!r} ran although the saved {self._last_outcome!r} was passed over"
            risk = "if a deploy has renamed or added a step, old jobs may repeat work"
            self._link.warn_once("version", f"{problem}; {risk}; raise the option version, and branch on job.version")

    def _note_stop(self) -> None:
        """Find out where a stop has met the handler, before its calls change."""
        if self._link.cause and not self._stop_noted:
            self._stop_noted = True
            if not self._open:
                self._link.note_stop_outside_calls()

    def _note_move(self) -> None:
        self._note_stop()
        self._moves, self._moved = self._moves + 1, self._now()
        self._changed.set()

    def _pause_losers(self) -> None:
        """Leave the loser of a race out of the waits until the handler awaits it again. A suspension then closes its ask."""
        for name, caller in self._receiving.items():
            has_lost = caller.has_lost_race() and name not in self._notify_failures
            if has_lost and name in self._waiting:
                self._paused[name] = self._waiting.pop(name)
            elif not has_lost and name in self._paused:
                self._waiting[name] = self._paused.pop(name)
                self._poll_due = -math.inf

    def _return_messages(self) -> None:
        """Put the messages back that were taken for calls which have never returned. The oldest one must be last."""
        self._must_return_messages = False
        for name, entry in reversed(self._journal.calls.items()):
            if "topic" in entry.head and (name in self._open or name in self._dropped):
                source: dict[str, Any] = {key: entry.head[key] for key in ("topic", "all") if key in entry.head}
                self._save(Entry({"kind": "forget", "name": name, **source}, entry.value))

    def _cancel_inside(self, outer: str) -> None:
        """Cancel the calls that a step's try has left open."""
        inner = [(name, caller) for name, (_, caller) in self._open.items() if self._reached[name][0] == outer]
        for name, caller in inner:
            self.drop(name)
            caller.cancel()
        for name in [name for name in self._ask_ids if self._reached[name][0] == outer]:
            self.close_ask(name)

    def _with_causes(self, failure: list[str]) -> list[str]:
        """Add the inner failures that have ended these steps, without which a retry would fail again."""
        names = list(failure)
        for name in names:
            causes = entry.head.get("after", ()) if (entry := self._journal.calls.get(name)) else ()
            names += [cause for cause in causes if cause not in names]
        return names

    def _start_calls(self) -> None:
        for name, caller in self._startable.items():
            self._running[name] = self._now()
            if ask := self._partners.get(name):  # the code after an ask never runs beside its notify
                self._waiting.pop(ask, None)
                self._paused.pop(ask, None)
            caller.start()
        self._startable.clear()

    def _place(self, saved: Entry) -> None:
        """Move an open call to the stage that follows its saved entry."""
        if saved.is_outcome or isinstance(self._open[saved.name][0], Question):
            self._waiting.pop(saved.name, None)
            heapq.heappush(self._outcomes, (saved.order, saved.name))
        elif saved.state == "starting":
            self._startable[saved.name] = self._open[saved.name][1]
        elif saved.state in ("waiting", "retrying"):
            self._waiting[saved.name], self._poll_due = saved, -math.inf

    async def _deliver(self) -> None:
        """Let the handler see the earliest outcome of its open calls."""
        _, name = self._outcomes[0]
        if name not in self._open:
            heapq.heappop(self._outcomes)
            return
        (call, caller), outcome = self._open[name], self._task_failures.get(name) or self._journal.calls[name]
        if isinstance(call, Map) and call.members is None and outcome.state == "done" and outcome.head.get("count"):
            batch, all_failed = outcome.head["batch"], outcome.head.get("failed") == outcome.head["count"]
            call.members = [] if all_failed else self._journal.members(batch) or (await self._link.results(batch))[0]
        elif self._may_reach_earlier(outcome):
            await self._pause(LINGER_TIME)
        else:
            heapq.heappop(self._outcomes)
            self._note_move()
            self._close(name)
            if outcome.is_outcome:
                self._ask_ids.pop(name, None)
            if outcome.is_failure and name not in self._journal.acted and name not in self._task_failures:
                self._seen_failures.append(outcome)
            caller.resolve(outcome)

    def _may_reach_earlier(self, outcome: Entry) -> bool:
        """Report whether a busy branch may still be on its way to an outcome that was saved before this one."""
        unreached, patient = self._unreached[outcome.outer], self._now() < self._moved + PATIENCE
        while unreached and unreached[0].order < outcome.order:
            if unreached[0].name not in self._reached and patient and (patient := self._handler.linger_time() == math.inf):
                return True
            unreached.popleft()
        return False

    def _time_to_suspend(self) -> float:
        """Return how long to wait before considering a suspension again, or at most 0 if it is due."""
        if not self._waiting or self._startable or self._finished or self._unsaved or self._working:
            return math.inf
        journal, linger, silence = self._journal, self._handler.linger_time(), self._now() - self._moved
        self._seems_busy = linger == math.inf
        if self._seems_busy:
            # A busy branch may be on its way to a saved wait, which a suspension without it would no longer await.
            saved = [self._last_call, *(name for name, entry in self._reachable.items() if not entry.is_outcome)]
            usual = LINGER_TIME if self._link.options.suspend else BUSY_LINGER_TIME
            linger = PATIENCE if any(map(self._is_behind, saved)) else usual
        if journal.busy_time and (journal.busy_runs or not self._reachable.keys() <= self._reached.keys()):
            linger = max(linger, 2 * journal.busy_time)
        return linger - silence

    def _save(self, entry: Entry) -> None:
        if entry.state and (outer := self._reached[entry.name][0]):
            entry.head["in"] = entry.outer = outer
        self._unsaved.append(entry)
        if entry.state in ("waiting", "retrying") and entry.kind != "ask" and entry.name in self._open:
            self._waiting[entry.name] = entry

    def _save_acted(self) -> None:
        if failures := self._seen_failures:
            maps = [{"batch": f.head["batch"], "failed": f.head["failed"]} for f in failures if f.kind == "map"]
            self._save(Entry({"kind": "acted", "names": [f.name for f in failures]}, options={"acted": maps}))
            self._seen_failures = []
            self._has_acted = True

    def _save_escaped(self, names: list[str]) -> None:
        """Save which failures have ended the handler, so that a redrive can tell them from those that it has survived.

        If a redrive has asked to retry them all, the job forgets them and runs again.
        """
        calls = self._journal.calls
        if not names or not self._has_acted or self._link.cause:
            return
        if not all(name in calls and calls[name].retry_if_fatal for name in names):
            self._save(Entry({"kind": "escaped", "names": names}))
            return
        for name in names:
            self._save(Entry({"kind": "forget", "name": name}))
        self._retries = True

    async def _save_tries(self) -> None:
        while self._finished:
            call, result, took = self._finished.popleft()
            saved = self._journal.calls.get(call.name)
            tries = saved.head.get("tries", 0) + 1 if saved else 1
            if not isinstance(call, Step):
                self._save(self._journal.calls[call.name].with_batch("waiting", auto_done=True))
            elif isinstance(result, bytes):
                self._save(_entry(call, "done", result, tries=tries if tries > 1 else None, took=took or None))
            else:
                policy = {**await self._link.policy(), **call.policy}
                entry = _failed_try(call, result, saved or Entry({}), policy, self._link.error_fields)
                if took:
                    entry.head["took"] = took
                if not isinstance(result, Snooze):
                    when = "for good" if entry.is_outcome else f"in try {tries}"
                    _sentry.capture(result)
                    extra = {"mask": self._link.error_fields.options.mask}
                    log.error("the step %r of %s failed %s", call.name, self._link, when, exc_info=result, extra=extra)
                self._save_failed_try(entry)

    def _save_failed_try(self, entry: Entry) -> None:
        """After a try of notify, its ask waits again. After the last try, it only takes an answer that is stored already."""
        ask = self._partners.get(entry.name)
        if ask is None or self._ended:
            self._save(entry)
        elif entry.is_outcome:
            self._notify_failures[ask] = entry
            id = self._journal.calls[ask].head["ask"]
            self._place(Entry({"kind": "ask", "name": ask, "state": "waiting", "ask": id, "ms": 0}))
        else:
            self._save(entry)
            self._place(self._journal.calls[ask])

    async def _exchange(self) -> None:
        """Append unsaved entries. Unless the handler can continue with those, also ask for events, or suspend the job."""
        entries = _take_append(self._unsaved, self._append_size)
        asks = not (self._ended or self._unsaved or any(map(_lets_handler_continue, entries)))
        asked = dict(self._waiting) if asks else {}
        waits = [_wait(self._open[name][0], entry) for name, entry in asked.items()]
        # A handler whose names change from run to run makes no progress.
        progress = any(e.is_value for e in entries) and (self._newest is None or self._newest in self._reached)
        moves, moved = self._moves, self._moved
        try:
            answer = await self._link.append(entries, progress, _nearest(waits), asks and self._time_to_suspend() <= 0)
        except TooManyEntries:
            self._unsaved.extendleft(reversed(entries))
            self._append_size = 0
            return
        except BatchChanged:
            self._await_maps_again(entries)
            raise Released("a failed child was redriven") from None
        except Released:
            self._unsaved.clear()
            self._may_wake, self._suspended, self._moved, self._ended = True, self._now(), moved, True
            if moves != self._moves:
                await self.wake(certain=True)
            raise
        for entry in entries:
            if entry.state and entry.name in self._open:
                self._place(entry)
            elif entry.rejects_answer and entry.name in self._open:  # the ask is announced before it waits again
                heapq.heappush(self._outcomes, (entry.order, entry.name))
        if not waits or self._ended or not self._waiting.keys() <= asked.keys():
            return
        if events := answer.get("events"):
            await self._take_events(events)
        else:
            spans = [w["until"] - answer["now"] if "until" in w else w.get("timeout", math.inf) for w in waits]
            span = max(min(spans), 1) / 1000
            self._poll_due = self._now() + (span if all(map(_is_timer, waits)) else min(span, POLL_TIME))

    def _await_maps_again(self, rejected: list[Entry]) -> None:
        entries = [*rejected, *self._unsaved]
        failures = [self._journal.calls[name] for entry in entries for name in entry.head.get("names", ())]
        self._unsaved = deque(entry for entry in entries if entry.kind == "step")
        self._unsaved.extend(entry.with_batch("waiting") for entry in failures if entry.kind == "map")

    async def _take_events(self, events: list[dict[str, Any]]) -> None:
        """Take the first event, and timeouts that tie with it. Its branch may open a wait that precedes the others."""
        self._poll_due = -math.inf
        self._pause_losers()
        ties = itertools.takewhile(lambda e: e["type"] == "timeout" and e["time"] == events[0]["time"], events[1:])
        for event in [events[0], *ties]:
            if (waiting := self._waiting.pop(event["wait"], None)) is None:
                continue
            call, caller = self._open[waiting.name]
            if isinstance(call, Step):
                self._startable[call.name] = caller
            elif isinstance(call, Map):
                members, pending = await self._link.results(waiting.head["batch"])
                call.members = members
                if not pending:
                    self._save_results(waiting, members)
                for entry in [waiting.with_batch("waiting")] if pending else _map_outcome(waiting, members, call.settled):
                    self._save(entry)
            elif event["type"] == "timeout" and call.name in self._notify_failures:
                self._save(self._notify_failures.pop(call.name))
            elif event["type"] == "timeout":
                entry = _entry(call, "done" if call.kind == "sleep" else "timeout")
                entry.options = _ask_change(waiting.head["ask"], "closed") if call.kind == "ask" else {}
                self._save(entry)
            else:
                assert isinstance(call, Wait)
                await (self._receive_all(call, event) if call.all else self._receive(call, waiting, event))

    def _save_results(self, waiting: Entry, members: list[dict[str, Any]]) -> None:
        """Spare later runs their requests for the results of a map without failures, if those fit."""
        results = [m.get("result") or "" for m in members if m["state"] == "done" and lost_result(m) is None]
        journal, value = self._journal, dump(results)
        room = min(MAX_RESULTS, MAX_ALL_RESULTS - journal.result_bytes, self._link.max_payload // 2)
        if len(results) == waiting.head["count"] and len(value) <= room and journal.length < MAX_ENTRIES_WITH_RESULTS:
            # Release 0.9.0 would take marked fields for set ones. It ignores the other kind, and asks the server.
            kind = "marked_results" if any(is_marked(base64.b64decode(result)) for result in results) else "results"
            self._save(Entry({"kind": kind, "name": waiting.name, "batch": waiting.head["batch"]}, value))

    async def _receive(self, call: Wait, waiting: Entry, event: dict[str, Any]) -> None:
        source, taken, rejected = _receipt(call, event)
        entry = await self._check(call, source, event.get("value"))
        entry.options = taken if entry.is_outcome else rejected
        if not entry.is_outcome and not entry.rejects_answer:
            self._place(waiting)
        self._save(entry)

    async def _receive_all(self, call: Wait, event: dict[str, Any]) -> None:
        """Save the valid messages as one list. Its append also takes the others, so the order of the takes is kept."""
        topic, values = event["name"], []
        for value in event["values"]:
            if (entry := await self._check(call, {"topic": topic}, value)).is_outcome:
                values.append(entry.value or b"null")
            else:
                self._save(entry)
        entry = _entry(call, "done", b"[%b]" % b",".join(values), topic=topic, all=True)
        entry.options = {"take": [{"topic": topic, "seq": event["seq"] + i} for i in range(len(event["values"]))]}
        self._save(entry)

    async def _check(self, call: Wait, source: dict[str, str], encoded: str | None) -> Entry:
        """Return the outcome that a received value makes, or else the entry that quarantines it."""
        value = base64.b64decode(encoded or "")
        entry = _entry(call, "done", value, **source)
        try:
            await self._handler.check(replace(call, all=False), entry)
        except ValueError as error:
            label = source.get("topic") or source.get("signal", call.name)
            result = "leaves it out" if call.all else "waits for a valid one"
            log.warning("%s has quarantined a value for %r, and %s: %s", self._link, label, result, error)
            text = self._link.error_fields.options.mask(str(error))
            head = {"kind": "quarantined", "name": call.name, **source, "error": text[:512]}
            return Entry(head, dump(base64.b64encode(value[:MAX_QUARANTINED]).decode()))
        return entry


def _entry(call: Saved, state: str, value: bytes = b"", /, **fields: object) -> Entry:
    head = {"kind": call.kind, "name": call.name, "state": state, **fields}
    return Entry({key: field for key, field in head.items() if field is not None}, value)


def _accepts(call: Question | Wait) -> list[str] | None:
    return shape_of(call.answer_type).json_kinds()


def _ask_change(id: str, state: str, **fields: object) -> dict[str, list[Any]]:
    return {"asks": [{"id": id, "state": state, **fields}]}


def _receipt(call: Wait, event: dict[str, Any]) -> tuple[dict[str, str], dict[str, list[Any]], dict[str, list[Any]]]:
    """Return the source of an event's value, and the options of the appends that take it and that reject it."""
    name = event["name"]
    if event["type"] == "answer":
        return {"ask": name}, _ask_change(name, "answered"), _ask_change(name, "rejected", accepts=_accepts(call))
    if event["type"] == "message":
        take: dict[str, list[Any]] = {"take": [{"topic": name, "seq": event["seq"]}]}
        return {"topic": name}, take, take
    return {"signal": name}, {}, {"discard": [name]}


def _lets_handler_continue(entry: Entry) -> bool:
    return entry.is_outcome or entry.state == "starting" or entry.kind == "ask" or entry.rejects_answer


def _take_append(unsaved: deque[Entry], most_bytes: int) -> list[Entry]:
    """Take the entries of one append. A large one travels alone, so that its rejection loses no other."""
    entries: list[Entry] = []
    size = 0
    while unsaved:
        size += len(unsaved[0].encode()) + sum(map(len, unsaved[0].options.get("errors", ())))
        if entries and size > most_bytes:
            break
        entries.append(unsaved.popleft())
    return entries


def _failed_try(step: Step, error: BaseException, previous: Entry, policy: dict[str, int], fields: ErrorFields) -> Entry:
    """`held` counts the tries whose errors use no attempt. They are not in `tries`, but lengthen the backoff."""
    value = encode_error(error, fields.options.mask(message_of(error)), fields)
    tries, held = previous.head.get("tries", 0), previous.head.get("held", 0)
    if isinstance(error, Snooze):
        return _entry(step, "retrying", value, tries=tries, held=held or None, ms=milliseconds(or_now(error.delay)))
    text = describe(error, fields.options.mask).decode()
    since = previous.head.get("held_since", previous.time if held else None)
    if is_held(error):
        held += 1
        due = previous.head.get("until", (previous.time or 0) + previous.head.get("ms", 0))
        is_last = since is not None and due - since >= MAX_HELD_TIME and 0 < policy["attempts"] <= held
        text += "\nThe step has been held for 3 days." if is_last else ""
    else:
        tries += 1
        is_last = 0 < policy["attempts"] <= tries
    if step.nests and follows_failed_step(error):
        entry = _entry(step, "failed", value, tries=tries, held=held or None, after=failed_steps(error)[:MAX_CAUSES])
    elif is_permanent(error) or is_last:
        entry = _entry(step, "failed", value, tries=tries, held=held or None)
    else:
        longest = min(policy["base"] << min(tries + held - 1, 40), max(policy["max"], policy["base"]))
        delay = delay_of(error)
        ms = random.randint(longest // 2, longest) if delay is None else milliseconds(delay)
        if is_held(error):
            ms = max(ms, 1000 * (held - QUICK_HOLDS)) if delay is None else held_wait(ms, held)
        entry = _entry(step, "retrying", value, tries=tries, held=held or None, held_since=since, ms=ms)
    entry.options = {"errors": [f"step {step.name!r}: {text}"]}
    return entry


def _failures(members: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return the failed children as the journal keeps them."""
    failures, room = [], MAX_MAP_FIELDS
    for member in (member for member in members if member["state"] != "done"):
        saved = {key: member.get(key, empty) for key, empty in [("position", 0), ("seq", 0), ("state", ""), ("reason", "")]}
        saved["error"] = member.get("error", "").encode()[:512].decode(errors="ignore")
        if (fields := member.get("error_fields")) and (room := room - len(dump(fields))) >= 0:
            saved["error_fields"] = fields
        failures.append(saved)
    return failures


def _map_outcome(waiting: Entry, members: list[dict[str, Any]], settled: bool) -> list[Entry]:
    failures = _failures(members)
    if not failures:
        return [waiting.with_batch("done")]
    if not settled:
        return [waiting.with_batch("failed", dump(failures[:1]), failed=len(failures))]
    *parts, last = [dump(failures[i : i + FAILURES_PER_ENTRY]) for i in range(0, len(failures), FAILURES_PER_ENTRY)]
    fresh = [waiting.with_batch("waiting")] if parts else []  # which drops the parts that a crashed run has left
    outcome = waiting.with_batch("done", last, failed=len(failures))
    return [*fresh, *(waiting.with_batch("part", part) for part in parts), outcome]


def _wait(call: Saved, entry: Entry) -> dict[str, Any]:
    head, wait = entry.head, dict[str, Any](name=call.name)
    if isinstance(call, Map):
        return wait | {"batch": head["batch"]}
    if isinstance(call, Wait):
        wait |= {"ask": head["ask"]} if call.kind == "ask" else call.sources()
    else:
        wait["retry"] = True
    if "until" in head:
        wait["until"] = head["until"]
    elif "ms" in head:
        wait |= {"timeout": head["ms"]} if entry.time is None else {"until": entry.time + head["ms"]}
    return wait


def _is_timer(wait: dict[str, Any]) -> bool:
    return wait.keys().isdisjoint(("signals", "topics", "ask", "batch"))


def _nearest(waits: list[dict[str, Any]]) -> list[dict[str, Any]]:
    timers = sorted((wait for wait in waits if "until" in wait and _is_timer(wait)), key=lambda wait: wait["until"])
    late = {wait["name"] for wait in timers[MAX_TIMERS:]}
    return [wait for wait in waits if wait["name"] not in late]
