"""Applications keep the library's values in caches and result stores, across upgrades.

pickles.json has the public classes, and the pickles of each value by the first release that wrote them so.
"""

import importlib
import json
import pickle
from pathlib import Path
from typing import Any

import pytest

from holdfast_mq import Failure, Info, Received, ScheduleInfo, StepFailedError
from holdfast_mq.errors import Interrupted, JobFailedError

STORED = json.loads(Path(__file__).with_name("pickles.json").read_bytes())


def load(name: str) -> list[Any]:
    return [pickle.loads(text.encode("latin-1")) for text in STORED[name].values()]


@pytest.mark.parametrize("path", STORED["classes"])
def test_a_public_class_keeps_its_module(path: str) -> None:
    module, _, name = path.rpartition(".")
    assert isinstance(getattr(importlib.import_module(module), name), type)


def test_stored_infos_load() -> None:
    for info in load("info"):
        assert (type(info), info.seq, info.args, info.unread) == (Info, 1, {"text": "hello"}, {})
    assert [(type(schedule), schedule.tenant) for schedule in load("schedule")] == [
        (ScheduleInfo, None),
        (ScheduleInfo, "acme"),
    ]
    assert [redriven.skipped for redriven in load("redriven")] == [1]


def test_stored_values_of_a_workflow_load() -> None:
    assert load("received") == [Received("chat", 7)]
    for failure in load("failure"):
        assert failure == Failure("ship", 7, None, "dead", "term", "no stock", {"charge": 1})
    for error in load("child_failed"):
        assert isinstance(error, JobFailedError) and isinstance(error, StepFailedError) and error.step == "labels"
    assert [isinstance(error, Interrupted) for error in load("released")] == [True]
