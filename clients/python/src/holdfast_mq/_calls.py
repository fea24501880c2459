"""Values of durable calls that applications get. They are defined here because their pickles name this module."""

from typing import Any, NamedTuple

from .errors import JobFailedError, StepFailedError


class Received(NamedTuple):
    """The event that has ended `Job.wait_for_any`. `name` is that of its signal or topic."""

    name: str
    value: Any


class ChildFailedError(StepFailedError, JobFailedError):
    """The failure of a map, which a handler catches as either class."""
