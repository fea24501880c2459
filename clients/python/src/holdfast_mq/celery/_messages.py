"""Converts between kombu's messages and jobs.

A payload is a JSON object. It starts with the member `body` if the message's body is JSON, so that the arguments are
readable. Any other body comes last, as `body_base64`, and the payload starts with Celery's text for the arguments.
"""

import base64
import contextlib
import contextvars
import functools
import json
import re
from datetime import UTC, datetime
from typing import Any, NamedTuple

from kombu.utils import json as kombu_json

from .. import _codec
from .._transport._lease import Lease
from .._transport._producer import Outgoing
from ._priorities import HIGHEST

Fields = dict[str, Any]
"""The arguments of kombu's Message: body, content_type, content_encoding, headers and properties."""

ALIAS = "X-Holdfast-Alias"

_BODY = '{"body":'
_NOT_IN_TOKEN = re.compile(r"[\s*>\x00-\x1f\x7f-\x9f]")
_CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f]")
_JOB_HEADERS = {"holdfast_key": "Holdfast-Key", "holdfast_tenant": "Holdfast-Tenant", "holdfast_unique": "Holdfast-Unique"}
_CLOCK_SKEW = 5.0  # seconds
_scan = json.JSONDecoder().raw_decode
_to_json = kombu_json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode


class Callback(NamedTuple):
    publish_id: str
    sent_since: datetime | None
    """The server forgets a publish ID within minutes, so a job that was stored after this time counts as a copy."""


callback: contextvars.ContextVar[Callback | None] = contextvars.ContextVar("holdfast_callback", default=None)
"""Set while a process sends tasks that another one may have sent already."""


def subject_part(name: str) -> str:
    return ".".join(token or "_" for token in _NOT_IN_TOKEN.sub("_", name[:255]).split("."))


@functools.lru_cache(maxsize=1024)
def _task_name(name: str) -> str:
    """Return at most 255 bytes. A worker reads the whole name from the payload."""
    return subject_part(name).encode()[:255].decode(errors="ignore").rstrip(".")


def encode(fields: Fields) -> bytes:
    rest = dict(fields)
    body = rest.pop("body")
    if fields["content_type"] == "application/json":
        with contextlib.suppress(ValueError):
            text = body if isinstance(body, str) else str(body, "utf-8")
            if _scan(text)[1] == len(text):
                return f"{_BODY}{text}, ".encode() + _dump(rest)[1:]
    rest["body_base64"] = base64.b64encode(body.encode() if isinstance(body, str) else body).decode()
    return _dump({name: fields["headers"].get(f"{name}repr") for name in ("args", "kwargs")} | rest)


def _dump(members: dict[str, Any]) -> bytes:
    return str(_to_json(members)).encode(errors="backslashreplace")


def decode(payload: bytes) -> Fields:
    """Return the fields of a message, or raise ValueError."""
    try:
        text = payload.decode()
        if text.startswith(_BODY):
            end = _scan(text, len(_BODY))[1]
            fields, body = kombu_json.loads("{" + text[end + 1 :]), text[len(_BODY) : end].encode()
        else:
            fields = kombu_json.loads(text)
            body = base64.b64decode(fields["body_base64"])
        return {
            "body": body,
            "content_type": fields["content_type"],
            "content_encoding": fields["content_encoding"],
            "headers": dict(fields["headers"]),
            "properties": dict(fields["properties"]),
            "delivery_info": dict(fields["properties"]["delivery_info"]),
        }
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        raise ValueError(f"the payload is not a Celery message ({type(error).__name__}: {error})") from None


def to_job(fields: Fields, message_id: str, priority: int, prefix: str) -> Outgoing:
    """Return a message's job. The task's ID is only its alias, because retries and `Task.replace` use that again."""
    headers = fields["headers"]
    job = {"Nats-Msg-Id": message_id, "Holdfast-Priority": str(priority)}
    if task_id := headers.get("id") or fields["properties"].get("correlation_id"):
        job[ALIAS] = alias_of(task_id)
        job["Nats-Msg-Id"] = f"{job[ALIAS]}/{message_id}{_mark_of(prefix)}"
    job.update(names_of(headers))
    if headers.get("retries"):
        job.pop("Holdfast-Unique", None)  # the failed attempt still has the name, so the retry would be dropped
    if eta := _eta(headers):
        job["Holdfast-Deliver-At"] = eta.isoformat()
    return Outgoing(_task_name(str(headers.get("task") or "message")), job, encode(fields))


def alias_of(task_id: object) -> str:
    return _CONTROL.sub("_", str(task_id))


def _mark_of(prefix: str) -> str:
    return f"/{subject_part(prefix)}" if prefix else ""


def was_sent_with(info: dict[str, Any], prefix: str) -> bool:
    """Report whether Celery has sent a job with this queue_prefix. Another application's job may have the same ID."""
    return bool(re.fullmatch(rf"{re.escape(info['id'])}/\w+{re.escape(_mark_of(prefix))}", info.get("msg_id", "")))


def has_result(fields: Fields) -> bool:
    return "task" in fields["headers"] and not fields["headers"].get("ignore_result")


def will_have_result(info: dict[str, Any]) -> bool:
    """Report whether an unfinished job will store a result, as far as its info shows the payload."""
    try:
        return has_result(decode(base64.b64decode(info.get("data", ""))))
    except ValueError:
        return False


def end_of(info: dict[str, Any]) -> datetime:
    """Return when a job has ended. A job that has just died has no such time until its dead letter is stored."""
    return _codec.parse_time(info["ended"]) if "ended" in info else datetime.now(UTC)


def from_job(lease: Lease) -> Fields:
    fields = decode(lease.payload)
    fields["delivery_info"]["redelivered"] = lease.attempt > 1
    if isinstance(priority := fields["properties"].get("priority"), int):  # a retry must be able to inherit it
        fields["properties"]["priority"] = min(max(priority, 0), HIGHEST)
    if delay_of(fields) > _CLOCK_SKEW:
        fields["headers"]["eta"] = None  # an operator has run the job early, so the worker must not wait
    return fields


def delay_of(fields: Fields) -> float:
    """Return the seconds until a message's `eta`."""
    eta = _eta(fields["headers"])
    return (eta - datetime.now(UTC)).total_seconds() if eta else 0


def names_of(headers: Any) -> dict[str, str]:
    """Return the key, the tenant and the unique name that a task's headers set, as the headers of a job."""
    return {name: str(headers.get(source)) for source, name in _JOB_HEADERS.items() if headers.get(source) is not None}


def _eta(headers: dict[str, Any]) -> datetime | None:
    if isinstance(text := headers.get("eta"), str):
        with contextlib.suppress(ValueError, OverflowError):  # the worker reports it
            eta = _codec.parse_time(text)
            return eta.astimezone(UTC) if eta.tzinfo else eta.replace(tzinfo=UTC)
    return None
