"""The two ways in which whitespace in JSON carries the unset fields of Pydantic models.

A signal *shows* them between two marks. Other values *hide* them in a run of spaces and tabs before an object's closing
brace, because release 0.9.0 would take visible members for set fields. JSON has no raw tab in a string, so neither form is
ambiguous. clients/libraries.md describes the hidden form, which every library reads.
"""

import re
from collections.abc import Callable
from typing import Any

from . import _json

MAX_REVEALED = 64 << 20

_SHOWN = b" \t\t "
_SHOWN_MEMBERS = re.compile(_SHOWN + b".+?" + _SHOWN)

HIDDEN = b"\t \t \t\t"
_HIDDEN_MEMBERS = re.compile(HIDDEN + rb"([ \t]*)(\}?)")
_MIN_TEXT_BITS = 32  # a shorter run is the number of an earlier one
_TO_WHITESPACE, _TO_BITS = bytes.maketrans(b"01", b" \t"), bytes.maketrans(b" \t", b"01")


def show(whole: Any, part: Any) -> bytes:
    """Return the JSON of `whole`, with marks around the members that `part` lacks. Both are parsed JSON."""
    return _join(whole, part, lambda members: _SHOWN + members + _SHOWN)


def without_shown(data: bytes) -> bytes:
    """Return the JSON of the argument `part` of `show`."""
    return _SHOWN_MEMBERS.sub(b"", data)


def hide(whole: Any, part: Any) -> bytes:
    """Return the JSON of `part`, with the further members of `whole` in its whitespace."""
    numbers: dict[bytes, int] = {}
    size = 0

    def to_whitespace(members: bytes) -> bytes:
        nonlocal size
        if (size := size + len(members)) > MAX_REVEALED:
            raise ValueError(f"the defaults of its unset fields exceed {MAX_REVEALED >> 20} MiB")
        bits = f"{numbers[members]:b}" if members in numbers else f"{int.from_bytes(members):0{8 * len(members)}b}"
        numbers.setdefault(members, len(numbers))
        return HIDDEN + bits.encode().translate(_TO_WHITESPACE)

    return _join(whole, part, to_whitespace)


def reveal(data: bytes) -> bytes:
    """Return the JSON of the argument `whole` of `hide`. Whitespace that `hide` cannot have written stays as it is."""
    if HIDDEN not in data:
        return data
    texts: list[bytes] = []
    size = 0

    def to_members(match: re.Match[bytes]) -> bytes:
        nonlocal size
        bits = match[1].translate(_TO_BITS)
        if not (bits and match[2]):
            return match[0]
        if len(bits) < _MIN_TEXT_BITS:
            members = texts[int(bits, 2)]
        else:
            texts.append(members := int(bits, 2).to_bytes(len(bits) // 8))
        if (size := size + len(members)) > MAX_REVEALED:
            raise OverflowError
        return members + b"}"

    try:
        return _HIDDEN_MEMBERS.sub(to_members, data)
    except IndexError, OverflowError:
        return data


def _join(whole: Any, part: Any, mark: Callable[[bytes], bytes]) -> bytes:
    if whole == part:
        return _json.encode(part)
    if isinstance(whole, list) and isinstance(part, list) and len(whole) == len(part):
        return b"[%b]" % b",".join([_join(full, item, mark) for full, item in zip(whole, part, strict=True)])
    if not (isinstance(whole, dict) and isinstance(part, dict)):
        return _json.encode(part)
    if all(whole.get(key) == item for key, item in part.items()):
        members = _json.encode(part)[1:-1]
    else:
        members = b",".join([b"%b:%b" % (_json.encode(key), _join(whole.get(key), part[key], mark)) for key in part])
    if unset := {key: item for key, item in whole.items() if key not in part}:
        members += mark((b"," if members else b"") + _json.encode(unset)[1:-1])
    return b"{%b}" % members
