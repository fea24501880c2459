import contextlib
import json
import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from holdfast_mq import Holdfast, LinkSigner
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


def test_the_link_of_a_task_has_its_options() -> None:
    signer = LinkSigner("https://example.com", SECRET)
    queue = Holdfast().queue("PAY")

    @queue.task("refund")
    def refund() -> None: ...

    @queue.task("charge", max_attempts=1, key="ledger", ttl="30s", headers={"A": "b"}, on_failure=refund)
    def charge() -> None: ...

    path = "/v1/queues/PAY/tasks/charge?failure_task=true&fixed_headers=%7B%22A%22%3A%22b%22%7D"
    link = signer.sign_task(charge, "1h", key="other", reuse_id=True, decode=False)
    assert path + "&key=other&max_attempts=1&reuse_id=true&ttl=30s&issued=" in link
    with pytest.raises(InvalidError, match="id_field"):
        signer.sign_task(charge.using(id="a"), "1h")


def test_a_link_has_only_the_routes_and_parameters_of_the_gateway() -> None:
    routes = json.loads((Path(__file__).parents[3] / "testenv/cases/link_routes.json").read_text())
    links = LinkSigner("https://jobs.example.com", "s" * 32)
    names = {"id_feild", *(name for known in routes.values() for name in known)}
    for route, known in routes.items():
        method, path = route.split()
        for name in names:
            with contextlib.nullcontext() if name in known else pytest.raises(InvalidError, match="no parameter"):
                assert f"?{name}=" in links.sign(method, ["Q", *path.split("/")], "1h", **{name: "true"})
    for method, path in [("GET", "tasks/t"), ("POST", "jobs/1"), ("POST", "ids/a/signal/go")]:
        with pytest.raises(InvalidError, match="no route"):
            links.sign(method, ["Q", *path.split("/")], "1h")
    for value in ("id", False):
        with pytest.raises(InvalidError, match="no parameter id_feild"):
            links.sign_task(Holdfast().queue("Q").task("t")(lambda: None), "1h", id_feild=value)
