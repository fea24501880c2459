"""Values of a workflow's run that applications get. They are defined here because their pickles name this module."""

from dataclasses import dataclass, field
from typing import Any

from .errors import Interrupted


@dataclass(frozen=True)
class Failure:
    """The job whose end has enqueued a failure task."""

    task: str
    seq: int
    id: str | None
    state: str
    """Either dead or cancelled."""
    reason: str
    """The server's reason, such as term, ack_wait or expired."""
    error: str
    """The error of its last attempt, if any."""
    steps: dict[str, Any]
    """The saved values by name, as plain JSON. Steps that failed or did not finish are missing.

    A map is here, with the list of its results, if all its children are done.
    """
    children: dict[str, dict[int, Any]] = field(default_factory=dict)
    """For each other map, the results of the children that are done, by their position."""

    def __setstate__(self, state: dict[str, Any]) -> None:
        vars(self).update({"children": {}} | state)  # a pickle of release 0.5.0 lacks it


class Released(Interrupted):
    """The run is over, and the job continues in a later one without using an attempt."""
