"""Recognizes an agent that a deploy has renamed, by the input of its run."""

from __future__ import annotations

import asyncio
import hashlib
import json
from collections import Counter
from typing import NamedTuple

from .._job import Job
from .._transport._endings import Unreadable

POLLS, POLL_TIME = 20, 0.05  # a parallel agent has one second to begin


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

    async def check(self, job: Job, prefix: str, begun: Counter[str]) -> None:
        """Put the job off if the run at `prefix` is new, and a saved run with the same input does not begin.

        An unknown name alone proves nothing, because a deploy may add an agent, and a parallel one may begin late.
        """
        start = f'{{"agent":["{self.input}",'.encode()
        entries = [entry for entry in job._durable("step").saved_calls.values() if entry.value.startswith(start)]
        if any(entry.name.startswith(prefix) for entry in entries):
            return
        saved = [Identity(*json.loads(entry.value)["agent"]) for entry in entries]
        polls = 0
        while old := next((run for run in saved if begun[run.name] < run.number), None):
            if polls == POLLS:
                problem = f"the job has saved the input of the agent {self.name!r} under the name {old.name!r}"
                remedy = "keep that name, or raise the workflow's version and branch on job.version"
                raise put_off(job, f"{problem}; {remedy}")
            polls += 1
            await asyncio.sleep(POLL_TIME)
