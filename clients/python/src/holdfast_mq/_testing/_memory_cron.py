"""The server's patterns of schedules, for the test client."""

import contextlib
import re
from collections.abc import Callable
from datetime import UTC, datetime, timedelta, tzinfo
from zoneinfo import ZoneInfo

from .. import _codec
from ._memory_rules import Rejection, span

Pattern = Callable[[datetime], "datetime | None"]
"""Returns the first firing after a time in UTC."""

_NAMED = {"@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *", "@monthly": "0 0 1 * *", "@weekly": "0 0 * * 0"}
_NAMED |= {"@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@hourly": "0 * * * *"}
_FIELDS = [
    ("second", 0, 59, ""),
    ("minute", 0, 59, ""),
    ("hour", 0, 23, ""),
    ("day of month", 1, 31, ""),
    ("month", 1, 12, "jan feb mar apr may jun jul aug sep oct nov dec"),
    ("day of week", 0, 6, "sun mon tue wed thu fri sat"),
]
_ITEM = re.compile(r"(?:[*?]|(\w+)(?:-(\w+))?)(?:/(0*[1-9]\d*))?", re.ASCII)


def _parse_field(text: str, name: str, low: int, high: int, names: str) -> set[int]:
    def value(word: str) -> int:
        return int(word) if word.isdecimal() else low + names.split().index(word) if word in names.split() else -1

    limit = 7 if high == 6 else high  # Sunday is 0 or 7
    values: set[int] = set()
    for item in filter(None, text.lower().split(",")):
        first, last, step = match.groups() if (match := _ITEM.fullmatch(item)) else ("", "", "")
        start = value(first) if first else low
        end = value(last) if last else start if first and not step else max(start, high)
        if limit > high and start > end == 0:
            end = limit
        if not match or not low <= start <= end <= limit:
            raise Rejection(f'bad {name} "{text}": use *, or values, rising ranges and steps from {low} to {limit}')
        values.update(n % (high + 1) for n in range(start, end + 1, int(step or 1)))
    return values


def _ambiguity(words: list[str]) -> str | None:
    """Return why the server rejects six valid fields, if it does."""
    day, weekday = words[3], words[5]
    if day == "?" and weekday[0] not in "*?" and re.search("[1-7]", weekday):
        return "day of week 1 could be Monday or Sunday; write names such as mon-fri"
    if not {day, weekday} & {"*", "?", "*/1"}:
        return "either the day of month or the day of week would match; use two schedules"
    for word, (name, low, high, _) in zip(words, _FIELDS, strict=True):
        step = int(match[1]) if (match := re.fullmatch(r"[^,/-]*/(\d+)", word)) else 1
        if {"day of month": step >= 7, "day of week": step > 7}.get(name, (high - low + 1) % step):
            return f"{word} gives no even interval; list the values, or use @every with a duration"
    return None


def _parse_cron(text: str, zone: tzinfo) -> Pattern:
    if len(words := text.split()) not in (5, 6):
        raise Rejection(f'"{text}" does not have five or six fields: use a pattern such as "0 8 * * *"')
    maybe_year = len(words) == 6 and "?" in (words[2], words[4])
    words = ["0", *words][-6:]
    seconds, minutes, hours, days, months, weekdays = (_parse_field(w, *f) for w, f in zip(words, _FIELDS, strict=True))
    if problem := "it may end with a year; remove that, or write * for ?" if maybe_year else _ambiguity(words):
        raise Rejection(f'the pattern "{text}" is ambiguous: {problem}')

    def next_firing(after: datetime) -> datetime | None:
        local = after.astimezone(zone).replace(microsecond=0)
        while local.year <= after.year + 5:
            if local.month not in months or local.day not in days or local.isoweekday() % 7 not in weekdays:
                local = local.replace(hour=23, minute=59, second=59)
            elif local.hour not in hours:
                local = local.replace(minute=59, second=59)
            elif local.minute not in minutes:
                local = local.replace(second=59)
            elif local.second in seconds and local > after:
                return local.astimezone(UTC)
            local += timedelta(seconds=1)
        return None

    return next_firing


def parse_pattern(text: str, zone: str | None) -> Pattern:
    kind, _, value = text.partition(" ")
    if kind not in ("@at", "@every"):
        try:
            return _parse_cron(_NAMED.get(text, text), ZoneInfo(zone) if zone else UTC)
        except KeyError, ValueError, OSError:
            raise Rejection(
                f'unknown time zone "{zone}": use an IANA name such as Europe/Berlin, or install tzdata'
            ) from None
    if zone:
        raise Rejection("@at and @every take no time zone: remove it, or use a cron pattern")
    if kind == "@every":
        if span(value) >= 1:
            return lambda after: after + timedelta(seconds=span(value))
        if re.fullmatch(r"[ \d.]+M", value):
            raise Rejection(f'the duration "{value}" is ambiguous: write m for minutes, or give days such as 30d')
        raise Rejection(f'bad interval "{value}": use at least 1s, such as @every 30s or @every 1d')
    with contextlib.suppress(ValueError):
        if "T" in value and (at := _codec.parse_time(value)).tzinfo:
            return lambda after: at if at > after else None
    raise Rejection(f'bad time "{value}": use RFC 3339, such as @at 2030-01-31T08:00:00Z')
