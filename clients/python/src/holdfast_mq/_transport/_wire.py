"""The encodings of the protocol: coalesced messages, headers, names and durations."""

import functools
import re
import struct
from collections.abc import Mapping
from datetime import timedelta

from ..errors import InvalidError

Duration = float | str | timedelta
"""Seconds, a timedelta, or text such as "90s", "5min", "1d12h" or "2 hours"."""

COUNT = "Holdfast-Jobs"
MAX_ENTRIES = 1000
MESSAGE_OVERHEAD = 512  # room in max_payload for the headers of a coalesced message

_LENGTH = struct.Struct(">I")
_CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff]")
_HEADER_NAME = re.compile(r"[!-9;-~]+")
_TOKEN = re.compile(r"[^\s.*>\x00-\x1f\x7f-\x9f\ud800-\udfff]+")
_UNITS = {"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "\u03bcs": 1e-6, "ms": 1e-3, "s": 1, "m": 60, "h": 3600, "d": 86400}
_DURATION_PART = re.compile(rf"(\d+(?:\.\d*)?|\.\d+)({'|'.join(_UNITS)})", re.ASCII)
_LONG_UNIT = re.compile(r" |(s)ec(?:ond)?s?|(m)in(?:ute)?s?|(h)ours?|(d)ays?")
_TWO_NUMBERS = re.compile(r"[\d.] +[\d.]")
_MAYBE_MONTHS = re.compile(r" *\+?([\d.]+) *M *")
_MAX_TEXT_DURATION = 2**63 / 1e9  # as in the server


def pack(*fields: bytes) -> bytes:
    return b"".join([_LENGTH.pack(len(field)) + field for field in fields])


def pack_reply(ack: bytes, headers: bytes, body: bytes) -> bytes:
    """Return `pack(ack, headers, body)` in half its time."""
    length = _LENGTH.pack
    return b"".join((length(len(ack)), ack, length(len(headers)), headers, length(len(body)), body))


def unpack(body: bytes) -> list[bytes]:
    fields, at, size, read_length = [], 0, len(body), _LENGTH.unpack_from
    if size % 4 == 0 and not any(body):  # the usual answers to a worker's replies
        return [b""] * (size // 4)
    while (start := at + 4) <= size:
        at = start + read_length(body, at)[0]
        fields.append(body[start:at])
    if at != size:
        raise ValueError("a coalesced message is truncated")
    return fields


def check_text(what: str, value: str) -> str:
    """Return a value that is safe in a header."""
    if not isinstance(value, str) or _CONTROL.search(value):
        raise InvalidError(f"{what} must be text without control characters, not {value!r}")
    return value


def check_token(what: str, value: str) -> str:
    """Return a value that is safe as one token of a subject."""
    if not isinstance(value, str) or not _TOKEN.fullmatch(value) or len(value.encode()) > 255:
        raise InvalidError(f"{what} must have 1 to 255 bytes without spaces, control characters, '.', '*' or '>': {value!r}")
    return value


def queue_for(name: str) -> str:
    """Return the job queue for a queue name of Celery or Django."""
    return check_token("a queue name", re.sub(r"[^\w@:-]", "_", name).upper())


def encode_headers(headers: Mapping[str, str]) -> bytes:
    lines = ""
    for name, value in headers.items():
        if not _HEADER_NAME.fullmatch(name):
            raise InvalidError(f"a header name must be ASCII without spaces or colons, not {name!r}")
        lines += f"{name}: {check_text(name, value)}\r\n"
    return lines.encode()


def decode_headers(field: bytes) -> dict[str, str]:
    headers = {}
    if field:
        for line in field.decode(errors="replace").split("\r\n"):
            name, colon, value = line.partition(":")
            if colon:
                headers[name] = value.strip(" \t")
    return headers


@functools.lru_cache(maxsize=256)
def _parse_duration(text: str, stored: bool) -> float:
    """Return seconds, or -1."""
    compact = _LONG_UNIT.sub(r"\1\2\3\4", text.lower()).removeprefix("+")
    if _DURATION_PART.fullmatch(compact + "s") and not compact[-1].isalpha():
        compact += "s"
    if not compact or _DURATION_PART.sub("", compact) or _TWO_NUMBERS.search(text):
        return -1
    if not stored and (months := _MAYBE_MONTHS.fullmatch(text)):
        remedy = f"write {months[1]}m for minutes, or give days such as 30d"
        raise InvalidError(f'the duration "{text}" is ambiguous, because M could mean minutes or months; {remedy}')
    total = sum(float(number) * _UNITS[unit] for number, unit in _DURATION_PART.findall(compact))
    return total if total < _MAX_TEXT_DURATION else -1


def seconds(value: Duration, *, stored: bool = False) -> float:
    """Read a duration. Only the text of a stored job may be ambiguous."""
    result = -1.0
    if isinstance(value, timedelta):
        result = value.total_seconds()
    elif isinstance(value, int | float):
        result = value
    elif isinstance(value, str):
        result = _parse_duration(value, stored)
    if not 0 <= result < 1e12:
        raise InvalidError(f"a duration is zero or more seconds, a timedelta, or text such as '90s' or '2h', not {value!r}")
    return result


def retention(what: str, value: Duration) -> float:
    """Read how long something is kept. A number of less than an hour is probably a count of days or hours."""
    age = seconds(value)
    if age < 3600 and not isinstance(value, timedelta) and not str(value).strip()[-1].isalpha():
        raise InvalidError(f"{what} has no unit: write '{value}d' for days, or '{value}s' for seconds")
    return age


def or_now(delay: Duration) -> Duration:
    """Return 0 for a negative delay, which results from subtracting the current time from one that has just passed."""
    span = delay.total_seconds() if isinstance(delay, timedelta) else delay
    return 0 if isinstance(span, int | float) and span < 0 else delay


def milliseconds(value: Duration) -> int:
    return round(seconds(value) * 1000)


def duration(value: Duration) -> str:
    millis = milliseconds(value)
    return f"{millis}ms" if millis % 1000 else f"{millis // 1000}s"


def matches(pattern: str, subject: str) -> bool:
    """Report whether a subject filter selects the subject."""
    wildcards = {"*": r"[^.]+", ">": r".+"}
    return bool(re.fullmatch(r"\.".join(wildcards.get(t) or re.escape(t) for t in pattern.split(".")), subject))
