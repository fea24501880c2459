"""Connects a transport with its Celery application, of which kombu knows nothing."""

import contextlib
from typing import Any

from celery._state import _get_active_apps, get_current_app
from celery.app.task import Context
from celery.backends.base import DisabledBackend
from celery.exceptions import TaskRevokedError
from celery.states import REVOKED
from kombu import Message
from kombu.serialization import prepare_accept_content

from .._transport import _wire
from ..errors import InvalidError
from . import _startup
from ._jobs import Scope
from ._messages import Fields


def transport_of(app: Any) -> Any:
    """Return the transport that sends an application's tasks, or None if that is not Holdfast's."""
    if "holdfast://" not in f"{app.conf.broker_write_url} {app.conf.broker_transport}://":
        return None
    return app.connection_for_write().transport


def app_of(transport: Any, task: str = "") -> Any:
    """Return the application that sends with a transport, or None. Of several, prefer one that has the task."""
    apps = []
    for app in [get_current_app(), *_get_active_apps()]:
        own = app.configured and transport_of(app)
        if own and (own.broker, own.prefix) == (transport.broker, transport.prefix):
            apps.append(app)
    return next((app for app in apps if task in app.tasks), apps[0] if apps else None)


def scope_of(app: Any, transport: Any) -> Scope:
    names = set(transport.broker.job_queues)
    if app:
        names.update(queue.name for queue in _startup.durable_queues(app))
        routed = [options.get("queue") for _, options in _startup.configured_options(app)]
        names.update(getattr(queue, "name", queue) for queue in routed if queue)
    queues = set()
    for name in names:
        with contextlib.suppress(InvalidError):  # no task can have been sent to it
            queues.add(_wire.queue_for(transport.prefix + name))
    return Scope(transport.prefix, frozenset(queues))


def has_backend(app: Any) -> bool:
    return app is not None and not isinstance(app.backend, DisabledBackend)


def request_of(app: Any, fields: Fields, *, is_own: bool = False) -> Context:
    """Return what a worker would know of a task, including its chord and the rest of its chain.

    Only a message of this process may have a serializer that the application does not accept.
    """
    accepted = prepare_accept_content(
        [*app.conf.accept_content, fields["content_type"] if is_own else app.conf.task_serializer]
    )
    body = Message(accept=accepted, **fields).decode()
    canvas = body if isinstance(body, dict) else body[2]  # the former in version 1 of Celery's protocol
    return Context({**fields["properties"], **fields["headers"], **(canvas or {})})


def store_revoked(app: Any, request: Context, reason: str) -> None:
    """End a task that no worker will get, so that nobody waits for it, its chord or its chain."""
    stores = not request.ignore_result or app.conf.task_store_errors_even_if_ignored
    error = TaskRevokedError(reason)
    app.backend.mark_as_failure(request.id, error, request=request, store_result=stores, call_errbacks=False, state=REVOKED)
