"""Reads the arguments of `job.log` and `job.set_progress`. It accepts anything, because an error would repeat the job."""

import json
import logging
import re
from collections.abc import Mapping, Sequence

MAX_PROGRESS = 512
_SPELLINGS = {
    "debug": ("debug", "trace", logging.DEBUG),
    "info": ("info", None, logging.INFO),
    "warn": ("warn", "warning", logging.WARNING),
    "error": ("error", "critical", "fatal", logging.ERROR, logging.CRITICAL),
}


def read_level(value: object) -> str | None:
    """Return the stored name of a level, or None if the value is not a level."""
    if not isinstance(value, str | int | None):
        return None
    spelling = value.lower() if isinstance(value, str) else value
    return next((level for level, spellings in _SPELLINGS.items() if spelling in spellings), None)


def join_line(parts: Sequence[object], fields: Mapping[str, object]) -> str:
    return " ".join([*map(_to_text, parts), *(f"{name}={_to_text(value)}" for name, value in fields.items())])


def _to_text(value: object) -> str:
    try:
        return str(value)
    except Exception:
        return f"<unprintable {type(value).__name__}>"


def progress_line(value: object) -> str:
    """Return any value as the text of a header."""
    try:
        text = json.dumps(value, separators=(",", ":"), default=str) if isinstance(value, int | float | dict) else str(value)
    except Exception:
        text = f"<{type(value).__name__}>"
    line = re.sub(r"[\x00-\x1f\x7f-\x9f]", " ", text[:MAX_PROGRESS])
    return line.encode(errors="replace")[:MAX_PROGRESS].decode(errors="ignore")
