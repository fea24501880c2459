"""Finds what earlier runs did with the tool calls of the model's latest reply. A deploy may have changed the tools."""

import math
from typing import NamedTuple

from ._identity import put_off
from ._steps import AgentRun


class Past(NamedTuple):
    """The positions in the journal of a call's next ask and its next step. A missing one is infinite."""

    ask: float
    step: float

    @property
    def was_asked(self) -> bool:
        return self.ask < math.inf

    @property
    def needs_approval(self) -> bool | None:
        """Whether the ask came before the step, or None if the journal has neither."""
        return None if self.ask == self.step else self.ask < self.step


def ask_label(call_id: str) -> str:
    return f"approve:{call_id}"


def past_of(run: AgentRun, call_id: str, step_label: str) -> Past:
    """A step also counts if it has saved only the calls inside it."""
    calls, name = run.job._durable("step").saved_calls, run.branch.peek_name(step_label)
    prefix = f"{name}/"
    inner = (entry for entry in calls.values() if entry.outer == name or entry.name.startswith(prefix))
    ask, step = calls.get(run.asker.peek_name(ask_label(call_id))), calls.get(name) or next(inner, None)
    next_reply = calls.get(run.branch.peek_name("model"))  # it may use the call's ID again
    end = next_reply.order if next_reply else math.inf
    return Past(*(entry.order if entry and entry.order < end else math.inf for entry in (ask, step)))


def missing_tool(run: AgentRun, tool: str) -> BaseException:
    problem = f"the job has called the tool {tool!r}, which the agent {run.branch.prefix[:-1]!r} no longer has"
    return put_off(run.job, f"{problem}; keep the tool under that name until its jobs have ended")


def changed_tool(run: AgentRun, tool: str) -> BaseException:
    problem = f"the tool {tool!r} of the agent {run.branch.prefix[:-1]!r} rejects the arguments of a saved call"
    return put_off(run.job, f"{problem}; accept the old arguments until its jobs have ended")
