"""The server's checks of a job, for the test client. The shared suite compares the two."""

import base64
import json
import math
import re
import time
from collections.abc import Callable
from typing import NamedTuple

from .. import _codec
from .._transport import _wire
from .._transport._labels import LABELS, check_labels, encode_labels, labels_of
from ..errors import InvalidError

MAX_DELAY = 366 * 86400
MAX_JOB = 4 << 20
MAX_ESCAPED_JOB = 11 << 19  # with its backslashes
MAX_HEADERS = 64_511
MAX_LIST_BYTES = 1 << 20


class Input(NamedTuple):
    """A signal, a message or an answer. `seq` is the order of their arrival."""

    time: int
    seq: int
    type: str
    name: str
    value: bytes


class Rejection(Exception):
    """The server would reject the job or request."""

    def to_json(self) -> dict[str, object]:
        return {"err_code": 10003, "description": str(self)}


class IdTaken(Rejection):
    def to_json(self) -> dict[str, object]:
        return super().to_json() | {"reason": "id_taken"}


class AllTenantsRequired(Rejection):
    def to_json(self) -> dict[str, object]:
        return super().to_json() | {"reason": "all_tenants_required"}


def span(text: str) -> float:
    """Return seconds, or for other text NaN, which fails every comparison."""
    try:
        return _wire.seconds(text)
    except InvalidError:
        return math.nan


def is_name(text: str) -> bool:
    return 0 < len(text.encode()) <= 255


def _are_batches(names: str, most: int) -> bool:
    return names.count(",") < most and " " not in names and all(map(is_name, names.split(",")))


def _are_labels(text: str) -> bool:
    try:
        check_labels(json.loads(text))
    except ValueError, InvalidError:
        return False
    return True


def inherit_labels(headers: dict[str, str], parent: dict[str, str]) -> None:
    """Give a child the labels of its parent, except for the names that it sets itself."""
    try:
        if text := encode_labels(labels_of(parent) | labels_of(headers)):
            headers[LABELS] = text
    except InvalidError as error:
        raise Rejection(f"with those of its parent, {error}") from None


def check_rate(rate: str) -> None:
    parts = re.fullmatch(r"(\d+)/(\d*)(.+)", rate)
    if not (parts and 1 <= int(parts[1]) <= 10**6 and 1 <= span((parts[2] or "1") + parts[3]) <= 86400):
        raise Rejection(f'invalid rate "{rate}": use count/period, such as 100/1s, with a period from 1s to 24h')


def _time_until(text: str) -> float:
    return _codec.parse_time(text).timestamp() - time.time()


_RULES: dict[str, tuple[str, Callable[[str], bool]]] = {
    "delay": ("a duration from 0s to 8784h", lambda v: v == "forever" or span(v) <= MAX_DELAY),
    "deliver-at": ("a time at most 366 days ahead", lambda v: _time_until(v) <= MAX_DELAY),
    "max-delay": ("a duration from 0s to 8784h", lambda v: span(v) <= MAX_DELAY),
    "timeout": ("a duration from 1s to 8784h", lambda v: 1 <= span(v) <= MAX_DELAY),
    "backoff": (
        "a duration from 0s to 8784h, and a longest wait that is not shorter",
        lambda v: span(v.split(",")[0]) <= span(v.split(",")[-1]) <= MAX_DELAY,
    ),
    "priority": ("a number from 0 to 9", lambda v: v.isdecimal() and len(v) == 1),
    "max-attempts": ("a number from 1 to 10000", lambda v: v.isdecimal() and 1 <= int(v) <= 10_000),
    "batch": ("up to 4 batch names of 1 to 255 bytes without spaces", lambda v: _are_batches(v, 4)),
    "after": ("up to 16 batch names of 1 to 255 bytes without spaces", lambda v: _are_batches(v, 16)),
    "labels": ("a JSON object of up to four labels", _are_labels),
    "nats-ttl": ("a duration of at least 1s", lambda v: v == "never" or span(v) >= 1),
    **dict.fromkeys(("id", "key", "unique", "tenant"), ("a name of 1 to 255 bytes", is_name)),
    **dict.fromkeys(("replace", "reuse-id", "on-failure", "parent", "position", "empty", "ack"), ("a value", bool)),
}
_NEEDS = {"Holdfast-Reuse-Id": "Holdfast-Id", "Holdfast-On-Failure": "Holdfast-After"}


def cut_message(headers: dict[str, str]) -> dict[str, str] | None:
    """Remove the message of an enqueue from its headers, and return its topic, its value in base64 and its ID."""
    if "Holdfast-Message" not in headers:
        return None
    topic, _, text = headers.pop("Holdfast-Message").partition(" ")
    value = text.removeprefix("base64:") if text.startswith("base64:") else base64.b64encode(text.encode()).decode()
    others = ("Holdfast-Replace", "Holdfast-Reuse-Id", "Holdfast-Batch", "Holdfast-After", "Holdfast-Parent", "Nats-TTL")
    if other := next((name for name in others if name in headers), None):
        raise Rejection(f"Holdfast-Message cannot be combined with {other}: remove one of them")
    if "Holdfast-Unique" not in headers:
        raise Rejection("Holdfast-Message needs Holdfast-Unique, which names the job that gets the message")
    if not is_name(topic) or len(base64.b64decode(value)) > MAX_LIST_BYTES:
        raise Rejection("invalid Holdfast-Message: use a topic of 1 to 255 bytes, and a value of up to 1 MiB")
    return {"topic": topic, "value": value, "id": headers.pop("Holdfast-Id", "")}


def check_job(headers: dict[str, str], payload: bytes) -> None:
    """Raise the rejections that do not depend on what the queue holds."""
    for name, value in headers.items():
        if not re.match(r"holdfast[-_.]|nats-ttl$", name.lower()):
            continue
        if not (rule := _RULES.get(name.lower().removeprefix("holdfast-"))):
            raise Rejection(f'unknown header "{name}": give your own headers another prefix')
        if not rule[1](value):
            raise Rejection(f'invalid {name} "{value:.64}": use {rule[0]}')
        if _NEEDS.get(name, name) not in headers:
            raise Rejection(f"{name} needs {_NEEDS[name]}: add that, or remove the header")
    delay, at, ttl = (headers.get(name, "") for name in ("Holdfast-Delay", "Holdfast-Deliver-At", "Nats-TTL"))
    if delay and at:
        raise Rejection("Holdfast-Delay and Holdfast-Deliver-At cannot be combined: send only one of them")
    if ttl and (_time_until(at) if at else span(delay)) >= span(ttl):
        raise Rejection(f"the job would expire first: use a delay below its Nats-TTL of {ttl}")
    too_large = len(payload) - payload.count(b"\\") > MAX_JOB or len(payload) > MAX_ESCAPED_JOB
    if too_large or len(_wire.encode_headers(headers)) > MAX_HEADERS:
        raise Rejection(f"max_payload allows {MAX_JOB} bytes of arguments and {MAX_HEADERS} of headers; send a reference")


class BatchRules:
    """Knows which batches of one queue and tenant exist, and which of them a waiter has closed."""

    def __init__(self) -> None:
        self._joined: set[str] = set()
        self._closed: set[str] = set()

    def is_continued_by(self, headers: dict[str, str]) -> bool:
        """Report whether a job joins or awaits a batch that has begun."""
        batches = {batch for name in ("Batch", "After") for batch in headers.get(f"Holdfast-{name}", "").split(",")}
        return not batches.isdisjoint(self._joined | self._closed)

    def admit(self, headers: dict[str, str]) -> None:
        """Record the batches of a job, or reject it."""
        joins, awaits, empty = ({*headers.get(f"Holdfast-{n}", "").split(",")} - {""} for n in ("Batch", "After", "Empty"))
        if (closed := joins & self._closed) and "Holdfast-Parent" not in headers:
            raise Rejection(f'batch "{min(closed)}" is closed, because a job has waited for it: use new names for each run')
        if own := joins & awaits:
            raise Rejection(f'the job would wait for its own batch "{min(own)}": use two names')
        if unknown := awaits - self._joined - self._closed - empty:
            remedy = "publish its members first, in the same queue and tenant"
            raise Rejection(f'Holdfast-After names the unknown batch "{min(unknown)}": {remedy}')
        self._joined |= joins
        self._closed |= awaits
