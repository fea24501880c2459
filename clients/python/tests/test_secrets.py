"""The secrets in messages, stacks and copied log lines."""

import http.client
import json
import logging
from pathlib import Path
from typing import Any

import pytest

from holdfast_mq import Holdfast, Job, JobLogHandler, errors
from holdfast_mq._runtime._secrets import Mask
from holdfast_mq._workflow._failures import describe
from holdfast_mq.testing import TestClient

TABLES = [Path(__file__).parents[3] / f"testenv/cases/{name}.json" for name in ("secrets", "secrets_in_text")]
SHARED = [case for table in TABLES for case in json.loads(table.read_bytes())]
PLANTED = "hunter2"


@pytest.mark.parametrize("case", SHARED, ids=lambda case: ascii(case["text"]))
def test_the_shared_rules(case: dict[str, str]) -> None:
    assert Mask()(case["text"]) == Mask()(case["masked"]) == case["masked"]


def test_the_values_of_credential_variables_are_masked(monkeypatch: pytest.MonkeyPatch) -> None:
    mask = Mask()
    variables = {"BOT_TOKEN": "123:ab", "db_password": "123:abcd\n", "USE_AUTH": "false", "SHOP_REGION": "europe"}
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    assert mask("/bot123:ab/send -p123:abcd false europe") == "/bot***/send -p*** false europe"


@pytest.mark.parametrize("patterns", ["sk_", ["("], ["x*"], [b"x"], [1], None])
def test_invalid_patterns(patterns: Any) -> None:
    with pytest.raises(errors.InvalidError, match="secret_patterns"):
        Holdfast(secret_patterns=patterns)


def test_truncation_and_causes_reveal_nothing() -> None:
    with pytest.raises(http.client.InvalidURL) as raised:
        http.client.HTTPConnection(f"user:{PLANTED}@127.0.0.1")
    for error in raised.value, ValueError(f"http://user:{PLANTED * 2000}@127.0.0.1"):
        assert PLANTED not in describe(error, Mask()).decode()


def test_a_port_in_a_cause_reveals_nothing() -> None:
    error = ValueError("Invalid URL: port can't be converted to integer")
    error.__context__ = ValueError(f"invalid literal for int() with base 10: {PLANTED!r}")
    assert b"with base 10: '***'" in describe(error, Mask())


def test_only_the_stored_copies_are_masked() -> None:
    client, logger = Holdfast(secret_patterns=[r"sk_\w+"]), logging.Logger("application")
    logger.addHandler(JobLogHandler())
    text, masked = f"sk_{PLANTED} /?sig={PLANTED}", "*** /?sig=***"
    error = errors.PermanentError(text)
    vars(error).update(detail=text, order=17)

    @client.queue("Q").task("t")
    def fail(job: Job) -> None:
        job.log(text)
        logger.info("%s", text)
        raise error from ValueError(text)

    with TestClient(client) as memory:
        handle = fail.enqueue()
        with pytest.raises(errors.PermanentError):
            memory.drain()
        assert str(error) == text
        assert [event.value for event in handle.follow() if event.kind == "line"] == [text, masked]
        assert handle.info().errors[0].count(masked) == 2
        with pytest.raises(errors.JobDeadError) as raised:
            handle.result()
        assert raised.value.fields == {"order": 17, "detail": "*** /?sig=***"}
