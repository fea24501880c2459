"""Runs the calls of an agent as steps, under names that are the same in every run of the job."""

import contextlib
import hashlib
import weakref
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

from .._ask import Ask
from .._current import current_job
from .._job import Job
from .._transport._results import MAX_VALUE
from .._transport._wire import Duration, seconds
from .._worker._output import check_topic
from .._workflow._calls import Step
from .._workflow._journal import dump
from .._workflow._scope import current_try
from ..errors import InvalidError, PermanentError
from ._context import Changes, snapshot
from ._identity import Identity, digest

MAX_NAME = 200  # bytes; an ask adds a suffix
MAX_ERROR_TEXT = 8 << 10  # characters

Notify = Callable[[Ask], object]


class NotDurableError(InvalidError, PermanentError):
    """An agent uses a feature that a replay would repeat or lose."""


def not_durable(feature: str, remedy: str) -> NotDurableError:
    return NotDurableError(f"Holdfast cannot make {feature} durable; {remedy}")


@dataclass(frozen=True)
class Settings:
    """The options that both adapters take."""

    topic: str | None = None
    approval_timeout: Duration | None = None
    notify: Notify | None = None

    def __post_init__(self) -> None:
        if self.topic is not None:
            check_topic(self.topic)
        if self.approval_timeout not in (None, "forever"):
            seconds(self.approval_timeout)
        if self.notify is not None and not callable(self.notify):
            raise InvalidError(f"notify must be a function that takes an Ask, not {self.notify!r}")

    def inside(self, outer: Settings | None) -> Settings:
        """A sub-agent asks like the agent that runs it, but its text is not for the user."""
        if outer is None:
            return self
        return Settings(
            self.topic,
            outer.approval_timeout if self.approval_timeout is None else self.approval_timeout,
            self.notify or outer.notify,
        )


@dataclass
class Branch:
    """A sequence of calls. A name depends only on the earlier calls of its branch, whatever runs beside that."""

    prefix: str
    counts: Counter[str] = field(default_factory=Counter)
    memo: dict[str, Any] = field(default_factory=dict)
    parent: Branch | None = None
    label: str = ""
    identity: Identity | None = None
    """It is set until a step has saved it."""

    def identify(self, input: object) -> None:
        """Make the branch's next step save the run's input, or notice that another name has saved it."""
        assert self.parent
        self.identity = Identity(digest([self.parent.prefix, input]), self.label, self.parent.counts[self.label])

    def next_name(self, label: str) -> str:
        name = self.peek_name(label)
        self.counts[label] += 1
        return name

    def peek_name(self, label: str) -> str:
        name = self.prefix + label + (f"#{self.counts[label] + 1}" if self.counts[label] else "")
        data = name.encode(errors="replace")
        if len(data) <= MAX_NAME:
            return name
        return f"{data[: MAX_NAME - 17].decode(errors='ignore')}~{hashlib.sha256(data).hexdigest()[:16]}"


@dataclass(frozen=True)
class AgentRun:
    job: Job
    settings: Settings
    branch: Branch
    owner: object
    """The try of a step in which the run has begun, or else the job."""
    asker: Branch
    """The branch that asks for the run's approvals."""


_current: ContextVar[AgentRun | None] = ContextVar("holdfast_agent", default=None)
_branches: weakref.WeakKeyDictionary[object, Branch] = weakref.WeakKeyDictionary()  # by owner
_changes: weakref.WeakKeyDictionary[Job, Changes] = weakref.WeakKeyDictionary()


def workflow_job() -> Job | None:
    job = current_job()
    return job if job and job.task._is_workflow else None


def current_run() -> AgentRun | None:
    """Return the innermost durable run of an agent."""
    run = _current.get()
    return run if run and run.job is current_job() else None


def in_step(job: Job) -> bool:
    return current_try(job._lease) is not None


def current_branch(job: Job) -> Branch:
    """Each try of a step is a branch, because a replay skips the calls inside a saved step."""
    step, run = current_try(job._lease), current_run()
    owner = step or job
    if run and run.owner is owner:
        return run.branch
    return _branches.setdefault(owner, Branch(f"{step.name}/" if step else ""))


@contextlib.contextmanager
def agent_run(job: Job, label: str, settings: Settings, *, asker: Branch | None = None) -> Iterator[Branch]:
    """Surround the run of an agent, which is a branch of its own."""
    if not job.task._signature.is_async:
        raise not_durable("run_sync, or any run in a `def` handler,", "await the run in an `async def` handler")
    outer, parent = current_run(), current_branch(job)
    branch = Branch(f"{parent.next_name(label)}/", parent=parent, label=label)
    settings = settings.inside(outer.settings if outer else None)
    token = _current.set(AgentRun(job, settings, branch, current_try(job._lease) or job, asker or branch))
    try:
        yield branch
    finally:
        _current.reset(token)


def warn_in_plain_task() -> None:
    if job := current_job():
        problem = "a durable agent runs in a plain task, which saves none of its calls"
        job.task._warn_once("agent", f"{problem}; declare the handler with queue.workflow")


@contextlib.contextmanager
def tool_call(job: Job, *, in_thread: bool) -> Iterator[None]:
    """Surround the call of a tool, so that the undo of a purge does not repeat one that has finished in its thread."""
    job._lease.tool_threads += in_thread
    try:
        yield
    finally:
        job._lease.tool_threads -= in_thread


def too_large_for_model(size: int, error_text: str | None) -> str:
    """Return the error that the model gets in place of a tool's outcome which cannot be saved."""
    if error_text is not None:
        return f"{error_text[:MAX_ERROR_TEXT]}…"
    return f"The tool ran, but its result of {size} bytes exceeds the limit of 4 MiB. Ask for less data."


async def step(
    job: Job,
    label: str,
    body: Callable[[], Awaitable[Any]],
    *,
    context: object = None,
    attempts: int | None = None,
    if_too_large: Callable[[Any, int], Any] | None = None,
) -> Any:
    """Return the plain JSON that `body` has returned, and give `context` the changes that it has made.

    `if_too_large` gets a value that cannot be saved and its size, and returns the value that takes its place.
    """
    branch = current_branch(job)
    name, identity = branch.next_name(label), branch.identity
    changes = _changes.setdefault(job, Changes())
    before: dict[Any, Any] | None = None

    async def one_try() -> Any:
        nonlocal before
        if identity and branch.parent:
            await identity.check(job, branch.prefix, branch.parent.prefix, branch.parent.counts)
        if before is None:  # the changes of failed tries stay in the context
            before = snapshot(context)
        value = await body()
        changed = changes.since(before, context, name)
        outcome = (
            ({"agent": list(identity)} if identity else {}) | {"value": value} | ({"context": changed} if changed else {})
        )
        if if_too_large and (size := len(dump(outcome))) > MAX_VALUE:
            outcome["value"] = if_too_large(value, size)
        return outcome

    policy = {"attempts": attempts} if attempts else {}
    saved = await job._acall(Step(name, one_try, job.task._signature.guard, policy, nests=True))
    branch.identity = None
    changes.restore(saved.get("context", []), context)
    return saved["value"]
