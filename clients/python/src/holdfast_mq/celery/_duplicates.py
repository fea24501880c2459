"""Gives an outcome to a task that was dropped, because a stored job has its `holdfast_unique`."""

from __future__ import annotations

from datetime import datetime, timezone
from typing import Any

from .. import _codec
from .._runtime import _io
from ..errors import HoldfastError
from . import _apps, _messages
from ._backend import Backend
from ._messages import Fields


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
            due = _codec.parse_time(original["due"]) if "due" in original else datetime.now(timezone.utc)
            app.backend.store_duplicate(request.id, original["id"], (due - datetime.now(timezone.utc)).total_seconds())
    except HoldfastError as error:  # the work is stored, so the call must not fail
        _io.warn_once(f"a task that is dropped as a duplicate stays PENDING: {error}")
