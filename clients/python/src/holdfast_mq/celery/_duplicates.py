"""Gives an outcome to a task that was dropped, because a stored job has its `holdfast_unique`.

A task that sends itself is no duplicate: its job hands the name over, and continues without it.
"""

from datetime import UTC, datetime
from typing import Any

from .. import _codec
from .._runtime import _io
from .._transport._connection import Connection
from ..errors import HoldfastError
from . import _apps, _messages, _retries
from ._backend import Backend
from ._messages import Fields

_HANDOVER = b'+JOURNAL {"at":%d,"count":1,"on_replace":"finish"}\n{"kind":"celery-handover"}\t\n'


async def hand_over(connection: Connection, request: Any, place: _retries.Place, timeout: float) -> bool:
    """Let a running task's job outlast its replacement, and report whether the server has agreed."""
    entries = 0
    while True:
        answer = await _retries.send_offer(connection, place, b"+READ %d" % entries, timeout)
        if not (lines := answer.split(b"\n")[1:-1]):
            break
        entries += len(lines)
    answer = await _retries.send_offer(connection, place, _HANDOVER % entries, timeout)
    if not answer.startswith(b"+SAVED"):
        return False
    if place.entries == entries:  # a retry follows the new entry
        request.properties[_retries.PROPERTY] = place._replace(entries=entries + 1)
    return True


def resolve(transport: Any, queue: str, seq: int, message: Fields) -> None:
    """Let the task's ID stand for the task of the job `seq`. That job does not continue the task's chain or chord."""
    app = _apps.app_of(transport, message["headers"].get("task", ""))
    if "id" not in message["headers"] or not _apps.has_backend(app):
        return
    request = _apps.request_of(app, message, is_own=True)
    if request.ignore_result and not request.chord:
        return
    try:
        original = _io.call(transport.broker.link.jobs.request(queue, "INFO", {"seq": seq}))
        if original.get("id") == _messages.alias_of(request.id):  # the publish was repeated
            return
        can_point = isinstance(app.backend, Backend) and "id" in original
        if request.chain or request.chord or not can_point:
            _apps.store_revoked(app, request, f"the task {request.id} is a duplicate of {original.get('id', seq)}")
        if can_point:
            due = _codec.parse_time(original["due"]) if "due" in original else datetime.now(UTC)
            app.backend.store_duplicate(request.id, original["id"], (due - datetime.now(UTC)).total_seconds())
    except HoldfastError as error:  # the work is stored, so the call must not fail
        _io.warn_once(f"a task that is dropped as a duplicate stays PENDING: {error}")
