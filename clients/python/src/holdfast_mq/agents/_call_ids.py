"""Keeps the steps and asks of tool calls apart. Their names contain the calls' IDs, which the model chooses."""

import re
from typing import Any

from ._steps import AgentRun


def separate_ids(run: AgentRun, calls: list[dict[str, Any]], field: str) -> None:
    """Replace each ID of a new reply that could make its call pass for another one, which may be approved or begun.

    That is an ID which extends another by a separator of names, as `a/b` extends `a`. The frameworks reject equal IDs in
    one reply, and the names of later ones are numbered.
    """
    for call in calls:
        given, number = str(call[field]), 1
        while any(_clash(str(call[field]), other) for other in _ids(run)):
            number += 1
            call[field] = f"{re.sub(r'[^\w-]', '_', given)}_{number}"
        note_ids(run, [call], field)


def note_ids(run: AgentRun, calls: list[dict[str, Any]], field: str) -> None:
    _ids(run).update(str(call[field]) for call in calls)


def _ids(run: AgentRun) -> set[str]:
    ids: set[str] = run.asker.memo.setdefault("call_ids", set())
    return ids


def _clash(first: str, second: str) -> bool:
    short, long = sorted((first, second), key=len)
    return long.startswith(short) and long.startswith(("/", "#", ":"), len(short))
