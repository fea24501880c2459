"""Cancels the jobs of revoked tasks. A worker keeps a revoke only in memory, and a delayed task may be in no worker yet."""

import base64
import contextlib
from collections.abc import Iterator
from typing import Any

from celery.utils.functional import maybe_list
from kombu import serialization
from kombu.exceptions import ContentDisallowed, DecodeError, OperationalError

from .._runtime import _io
from ..errors import HoldfastError, NoQueueError, PermissionDeniedError, UnknownJobError
from . import _apps, _messages
from ._jobs import NO_JOB, Job, Jobs
from ._messages import Fields

MAX_SEARCH_TEXT = 60  # characters, which fit the server's limit in bytes


def follow_command(transport: Any, message: Fields) -> None:
    """Carry out a command of remote control, if it revokes tasks."""
    try:
        command = serialization.loads(message["body"], message["content_type"], message["content_encoding"], force=True)
    except ContentDisallowed, DecodeError:
        return
    if not isinstance(command, dict):
        return
    method, arguments = command.get("method"), command.get("arguments") or {}
    try:
        if method in ("revoke", "terminate"):
            _Revocation(transport).cancel(maybe_list(arguments.get("task_id")) or [])
        elif method == "revoke_by_stamped_headers":
            revocation = _Revocation(transport)
            revocation.cancel(list(revocation.find_stamped(arguments.get("headers") or {})))
    except HoldfastError as error:  # kombu would retry a connection error without an end
        raise OperationalError(f"the workers have got the revoke, but its jobs may not be cancelled: {error}") from error


class _Revocation:
    def __init__(self, transport: Any) -> None:
        self._transport = transport
        self._jobs: Jobs = transport.broker.link.jobs
        self._scope = _apps.scope_of(_apps.app_of(transport), transport)

    def cancel(self, task_ids: list[str]) -> None:
        for task_id in task_ids:
            for job in _io.call(self._jobs.find(self._scope, task_id)):
                if not job.has_ended:
                    self._cancel(job)

    def _cancel(self, job: Job) -> None:
        """A worker that holds the job stores the task's outcome. Otherwise this process does."""
        message = None if job.info["state"] == "running" else self._message_of(job)
        with contextlib.suppress(UnknownJobError):  # it has just ended, in a queue without history
            ended = _io.call(self._jobs.request(job.queue, "CANCEL", {"seq": job.info["seq"]}))
            if ended.get("reason") == "replaced":  # it has just sent its retry
                self.cancel([job.info["id"]])
            elif message and ended["state"] == "cancelled":
                self._store_outcome(message)

    def _store_outcome(self, message: Fields) -> None:
        app = _apps.app_of(self._transport, message["headers"].get("task", ""))
        if _apps.has_backend(app):
            try:
                _apps.store_revoked(app, _apps.request_of(app, message), "revoked")
            except (PermissionDeniedError, ContentDisallowed, DecodeError) as error:
                _warn_of_canvas(error)

    def _message_of(self, job: Job) -> Fields | None:
        payload = base64.b64decode(job.info.get("data", ""))
        try:
            return _messages.decode(
                payload if len(payload) == job.info.get("size") else self._read(job.queue, job.info["seq"])
            )
        except PermissionDeniedError as error:
            _warn_of_canvas(error)
        except ValueError, UnknownJobError:  # it is not Celery's, or has just ended
            pass
        return None

    def _read(self, queue: str, seq: int) -> bytes:
        reply = _io.call(self._jobs.request(queue, "MSG.GET", {"seq": seq}, api="STREAM"))
        return base64.b64decode(reply["message"].get("data", ""))

    def find_stamped(self, stamps: dict[str, Any] | list[str]) -> Iterator[str]:
        """Yield the IDs of the stored tasks that have one of these stamps. The command line gives a list of name=value."""
        pairs = stamps.items() if isinstance(stamps, dict) else [stamp.split("=")[:2] for stamp in stamps]
        wanted = [(name, value) for name, values in pairs for value in maybe_list(values) or ()]
        for queue in self._scope.queues | _io.call(self._jobs.other_queues(self._scope)):
            harmless = (NoQueueError,) if queue in self._scope.queues else (PermissionDeniedError, *NO_JOB)
            with contextlib.suppress(*harmless):
                for name, value in wanted:
                    yield from self._find_stamp(queue, name, value)

    def _find_stamp(self, queue: str, name: str, value: object) -> Iterator[str]:
        request: dict[str, Any] = {"text": (value if value and isinstance(value, str) else name)[:MAX_SEARCH_TEXT]}
        while True:
            page = _io.call(self._jobs.request(queue, "SEARCH", request))
            for seq in page.get("seqs") or ():
                with contextlib.suppress(ValueError, UnknownJobError):  # it is not Celery's, or has just ended
                    headers = _messages.decode(self._read(queue, seq))["headers"]
                    if value in (maybe_list((headers.get("stamps") or {}).get(name)) or ()):
                        yield headers["id"]
            if not page.get("next"):
                return
            request |= {"from": page["next"], "to": page["to"]}


def _warn_of_canvas(error: Exception) -> None:
    _io.warn_once(f"a revoked task is cancelled, but its chord or chain is not notified: {error}")
