"""Calls from an application's event loop to the loop of the connections."""

import asyncio
import contextvars
import threading

import pytest

from holdfast_mq._runtime import _io

number: contextvars.ContextVar[int] = contextvars.ContextVar("number")


def test_concurrent_calls_keep_their_order_their_context_and_their_errors() -> None:
    started = []

    async def work() -> float:
        started.append(number.get())
        return 1 / number.get()

    async def call(i: int) -> float:
        number.set(i)
        return await _io.acall(work())

    async def main() -> list[float | BaseException]:
        return await asyncio.gather(*map(call, range(50)), return_exceptions=True)

    error, *results = asyncio.run(main())
    assert isinstance(error, ZeroDivisionError)
    assert (started, results) == ([*range(50)], [1 / i for i in range(1, 50)])


def test_a_cancelled_caller_cancels_its_work_even_if_its_loop_closes() -> None:
    started, loop_closed, cancelled = threading.Event(), asyncio.Event(), threading.Event()

    async def work() -> None:
        started.set()
        try:
            await asyncio.Future()
        finally:
            await loop_closed.wait()
            cancelled.set()

    async def main() -> None:
        caller = asyncio.create_task(_io.acall(work()))
        await asyncio.to_thread(started.wait)
        caller.cancel()
        await caller

    with pytest.raises(asyncio.CancelledError):
        asyncio.run(main())
    _io.loop().call_soon_threadsafe(loop_closed.set)
    assert cancelled.wait(60)
