"""The marks around the unset fields of Pydantic models. Readers that do not know them see only whitespace."""

import re
from typing import Any

from . import _json

MARK = b" \t\t "  # JSON has no raw tab in a string
_OPEN, _CLOSE = b"\x01", b"\x02"  # nor these, which enclose single members until `finish`
_FIRST_MEMBERS = re.compile(b"\x01([^\x02]*)\x02(,?)")


def mark(whole: Any, part: Any) -> bytes:
    """Return the JSON of `whole`, with marks around the members that `part` lacks. Both are parsed JSON."""
    return finish(_enclose_missing(whole, part))


def _enclose_missing(whole: Any, part: Any) -> bytes:
    if whole != part and isinstance(whole, list) and isinstance(part, list) and len(whole) == len(part):
        return b"[%b]" % b",".join(map(_enclose_missing, whole, part, strict=True))
    if whole == part or not (isinstance(whole, dict) and isinstance(part, dict)):
        return _json.encode(whole)
    members = []
    for key, item in whole.items():
        member = b"%b:%b" % (_json.encode(key), _enclose_missing(item, part.get(key, item)))
        members.append(member if key in part else enclose(member))
    return b"{%b}" % b",".join(members)


def enclose(member: bytes) -> bytes:
    return _OPEN + member + _CLOSE


def finish(data: bytes) -> bytes:
    """Put marks around each run of enclosed members, and around the comma that would be left without that run."""
    data = data.replace(_CLOSE + b"," + _OPEN, b",").replace(b"," + _OPEN, MARK + b",")
    if _OPEN in data:
        data = _FIRST_MEMBERS.sub(MARK + rb"\1\2" + MARK, data)
    return data.replace(_CLOSE, MARK)


def is_marked(data: bytes) -> bool:
    """Indented JSON may contain the mark by chance."""
    return MARK in data and b"\n" not in data and data.count(MARK) % 2 == 0


def without_marked(data: bytes) -> bytes:
    """Return the JSON of the argument `part` of `mark`."""
    return b"".join(data.split(MARK)[::2]) if is_marked(data) else data
