"""The application's functions that run before a process takes jobs, and after its last job."""

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field

from .._codec import signature_of
from .._runtime._io import log
from .._runtime._threads import relay_future
from ..errors import InvalidError

STOP_HOOK_TIME = 30.0

Hook = Callable[[], object]
LoopChoice = Callable[[], asyncio.AbstractEventLoop]


def check_hook(hook: Hook) -> Hook:
    if not callable(hook) or inspect.isgeneratorfunction(inner := inspect.unwrap(hook)) or inspect.isasyncgenfunction(inner):
        raise InvalidError(f"a hook must be a `def` or `async def` function without `yield`, not {hook!r}")
    try:
        signature_of(hook, follow_wrapped=False).bind()
    except TypeError as error:
        raise InvalidError(f"the hook {_name(hook)} is called without arguments: {error}") from None
    except ValueError:  # some built-in functions have no signature
        pass
    return hook


@dataclass
class Hooks:
    start: list[Hook] = field(default_factory=list)
    stop: list[Hook] = field(default_factory=list)

    @classmethod
    def merge(cls, parts: Iterable[Hooks]) -> Hooks:
        """Return the hooks of several queues, with each function once."""
        merged = cls()
        for part in parts:
            merged.start += [hook for hook in part.start if hook not in merged.start]
            merged.stop += [hook for hook in part.stop if hook not in merged.stop]
        return merged

    def run_start(self, choose_loop: LoopChoice) -> None:
        for hook in self.start:
            _call(hook, choose_loop, None)

    def run_stop(self, choose_loop: LoopChoice, *, loop_hung: bool) -> None:
        for hook in reversed(self.stop):
            try:
                if loop_hung and inspect.iscoroutinefunction(hook):
                    log.error("the stop hook %s is skipped, because the event loop is blocked", _name(hook))
                else:
                    _call(hook, choose_loop, STOP_HOOK_TIME)
            except Exception:
                log.exception("the stop hook %s failed", _name(hook))

    async def arun_start(self) -> None:
        for hook in self.start:
            await _acall(hook)

    async def arun_stop(self) -> None:
        for hook in reversed(self.stop):
            try:
                await asyncio.wait_for(_acall(hook), STOP_HOOK_TIME)
            except Exception:
                log.exception("the stop hook %s failed", _name(hook))


def _call(hook: Hook, choose_loop: LoopChoice, timeout: float | None) -> None:
    async def wait(result: Awaitable[object]) -> None:
        await result

    if inspect.isawaitable(result := hook()):
        future = relay_future(asyncio.run_coroutine_threadsafe(wait(result), choose_loop()))
        try:
            future.result(timeout)
        finally:
            future.cancel()


async def _acall(hook: Hook) -> None:
    if inspect.isawaitable(result := hook()):
        await result


def _name(hook: Hook) -> str:
    return getattr(hook, "__qualname__", repr(hook))
