"""Bounds the large results that a connection fetches at once. It runs on the loop of `_io`."""

import asyncio
import contextlib
from collections.abc import AsyncIterator

INLINE_RESULTS = {"X-Holdfast-Max-Result": "65536"}
"""Has the server report only the size of a larger result.

Otherwise the results of many jobs could arrive at once, and the server would drop the connection as too slow.
"""
MAX_BYTES = 8 << 20


class Downloads:
    def __init__(self) -> None:
        self._bytes = 0
        self._turn, self._freed = asyncio.Lock(), asyncio.Event()

    @contextlib.asynccontextmanager
    async def of(self, size: int) -> AsyncIterator[None]:
        """Wait in line until there is space for a result."""
        async with self._turn:
            while self._bytes >= MAX_BYTES:
                self._freed.clear()
                await self._freed.wait()
        self._bytes += size
        try:
            yield
        finally:
            self._bytes -= size
            self._freed.set()
