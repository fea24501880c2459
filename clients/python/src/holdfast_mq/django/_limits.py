"""Checks a task against the server's limits, because its transaction cannot be undone once the server rejects it."""

import contextlib
from datetime import UTC, datetime, timedelta
from typing import Any

from .. import _codec
from .._runtime import _io
from .._task import Call
from .._transport._connection import DEFAULT_MAX_PAYLOAD, Connection, Unavailable
from .._transport._wire import encode_headers
from ..errors import HoldfastError, InvalidError

MAX_DELAY = timedelta(days=366)
NODE_MAX_PAYLOAD = 8 << 20  # unless the server has announced another
RESERVE = 1 << 10  # the part of max_payload that a job cannot use
CONNECT_TIME = 2.0


def check_limits(call: Call[Any]) -> None:
    """Raise InvalidError for a task that is too large, or due too late."""
    if (due := call.headers.get("Holdfast-Deliver-At")) and _codec.parse_time(due) - datetime.now(UTC) > MAX_DELAY:
        raise InvalidError(f"the task {call.task.name} is due at {due}; run_after may be at most 366 days ahead")
    connection, size = call.task.queue._endpoint.connection, len(call.payload)
    reserve = RESERVE + len(encode_headers(call.headers))
    if size + reserve > DEFAULT_MAX_PAYLOAD and not connection.has_connected:
        _io.call(_connect(connection))
    max_payload = connection.max_payload if connection.has_connected else NODE_MAX_PAYLOAD
    if size > (limit := min(max(max_payload, NODE_MAX_PAYLOAD) // 2, max_payload - reserve)):
        remedy = "store the data elsewhere, and pass its address"
        raise InvalidError(f"the arguments of {call.task.name} have {size} bytes, and the limit is {limit}; {remedy}")


async def _connect(connection: Connection) -> None:
    with contextlib.suppress(Unavailable, HoldfastError):  # an outage must not fail the transaction
        await connection.ready(CONNECT_TIME)
