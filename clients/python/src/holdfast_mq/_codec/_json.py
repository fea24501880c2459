"""The JSON form of Python values, which does not depend on annotations."""

import base64
import dataclasses
import enum
import functools
import json
import re
from collections import deque
from collections.abc import Callable, Mapping
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from pathlib import PurePath
from typing import Any, cast
from uuid import UUID

SCALARS = frozenset([str, int, float, bool, type(None)])
SECRET_REMEDY = "a job is stored as readable JSON, so pass a reference to the secret, or reveal it in a field_serializer"

_PERIOD = re.compile(r"(-?)P(?=.*\d)(?:(\d+)Y)?(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+)(?:\.(\d+))?S)?)?")


Simplify = Callable[[Any], Any]


def cached[F: Callable[..., Any]](function: F) -> F:
    """Remember what a function has found out about a class."""
    return cast(F, functools.lru_cache(maxsize=4096)(function))


@cached
def model_fields(kind: Any) -> dict[str, Any]:
    """Return the fields of a Pydantic model, whose own property is slow."""
    return dict(kind.model_fields)


def is_model(value: object) -> bool:
    return is_model_class(type(value))


def is_model_class(kind: object) -> bool:
    return isinstance(kind, type) and hasattr(kind, "model_fields_set")


@cached
def init_fields(kind: type) -> tuple[str, ...] | None:
    """Return the names of the fields that a dataclass stores, or None for another class."""
    return tuple(field.name for field in dataclasses.fields(kind) if field.init) if dataclasses.is_dataclass(kind) else None


def simplify(value: Any) -> Any:
    """Return an object as a value that is closer to JSON, or raise ValueError."""
    if type(value) is Decimal or type(value) is UUID:
        return str(value)
    if hasattr(value, "model_dump"):
        return value.model_dump(mode="json", by_alias=True)
    if (names := init_fields(type(value))) is not None:
        return _fields(value, names)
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


def _fields(record: Any, names: tuple[str, ...]) -> dict[str, Any]:
    """A dataclass of Pydantic can declare that its bytes are base64, as an image in a message of Pydantic AI does."""
    fields = {name: getattr(record, name) for name in names}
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


def encode_natively(value: Any) -> bytes:
    """Like `encode`, but Pydantic writes the outer models. That is faster, but bypasses their method `model_dump`."""
    if is_model(value):
        return bytes(value.__pydantic_serializer__.to_json(value, by_alias=True, warnings=False))
    if type(value) is list and value and is_model(value[0]):
        return b"[%b]" % b",".join(map(encode_natively, value))
    if type(value) is dict and any(is_model(item[0] if type(item) is list and item else item) for item in value.values()):
        return b"{%b}" % b",".join([b"%b:%b" % (encode(_key(key)), encode_natively(item)) for key, item in value.items()])
    return encode(value)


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


def split_list(data: bytes) -> list[bytes]:
    """Return the JSON of each item of an array, with the white space that may mark it, or raise ValueError."""
    text, items, start = data.decode().strip(), [], 1
    while start < len(text) - 1:
        _, end = _decoder.raw_decode(text, _skip_space(text, start))
        end = _skip_space(text, end)
        items.append(text[start:end].encode())
        start = end + 1
    return items


def _skip_space(text: str, index: int) -> int:
    while text[index : index + 1].isspace():
        index += 1
    return index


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
