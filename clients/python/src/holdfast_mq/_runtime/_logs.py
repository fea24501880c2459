"""Keeps the text of users from acting on a terminal, or from passing for a line of the log."""

import logging
import re

from ._secrets import Mask

_CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u2028\u2029\u202a-\u202e\u2066-\u2069\ud800-\udfff]")
_INDENT = "    "


def escape(text: str) -> str:
    """Return text with its control characters spelled out, and its further lines indented."""
    return _CONTROL.sub(lambda control: ascii(control[0])[1:-1], text).replace("\n", "\n" + _INDENT)


def escape_record(record: logging.LogRecord) -> bool:
    """A filter for a logger. It keeps the exception, and a harmless message's template, for handlers such as Sentry's.

    It also masks the exception's text, with the client's patterns if the call has `extra={"mask": ...}`.
    """
    mask = vars(record).pop("mask", Mask())
    try:
        message = record.getMessage()
    except Exception:  # the handler reports it
        return True
    if (escaped := escape(message)) != message:
        record.msg, record.args = escaped, ()
    if record.exc_info:
        record.exc_text = _INDENT + escape(mask(logging.Formatter().formatException(record.exc_info)))
    return True
