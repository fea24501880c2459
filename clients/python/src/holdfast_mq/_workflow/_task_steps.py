"""The durable calls of a plain task, which use its checkpoint: errors are not saved, and waits happen one at a time."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Coroutine, Iterator
from contextvars import ContextVar
from typing import Any, TypeVar

from .. import _codec
from .._runtime import _io
from .._transport._wire import duration
from ..errors import HoldfastError, PermanentError
from ._calls import Durable, Map, Saved, Step, Wait, inside_step, misfit
from ._children import Children
from ._journal import Entry, dump
from ._steps import Steps

T = TypeVar("T")

_in_step: ContextVar[TaskSteps | None] = ContextVar("holdfast_step", default=None)


class TaskSteps:
    def __init__(self, steps: Steps, children: Children, warn: Callable[[str], None]) -> None:
        self._steps, self._children, self._warn = steps, children, warn
        self._failed = False
        self._waits: list[str] = []

    def call(self, durable: Durable) -> Any:
        with self._opening(durable) as call:
            if isinstance(call, Wait):
                return _decode(call, _io.call(self._wait(call)))
            with self._executing() as token:
                if isinstance(call, Map):
                    entry = _io.call(self._steps.begin_map(call.name, len(call.children), token))
                    if entry["state"] == "starting":
                        self._children.enqueue(call, entry)
                elif saved := _io.call(self._steps.begin(call.name, "step", token, nested=_in_step.get() is self)):
                    entry = saved
                else:
                    with self._inside_step():
                        entry = _step_entry(call, call.call_function(self._steps))
                    _io.call(self._steps.save(entry))
            if isinstance(call, Map) and entry["count"]:
                call.members = _io.call(self._steps.join(entry))
            return _decode(call, entry)

    async def acall(self, durable: Durable) -> Any:
        with self._opening(durable) as call:
            if isinstance(call, Wait):
                return _decode(call, await _uninterrupted(self._wait(call)))
            with self._executing() as token:
                if isinstance(call, Map):
                    entry = await _io.acall(self._steps.begin_map(call.name, len(call.children), token))
                    if entry["state"] == "starting":
                        await self._children.aenqueue(call, entry)
                elif saved := await _io.acall(self._steps.begin(call.name, "step", token, nested=_in_step.get() is self)):
                    entry = saved
                else:
                    with self._inside_step():
                        entry = _step_entry(call, await call.await_function(self._steps))
                    await _uninterrupted(self._steps.save(entry))
            if isinstance(call, Map) and entry["count"]:
                call.members = await _uninterrupted(self._steps.join(entry))
            return _decode(call, entry)

    def abort(self, error: BaseException) -> BaseException:
        return error

    @contextlib.contextmanager
    def _opening(self, call: Durable) -> Iterator[Saved]:
        """Reject what only a workflow can do, and warn of what only a workflow does right."""
        match call:
            case Step() if not call.policy:
                pass
            case Wait(kind="sleep" | "signal") | Map(settled=False):
                if _in_step.get() is self:
                    raise inside_step(call.name)
                self._waits.append(call.name)
            case _:
                features = "retrying, receive, wait_for_any, restart and settled=True"
                raise PermanentError(f"{features} need a workflow; declare the handler with @queue.workflow")
        if self._failed:
            self._warn("goes on after a failed step, which a later run may see succeed")
        if len(self._waits) > 1:
            self._warn("opens two waits at once, which happen one after the other")
        try:
            yield call
        except Exception:
            self._failed = True
            raise
        finally:
            if not isinstance(call, Step):
                self._waits.remove(call.name)

    async def _wait(self, call: Wait) -> dict[str, Any]:
        timeout = "forever" if call.ms is None else duration(call.ms / 1000)
        if call.kind == "signal":
            return await self._steps.wait_for(call.name, timeout)
        await self._steps.sleep(call.name, timeout)
        return {}

    @contextlib.contextmanager
    def _executing(self) -> Iterator[object]:
        token = object()
        try:
            yield token
        finally:
            _io.loop().call_soon_threadsafe(self._steps.end, token)

    @contextlib.contextmanager
    def _inside_step(self) -> Iterator[None]:
        previous = _in_step.set(self)
        try:
            yield
        finally:
            _in_step.reset(previous)


async def _uninterrupted(work: Coroutine[Any, Any, T]) -> T:
    """Let a write finish even if the handler is cancelled, so that a later write cannot overtake it."""
    return await asyncio.shield(asyncio.wrap_future(_io.submit(work)))


def _step_entry(step: Step, value: object) -> dict[str, Any]:
    return {"name": step.name, "kind": "step", **_codec.to_checkpoint(step.encode(value, subclasses=True))}


def _decode(call: Saved, saved: dict[str, Any]) -> Any:
    try:
        return call.decode(Entry(saved, dump(saved.get("value"))))
    except (ValueError, HoldfastError) as error:
        raise misfit(call.name, error) from None
