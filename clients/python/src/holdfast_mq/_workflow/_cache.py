"""Keeps the journals of suspended jobs, so that a job's next run in this process reads only the new entries."""

import asyncio
import contextvars
import os
from collections.abc import Hashable
from dataclasses import dataclass, field

from .._runtime import _io

MIN_BYTES = 16 << 10
"""A journal of up to this size comes with its delivery."""
MAX_BYTES = 128 << 20
LIFETIME = 600.0
"""Bounds how long a worker keeps the values of a job that has ended elsewhere, or was erased."""


@dataclass(eq=False)
class Lines:
    """The first lines of a journal, in the pages in which the server has returned them."""

    pages: list[bytes] = field(default_factory=list)
    count: int = 0
    size: int = 0

    def add(self, page: bytes) -> None:
        if page:
            self.pages.append(page)
            self.count += page.count(b"\n")
            self.size += len(page)

    @property
    def last(self) -> bytes:
        page = self.pages[-1]
        return page[page.rfind(b"\n", 0, -1) + 1 :]


class Cache:
    """It runs on the loop of `_io`."""

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        self.size = 0
        self._journals: dict[Hashable, tuple[Lines, asyncio.TimerHandle]] = {}  # oldest first

    def take(self, key: Hashable) -> Lines | None:
        """Remove the lines of a job, and return them. They may be those of an earlier round."""
        if key not in self._journals:
            return None
        lines, expiry = self._journals.pop(key)
        expiry.cancel()
        self.size -= lines.size
        return lines

    def put(self, key: Hashable, lines: Lines) -> None:
        """Keep the lines of a job, and remove the oldest journals beyond the limit."""
        self.take(key)
        if lines.size <= MIN_BYTES:
            return
        self._journals[key] = lines, _io.loop().call_later(LIFETIME, self.take, key, context=contextvars.Context())
        self.size += lines.size
        while self.size > MAX_BYTES:
            self.take(next(iter(self._journals)))


journals = Cache()

if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=journals.clear)
