"""Stores the hold that an error asks for, while the job still has its slot.

A hold has a reply of its own, because the pull for that slot could overtake the job's outcome.
"""

from .._runtime import _io
from .._transport._lease import Lease
from .._transport._wire import duration
from ._channel import STOPS, Channel
from ._retries import DEFAULT_HOLD, delay_of, find_hold

HOLD = "X-Holdfast-Hold"


def hold(channel: Channel, lease: Lease, error: BaseException) -> None:
    if header := _header(error):
        _io.call(_send(channel, lease, header))


async def ahold(channel: Channel, lease: Lease, error: BaseException) -> None:
    if header := _header(error):
        await _io.acall(_send(channel, lease, header))


def _header(error: BaseException) -> bytes:
    if (held := find_hold(error)) is None:
        return b""
    return f"{HOLD}: {held._holdfast_hold} {duration(delay_of(held) or DEFAULT_HOLD)}\r\n".encode()


async def _send(channel: Channel, lease: Lease, header: bytes) -> None:
    if lease.outcome is not None:
        return
    answer = await channel.ask(lease, b"+WPI", header)
    if answer and answer not in STOPS:
        _io.log.warning("the hold of %s was not stored: %s", lease, answer.decode(errors="replace"))
