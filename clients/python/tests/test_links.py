import json
import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from holdfast_mq import LinkSigner
from holdfast_mq.errors import InvalidError

SHARED = json.loads((Path(__file__).parents[3] / "testenv/cases/links.json").read_bytes())
SECRET = "s" * 32


@pytest.mark.parametrize("case", SHARED, ids=lambda case: case["name"])
def test_links_equal_the_shared_vectors(case: dict[str, Any], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("holdfast_mq._links.time", SimpleNamespace(time=lambda: case["issued"] + 0.9))
    query = {
        name: value.split(",") if name in ("topics", "headers") else value
        for name, value in reversed(case["parameters"].items())
    }
    path = [int(segment) if segment.isdecimal() else segment for segment in case["segments"]]
    signer = LinkSigner("https://example.com/jobs/", case["secret"] + "\nthe-older-secret\n")
    link = signer.sign(case["method"], path, case["expires"] - case["issued"], **query)
    assert link == "https://example.com/jobs" + case["link"]


def test_signer_rejects_bad_settings() -> None:
    for gateway in ("", "example.com", "https://", "https://u:p@example.com", "https://example.com?a"):
        with pytest.raises(InvalidError, match="URL"):
            LinkSigner(gateway, SECRET)
    for secret in ("", SECRET[1:] + "\n"):
        with pytest.raises(InvalidError, match="secret new"):
            LinkSigner("https://example.com", secret)


def test_signer_rejects_bad_arguments() -> None:
    valid: dict[str, Any] = {"method": "GET", "path": ["Q", "jobs", 1], "lifetime": "1h"}
    mistakes: dict[str, list[Any]] = {
        "method": ["get"],
        "path": ["Q/jobs/1", *(["Q", "ids", name] for name in ("", "..", None, True, "\ud800"))],
        "lifetime": [0, time.time()],
        "expires": ["1"],
        "tenant": [None, "", ["a", "b"]],
        "topics": [[], ["a,log"], "a,log"],
        "value": [True],
    }
    for name, values in mistakes.items():
        for value in values:
            with pytest.raises(InvalidError, match=name):
                LinkSigner("https://example.com", SECRET).sign(**valid | {name: value})
