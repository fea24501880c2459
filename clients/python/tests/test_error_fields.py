"""The stored fields of exceptions. The corpus has programs with real HTTP clients and SQLAlchemy."""

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest

from holdfast_mq import Holdfast, errors
from holdfast_mq._codec._redaction import OMITTED, FieldOptions, Redaction
from holdfast_mq.testing import TestClient

SHARED = json.loads((Path(__file__).parents[3] / "testenv/cases/error_fields.json").read_bytes())


@pytest.mark.parametrize("case", SHARED, ids=lambda case: case["name"])
def test_the_shared_rules(case: dict[str, Any]) -> None:
    redaction = Redaction(FieldOptions(case.get("keep", ()), case.get("omit", ())))
    fields = {k: redaction.field("application" if "own" in case else "dependency", k, v) for k, v in case["fields"].items()}
    assert {name: value for name, value in fields.items() if value is not OMITTED} == case["stored"]
    assert sorted(redaction.omitted) == case.get("omitted", [])


def store(error: Exception, **options: Any) -> dict[str, Any]:
    """Return the fields of the second of two jobs that die of an error."""
    client = Holdfast(**options)

    @client.queue("Q").task("t", max_attempts=1)
    def fail() -> None:
        raise error

    with TestClient(client) as memory:
        for _ in range(2):
            handle = fail.enqueue()
            with pytest.raises(type(error)):
                memory.drain()
        with pytest.raises(errors.JobDeadError) as raised:
            handle.result()
    return raised.value.fields


class ExportError(subprocess.CalledProcessError):
    def __init__(self) -> None:
        super().__init__(3, "export --key hunter2")
        self.advice = "Try again later"


def test_a_subclass_has_attributes_of_both_owners(caplog: pytest.LogCaptureFixture) -> None:
    assert store(ExportError()) == {"returncode": 3, "output": None, "stderr": None, "advice": "Try again later"}
    assert [text.partition("secrets: ")[2][:4] for text in caplog.messages if "keep_error_fields" in text] == ["cmd;"]


def test_a_builtin_exception_belongs_to_the_code_that_raises_it() -> None:
    error = ValueError()
    vars(error).update(advice="Try again later", token="hunter2")
    assert store(error) == {"advice": "Try again later"}


def test_the_options_overrule_the_rules() -> None:
    error = subprocess.CalledProcessError(3, "a b", output=Path(__file__).open)  # the output is not JSON
    fields = store(error, keep_error_fields=["cmd", "output.__name__"], omit_error_fields=["returncode", "stderr"])
    assert fields == {"cmd": "a b", "output": {"__name__": "open"}}
    with pytest.raises(errors.InvalidError, match="keep_error_fields must be a list"):
        Holdfast(keep_error_fields="cmd")
