"""Tells a line of output which step has emitted it."""

from contextvars import ContextVar

from .._transport._lease import Lease
from ._journal import dump

_current: ContextVar[StepTry | None] = ContextVar("holdfast_try", default=None)


class StepTry:
    """Surrounds one call of a step's function, and withdraws its values if it fails."""

    ended = emitted = timed_out = False

    def __init__(self, lease: Lease, name: str) -> None:
        self.lease, self.name = lease, name

    def __enter__(self) -> StepTry:
        self._outer = _current.get()
        _current.set(self)
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        self.ended = True
        if _current.get() is self:  # the garbage collector closes an abandoned coroutine in any context
            _current.set(self._outer)
        if error_type:
            self.withdraw()

    def withdraw(self) -> None:
        if self.emitted and self.lease.output:
            self.lease.output.add(dump({"type": "void", "step": self.name}), droppable=False)
        self.emitted = False


def current_try(lease: Lease) -> StepTry | None:
    """Return the innermost try of this run from which the caller descends."""
    step = _current.get()
    return step if step and step.lease is lease else None
