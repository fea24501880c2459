"""Sends the replies of a job that is still running. It runs on the loop of `_io`."""

import asyncio
from collections.abc import Sequence
from typing import Protocol

from .._runtime._io import log
from .._transport._connection import Connection
from .._transport._lease import CANCELLED, LEASE_LOST, Cause, Lease
from .._transport._replies import AGAIN

STOPS = {CANCELLED: Cause.CANCELLED, LEASE_LOST: Cause.LOST, AGAIN: Cause.SHUTDOWN}
QUOTA_PAUSE = 0.5


class Channel(Protocol):
    """The part of `LeaseLoop` that steps and output use."""

    @property
    def stopping(self) -> bool: ...
    @property
    def max_attempts(self) -> int: ...
    @property
    def stores_output(self) -> bool: ...
    @property
    def parks_handlers(self) -> bool:
        """Whether a handler can outlast its slot."""

    @property
    def connection(self) -> Connection: ...
    async def ask(self, lease: Lease, body: bytes, headers: bytes = b"") -> bytes: ...
    def release(self, lease: Lease) -> None: ...


async def ask_with_output(channel: Channel, lease: Lease, body: bytes, headers: bytes, keep: Sequence[str] | None) -> bytes:
    """Send a reply. With `keep`, which names the steps that it saves as done, it carries the run's output."""
    if keep is None or lease.output is None:
        return await channel.ask(lease, body, headers)
    return await lease.output.carry(
        len(body) + len(headers), keep, lambda output: channel.ask(lease, body, headers + output)
    )


async def ask_within_quota(
    channel: Channel, lease: Lease, body: bytes, headers: bytes = b"", keep: Sequence[str] | None = None
) -> bytes:
    """Send a reply, and repeat it until the quota has space for it or the handler must stop."""
    warned = False
    while (answer := await ask_with_output(channel, lease, body, headers, keep)).startswith(b"-ERR quota"):
        if lease.cause:
            return AGAIN
        if not warned:
            warned = True
            log.warning("%s waits for space to save its steps: %s", lease, answer[5:].decode(errors="replace"))
        await asyncio.sleep(QUOTA_PAUSE)
    return answer
