"""Keeps the workers of Celery and those of this library, including Django's, from failing each other's jobs."""

import json
from typing import Any

from .._runtime import _io


def is_celery_job(payload: bytes) -> bool:
    return b'"delivery_info"' in payload and {"content_type", "headers", "properties"} <= (_members(payload) or {}).keys()


def is_library_job(payload: bytes) -> bool:
    return _members(payload or b"{}") is not None and not is_celery_job(payload)


def put_off(queue: str) -> bytes:
    """Report the collision, and return the reply that leaves a job to the right worker."""
    _io.warn_once(
        f"Celery shares the queue {queue} with Django's tasks or another program; this worker puts off the other's jobs. "
        "To separate them, set queue_prefix in Celery's broker_transport_options, or in the OPTIONS of Django's TASKS"
    )
    return b"+SNOOZE 3s"


def _members(payload: bytes) -> dict[str, Any] | None:
    try:
        return value if isinstance(value := json.loads(payload), dict) else None
    except ValueError, RecursionError:
        return None
