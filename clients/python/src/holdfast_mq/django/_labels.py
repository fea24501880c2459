"""Gives labels to the jobs of Django's tasks, whose `using` takes no options of a backend."""

import dataclasses
from collections.abc import Mapping
from typing import Any

from django.tasks import Task

from .._transport._labels import check_labels


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class LabelledTask(Task):  # type: ignore[misc]
    labels: dict[str, str] = dataclasses.field(hash=False)


def with_labels(task: Any, labels: Mapping[str, str]) -> Any:
    """Return a task whose jobs have these labels: `with_labels(ship, {"order": "17"}).enqueue()`.

    Other backends, such as those for tests, run the task without them.
    """
    fields = {field.name: getattr(task, field.name) for field in dataclasses.fields(task)}
    return LabelledTask(**fields | {"labels": check_labels(fields.get("labels", {}) | check_labels(labels))})
