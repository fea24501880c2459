"""The JSON form of Python values, which does not depend on annotations."""

import base64
import dataclasses
import enum
import json
import re
from collections import deque
from collections.abc import Callable, Mapping
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from pathlib import PurePath
from typing import Any
from uuid import UUID

SCALARS = frozenset([str, int, float, bool, type(None)])
SECRET_REMEDY = "a job is stored as readable JSON, so pass a reference to the secret, or reveal it in a field_serializer"

_PERIOD = re.compile(r"(-?)P(?=.*\d)(?:(\d+)Y)?(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+)(?:\.(\d+))?S)?)?")


Simplify = Callable[[Any], Any]


def simplify(value: Any) -> Any:
    """Return an object as a value that is closer to JSON, or raise ValueError."""
    if hasattr(value, "model_dump"):
        return value.model_dump(mode="json", by_alias=True)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return _fields(value)
    if isinstance(value, enum.Enum):
        return value.value
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, UUID | Decimal | PurePath):
        return str(value)
    if isinstance(value, set | frozenset):
        return list(value)
    remedy = f"; {SECRET_REMEDY}" if hasattr(value, "get_secret_value") else ""
    raise ValueError(f"a value of the type {type(value).__name__} has no JSON form{remedy}")


def _fields(record: Any) -> dict[str, Any]:
    """A dataclass of Pydantic can declare that its bytes are base64, as an image in a message of Pydantic AI does."""
    fields = {field.name: getattr(record, field.name) for field in dataclasses.fields(record) if field.init}
    if getattr(record, "__pydantic_config__", {}).get("val_json_bytes") != "base64":
        return fields
    return {name: to_plain(value) if isinstance(value, bytes) else value for name, value in fields.items()}


_decoder = json.JSONDecoder()


def encode(value: object, simplify: Simplify = simplify) -> bytes:
    """Return a value as JSON that is usable without an annotation, or raise ValueError."""
    encoder = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=simplify)
    try:
        return encoder.encode(value).encode()
    except (TypeError, RecursionError) as error:
        raise ValueError(str(error)) from None


def to_plain(value: Any, simplify: Simplify = simplify) -> Any:
    """Return a value as lists, dicts and scalars. Unlike `encode`, it takes values that only an annotation restores."""
    if value is None or (isinstance(value, str | int | float) and not isinstance(value, enum.Enum)):
        return value
    if isinstance(value, list | tuple | deque):
        return [to_plain(item, simplify) for item in value]
    if isinstance(value, Mapping):
        return {_key(key): to_plain(item, simplify) for key, item in value.items()}
    if isinstance(value, bytes | bytearray):
        return base64.b64encode(value).decode()
    if isinstance(value, timedelta):
        size = abs(value)
        decimals = f".{size.microseconds:06}".rstrip(".0")
        return f"{'-' if value.days < 0 else ''}P{size.days}DT{size.seconds}{decimals}S"
    return to_plain(simplify(value), simplify)


def _key(key: object) -> str:
    plain = to_plain(key)
    if isinstance(plain, list | dict):
        raise ValueError(f"a {type(key).__name__} cannot be a key in JSON; use a list of pairs")
    return plain if isinstance(plain, str) else encode(plain).decode()


def loads(data: bytes) -> Any:
    """Return the value of JSON, None for no bytes, or raise ValueError."""
    try:
        text = data.decode()
        if text[:1] == "{":  # for short arguments, json.loads spends more time on whitespace than on parsing
            value, end = _decoder.raw_decode(text)
            if end == len(text):
                return value
        return json.loads(text) if text else None
    except RecursionError:
        raise ValueError("the JSON is nested too deeply") from None


def parse_time(text: str) -> datetime:
    """Read RFC 3339, which allows a lowercase "z"."""
    return datetime.fromisoformat(text.upper())


def parse_timedelta(value: str | float) -> timedelta:
    """Read seconds, or an ISO 8601 duration as Pydantic writes it."""
    if not isinstance(value, str):
        return timedelta(seconds=value)
    if not (match := _PERIOD.fullmatch(value)):
        raise ValueError(f"{value!r} is not an ISO 8601 duration")
    sign, *whole, decimals = match.groups("0")
    years, days, hours, minutes, seconds = map(int, whole)
    size = timedelta(365 * years + days, seconds, int(decimals[:6].ljust(6, "0")), minutes=minutes, hours=hours)
    return -size if sign else size
