"""Recognizes an agent that a deploy has renamed, so that its job repeats no call."""

import asyncio
import hashlib
import json
import re
import weakref
from collections import Counter
from typing import NamedTuple

from .._job import Job
from .._transport._endings import Unreadable

POLLS, POLL_TIME = 20, 0.05  # a parallel agent must begin before the workflow has made no call for one second
_FIRST_STEP = re.compile(rb'\{"agent":\["[0-9a-f]{16}",')


def digest(value: object) -> str:
    return hashlib.sha256(json.dumps(value, default=repr, skipkeys=True).encode()).hexdigest()[:16]


def put_off(job: Job, problem: str) -> BaseException:
    """Put the job off, and return the exception that interrupts its handler."""
    return job._durable("step").abort(Unreadable(problem))


class Identity(NamedTuple):
    """What the first step of a run saves as its field `agent`."""

    input: str
    name: str
    number: int
    """Counts the runs under that name, from 1."""

    async def check(self, job: Job, prefix: str, parent: str, begun: Counter[str]) -> None:
        """Put the job off if the run at `prefix` is new, and may repeat a saved run that does not begin.

        That is a run with the same input, or a run of another agent that has called a tool. `parent` is the prefix of the
        runs that `begun` counts. They get time to begin, because a parallel agent may begin late.
        """
        saved = _saved_runs(job)
        if any(step.startswith(prefix) for step in saved):
            return
        passed = [
            run for step, run in saved.items() if begun[run.name] < run.number and self._repeats(job, run, step, parent)
        ]
        workflow, polls = job._durable("step"), 0
        while old := next((run for run in passed if begun[run.name] < run.number), None):
            if polls == POLLS:
                problem = f"the new agent {self.name!r} would run in place of the saved agent {old.name!r}"
                remedy = "keep that agent's name and place, or raise the workflow's version and branch on job.version"
                raise put_off(job, f"{problem}; {remedy}")
            reached = workflow.calls_reached
            await asyncio.sleep(POLL_TIME)
            polls = polls + 1 if workflow.calls_reached == reached else 0

    def _repeats(self, job: Job, old: Identity, first_step: str, parent: str) -> bool:
        if old.input == self.input:
            return True
        prefix = f"{parent}{old.name}#{old.number}/" if old.number > 1 else f"{parent}{old.name}/"
        if old.name == self.name or not first_step.startswith(prefix):
            return False
        # The label of a tool's step or ask has a colon. A tool that waits has saved only the calls inside its step.
        calls = job._durable("step").saved_calls.values()
        names = (name for entry in calls for name in (entry.name, entry.outer))
        return any(name.startswith(prefix) and ":" in name.removeprefix(prefix) for name in names)


_runs_of_jobs: weakref.WeakKeyDictionary[Job, dict[str, Identity]] = weakref.WeakKeyDictionary()


def _saved_runs(job: Job) -> dict[str, Identity]:
    """Return the runs that the journal had when the job first needed them, by their first steps."""
    if job not in _runs_of_jobs:
        calls = job._durable("step").saved_calls.values()
        first_steps = (entry for entry in calls if _FIRST_STEP.match(entry.value))
        _runs_of_jobs[job] = {entry.name: Identity(*json.loads(entry.value)["agent"]) for entry in first_steps}
    return _runs_of_jobs[job]
