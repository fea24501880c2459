"""Warns of a task that seems to wait for a subtask of its own key, which cannot start before the task has ended."""

from typing import Any

from celery import current_task, signals

from .._runtime import _io

PATIENCE = 3.0  # seconds

_senders: dict[str, object] = {}  # the running tasks that have sent such a subtask, each with a token for its run


def watch(headers: dict[str, Any], routing_key: str) -> None:
    """Note a message that this thread publishes."""
    if (key := headers.get("holdfast_key")) is None or not current_task:
        return
    task, request = current_task._get_current_object(), current_task.request
    if str(request.get("holdfast_key")) != str(key) or (request.delivery_info or {}).get("routing_key") != routing_key:
        return
    if request.id in _senders:
        return
    signals.task_postrun.connect(_forget)  # only now, because every task pays for a receiver
    run = _senders[request.id] = object()
    loop = _io.loop()
    loop.call_soon_threadsafe(loop.call_later, PATIENCE, _warn, task.name, request.id, run)


def _forget(task_id: str, **_: object) -> None:
    _senders.pop(task_id, None)


def _warn(name: str, task_id: str, run: object) -> None:
    if _senders.get(task_id) is run:
        _io.warn_once(
            f"the task {name} has sent a subtask with its own holdfast_key, which cannot start before {name} has ended. "
            "If it waits for that subtask, give the subtask another key"
        )
