"""Recognizes an agent that a deploy has renamed, by the request with which its run begins."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Container
from typing import NamedTuple

from .._job import Job
from .._transport._endings import Unreadable


def digest(value: object) -> str:
    return hashlib.sha256(json.dumps(value, default=repr, skipkeys=True).encode()).hexdigest()[:16]


def put_off(job: Job, problem: str) -> BaseException:
    """Put the job off, and return the exception that interrupts its handler."""
    return job._durable("step").abort(Unreadable(problem))


class Identity(NamedTuple):
    """What the first step of a run saves as its field `agent`."""

    request: str
    name: str

    def check(self, job: Job, begun: Container[str]) -> None:
        """Put the job off if an agent that has not begun in this run has saved the same request.

        An unknown name alone proves nothing, because a deploy may add an agent, and a parallel one may begin late.
        """
        start = f'{{"agent":["{self.request}",'.encode()
        for entry in job._durable("step").saved_calls.values():
            if entry.value.startswith(start) and (old := json.loads(entry.value)["agent"][1]) not in begun:
                problem = f"the job has saved the calls of the agent {self.name!r} under the name {old!r}"
                raise put_off(job, f"{problem}; keep that name until its jobs have ended")
