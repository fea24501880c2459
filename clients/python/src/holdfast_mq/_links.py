"""Signed links for the HTTP gateway."""

import hmac
import json
import re
import time
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Literal
from urllib.parse import quote

from ._task import HAS_FAILURE_TASK, Task
from ._transport._labels import encode_labels
from ._transport._wire import Duration, seconds
from .errors import InvalidError

_Parameter = str | Sequence[str] | Mapping[str, str]

# A longer lifetime is most likely a point in time, and would make a link that never expires.
_MAX_SECONDS = 20 * 366 * 86400
_OF_REPLY = "reply reply_type echo_field redirect"
_PARAMETERS = {
    "POST tasks/*": (
        "tenant wait id_header id_field id_prefix key_field headers fixed_headers body_field time_field decode "
        "after backoff batch delay deliver_at failure_task key max_attempts max_delay on_failure priority "
        f"labels replace reuse_id timeout ttl unique {_OF_REPLY}"
    ),
    "GET jobs/*": "tenant wait",
    "DELETE jobs/*": "tenant",
    "POST jobs/*/signals/*": f"tenant value decode {_OF_REPLY}",
    "POST jobs/*/messages/*": f"tenant value decode id_header id_field id_prefix {_OF_REPLY}",
    "POST asks/*": f"tenant value decode {_OF_REPLY}",
    "GET jobs/*/events": "tenant topics after",
}


class LinkSigner:
    """Makes signed links for `holdfast http`, without a connection.

    It takes the gateway's public URL, such as https://jobs.example.com, and its link secret. Of two secrets that are
    separated by white space, the first signs. Anyone who has a link can make its request until it expires.
    """

    def __init__(self, gateway: str, secret: str) -> None:
        if not isinstance(gateway, str) or not re.fullmatch(r"https?://(?!/)[^\s?#@]+", gateway):
            raise InvalidError("the gateway's URL must look like https://jobs.example.com, without a login or a query")
        secrets = secret.split() if isinstance(secret, str) else []
        if not secrets or len(secrets[0]) < 32:
            raise InvalidError("the link secret must be a str of at least 32 characters; `holdfast secret new` makes one")
        self._base = gateway.rstrip("/")
        self._secret = secrets[0].encode()

    def sign(
        self,
        method: Literal["GET", "POST", "DELETE"],
        path: Sequence[str | int | None],  # None is rejected, but the type of Handle.seq includes it
        lifetime: Duration,
        **query: _Parameter,
    ) -> str:
        """Return a link for one request.

            links.sign("GET", ["AGENTS", "jobs", handle.seq, "events"], "1h", topics=["token"])

        The path has the unescaped segments below /v1/queues. The keywords are the route's parameters: `topics` and `headers`
        are lists, `labels` is a mapping, and a signal's `value` is JSON text. Sign a job's links after enqueueing it,
        because a link does not reach a later job.
        """
        if method not in ("GET", "POST", "DELETE"):
            raise InvalidError(f"a link's method must be GET, POST or DELETE, not {method!r}")
        if len(path) < 3 or path[1] not in ("tasks", "jobs", "ids", "asks"):
            raise InvalidError(
                "a link's path must be a list that begins with a queue, then 'tasks', 'jobs', 'ids' or 'asks', and a name"
            )
        span = int(seconds(lifetime))
        if not 1 <= span <= _MAX_SECONDS:
            raise InvalidError(f"a link's lifetime must be from a second to 20 years, such as '1h', not {lifetime!r}")
        parameters = "".join(_encode_parameter(name, query[name]) for name in sorted(query))
        _check_route(method, path, query)
        now = int(time.time())
        target = f"/v1/queues/{'/'.join(map(_encode_segment, path))}?{parameters}issued={now}&expires={now + span}"
        signature = hmac.digest(self._secret, f"{method} {target}".encode(), "sha256")
        return f"{self._base}{target}&signature={signature.hex()}"

    def sign_task(self, task: Task[..., Any], lifetime: Duration, **query: int | _Parameter) -> str:
        """Return a link that enqueues jobs of a task, with that task's options.

            links.sign_task(on_push, "365d", id_header="X-Event-Id", reuse_id=True)

        The keywords are further parameters of the link, and override the task's options. The queue must exist already.
        """
        if not isinstance(task, Task):
            raise InvalidError(f"sign_task takes a function that has @queue.task or @queue.workflow, not {task!r}")
        parameters = _to_parameters(task._headers | HAS_FAILURE_TASK if task._on_failure else task._headers)
        path = [task.queue.name, "tasks", task.name]
        _check_route("POST", path, query)  # including the names that are False
        for name, value in query.items():
            if value is False:
                parameters.pop(name, None)
            else:
                parameters[name] = str(value).lower() if isinstance(value, int) else value
        return self.sign("POST", path, lifetime, **parameters)


def _check_route(method: str, path: Sequence[object], names: Iterable[str]) -> None:
    """Reject a link that the gateway would reject, because that would show only when somebody uses it."""
    parts = ["*" if i % 2 else "jobs" if (i, part) == (0, "ids") else str(part) for i, part in enumerate(path[1:])]
    if (route := f"{method} {'/'.join(parts)}") not in _PARAMETERS:
        raise InvalidError(f"the gateway has no route {route}; its routes are {', '.join(_PARAMETERS)}")
    known = [*_PARAMETERS[route].split(), "ignore_parameters"]
    if unknown := sorted(set(names).difference(known)):
        raise InvalidError(f"a link for {route} has no parameter {unknown[0]}; it takes {', '.join(known)}")


def _to_parameters(headers: Mapping[str, str]) -> dict[str, _Parameter]:
    """Return the parameters with which the gateway sets these headers, such as max_attempts for Holdfast-Max-Attempts."""
    parameters: dict[str, _Parameter] = {}
    own_headers = {}
    for name, value in headers.items():
        if option := re.fullmatch(r"(?:x-holdfast|holdfast|nats)-(.+)", name.lower()):
            parameters[option[1].replace("-", "_")] = value
        else:
            own_headers[name] = value
    if "id" in parameters:
        raise InvalidError("all jobs of the link would have the task's ID; remove it, and give id_field or id_header")
    if own_headers:
        parameters["fixed_headers"] = json.dumps(own_headers, separators=(",", ":"))
    return parameters


def _encode_segment(segment: object) -> str:
    if isinstance(segment, int) and not isinstance(segment, bool):
        return str(int(segment))
    if isinstance(segment, str) and segment not in ("", ".", ".."):
        return _encode(segment)
    raise InvalidError(f"a link's path cannot have the segment {segment!r}; give a name as str, or a number as int")


def _encode_parameter(name: str, value: _Parameter) -> str:
    if name in ("issued", "expires", "signature"):
        raise InvalidError(f"the signer sets the parameter {name}; leave it out")
    if name == "labels" and isinstance(value, Mapping):
        value = encode_labels(value) or ""
    is_list = name in ("topics", "headers")
    values: Sequence[str] = []
    if isinstance(value, str):
        values = [value]
    elif is_list and isinstance(value, Sequence):
        values = value
    if not values or not all(isinstance(text, str) and text for text in values):
        raise InvalidError(f"the link's parameter {name} is empty or no str; give it as text, or leave it out")
    if is_list and "," in "".join(values):
        raise InvalidError(f"a name in the link's {name} has a comma; give a list of names")
    return f"{_encode(name)}={_encode(','.join(values))}&"


def _encode(text: str) -> str:
    """Leave only the characters that no browser or proxy encodes."""
    try:
        return quote(text, safe="")
    except UnicodeEncodeError:
        raise InvalidError("a link's path and query must be valid Unicode") from None
