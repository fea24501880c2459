"""The labels of jobs, and the header that carries them."""

import json
import re
from collections.abc import Mapping

from ..errors import InvalidError
from ._wire import check_text

LABELS = "Holdfast-Labels"
MAX_LABELS, MAX_VALUE = 4, 255


def check_name(what: str, name: object) -> str:
    """Return the name of a label or a limit."""
    if not isinstance(name, str) or not re.fullmatch(r"[A-Za-z0-9_.-]{1,32}", name):
        raise InvalidError(f'the {what} name {name!r:.64} is invalid: use 1 to 32 ASCII letters, digits, "_", "-" and "."')
    return name


def check_labels(labels: Mapping[str, str]) -> dict[str, str]:
    if not isinstance(labels, Mapping):
        raise InvalidError(f'labels must be a mapping such as {{"order": "17"}}, not {labels!r:.64}')
    if len(labels) > MAX_LABELS:
        raise InvalidError(f"there are {len(labels)} labels: use at most {MAX_LABELS}")
    for name, value in labels.items():
        what = f"the value of the label {check_name('label', name)!r}"
        if not 1 <= (size := len(check_text(what, value).encode())) <= MAX_VALUE:
            raise InvalidError(f"{what} has {size} bytes: use 1 to {MAX_VALUE}")
    return dict(labels)


def encode_labels(labels: Mapping[str, str]) -> str | None:
    """Return the header's value, or None without labels."""
    return json.dumps(labels, separators=(",", ":"), sort_keys=True) if (labels := check_labels(labels)) else None


def labels_of(headers: Mapping[str, str]) -> dict[str, str]:
    return json.loads(headers[LABELS]) if LABELS in headers else {}
