"""Connects that fail, and the order of addresses. The shared suite covers connections to real servers."""

import gc
import socket
import ssl
import threading
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from holdfast_mq import Holdfast, HoldfastError, Queue, errors
from holdfast_mq._runtime import _io
from holdfast_mq._transport._connection import Connection
from holdfast_mq._transport._servers import Server, Servers
from holdfast_mq._transport._session import Session
from holdfast_mq._transport._settings import Settings
from holdfast_mq.errors import InvalidError, UnconfirmedError


@pytest.fixture
def closed_port() -> Iterator[int]:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        yield unused.getsockname()[1]


def enqueue_error(port: int, tenant: str | None = None, **options: Any) -> HoldfastError:
    with Holdfast(f"127.0.0.1:{port}", **options) as client, pytest.raises(HoldfastError, match="not stored") as caught:
        client.queue("Q").task("t", tenant=tenant)(lambda: None).enqueue()
    assert caught.value.not_stored
    return caught.value


@pytest.mark.parametrize("tenant", [None, "acme"])
def test_an_unsent_job_is_not_stored(closed_port: int, tenant: str | None) -> None:
    error = enqueue_error(closed_port, tenant, request_timeout="50ms")
    assert type(error) is UnconfirmedError and "may" not in str(error)


def test_each_address_has_its_cause(
    closed_port: int, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    addresses = [(socket.AF_INET, ("127.0.0.1", 0)), (socket.AF_INET6, ("::ffff:127.0.0.1", 0))]
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_: addresses)
    assert _io.call(Connection(Settings())._try_servers(Servers([f"nats://ada:s3cret@queue.test:{closed_port}"]))) is None
    [warning] = caplog.messages
    assert f"queue.test:{closed_port} at 127.0.0.1:{closed_port}: connection refused" in warning
    assert "at [::ffff:127.0.0.1]" in warning and "holdfast serve" in warning and "s3cret" not in warning


@pytest.mark.parametrize(
    ("option", "content"),
    [("creds", ""), ("creds", "BEGIN NATS USER JWT\ney"), ("nkey", "SU"), ("creds", None), ("ca", None)],
)
def test_a_missing_or_incomplete_file_is_named(closed_port: int, tmp_path: Path, option: str, content: str | None) -> None:
    if content is not None:
        (tmp_path / "file").write_text(content)
    error = enqueue_error(closed_port, **{option: str(tmp_path / "file")})
    assert type(error) is InvalidError and str(tmp_path / "file") in str(error)


@pytest.mark.parametrize(("variable", "value"), [("NATS_TLS_FIRST", "maybe"), ("NATS_JS_DOMAIN", "a.b")])
def test_a_bad_variable_is_named(closed_port: int, monkeypatch: pytest.MonkeyPatch, variable: str, value: str) -> None:
    monkeypatch.setenv(variable, value)
    assert variable in str(enqueue_error(closed_port))


def test_variables_are_read_as_a_node_reads_them(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in {"USER": " ann\r\n", "PASSWORD": '"a b"\n', "TOKEN": "first\r\nsecond\n", "CREDS": "\n"}.items():
        monkeypatch.setenv(f"NATS_{name}", value)
    options = Settings().options()
    assert [options[name] for name in ("user", "password", "token")] == ["ann", "a b", "first"]


def test_silent_announced_addresses_do_not_keep_a_client_from_its_balancer(monkeypatch: pytest.MonkeyPatch) -> None:
    servers, tried = Servers(["nats://balancer"]), list[str]()
    servers.announce(Server("nats://balancer"), ["nats://a", "nats://balancer", "nats://b"])
    assert [server.address for server in servers.round()] == ["balancer", "a", "b"]
    monkeypatch.setattr("holdfast_mq._transport._servers.time", SimpleNamespace(monotonic=lambda: 2 * len(tried)))
    for _ in range(2):
        for server in servers.round():
            tried.append(server.address)
    assert tried == ["balancer", "a", "balancer", "b"]


def test_a_node_that_is_cut_off_comes_after_those_that_it_has_withdrawn() -> None:
    servers, leaving = Servers(["nats://a", "nats://b"]), Server("nats://a")
    servers.announce(leaving, ["nats://same-side", "nats://withdrawn"])
    assert [server.address for server in servers.instead_of(leaving, ["withdrawn"])] == ["b", "withdrawn", "a"]


def test_an_announced_node_may_have_a_certificate_for_its_own_address(monkeypatch: pytest.MonkeyPatch) -> None:
    names = []

    async def verify(_: Session, server: Server, __: object) -> None:
        names.append(server.tls_hostname)
        if server.tls_hostname:
            raise ssl.SSLCertVerificationError

    monkeypatch.setattr(Session, "open", verify)
    assert _io.call(Connection(Settings())._dial(Server("tls://127.0.0.2:1", "127.0.0.1"), {}))
    assert names == ["127.0.0.1", None]


def test_a_forgotten_client_disconnects(monkeypatch: pytest.MonkeyPatch) -> None:
    client, closed = Holdfast(), threading.Event()

    async def close() -> None:
        closed.set()

    monkeypatch.setattr(client.queue("Q")._endpoint.connection, "close", close)
    del client
    gc.collect()
    assert closed.wait(60)


@pytest.mark.parametrize(
    ("code", "reason", "expected"),
    [
        (10003, "tenant_required", errors.InvalidError),
        (10003, "feature_level", errors.ServerTooOldError),
        (10025, "unsupported", errors.ServerTooOldError),
        (10059, "queue_case", errors.NoQueueError),
        (10003, "lease_lost", errors.RejectedError),
    ],
)
def test_an_error_is_recognised_by_its_reason(queue: Queue, code: int, reason: str, expected: type) -> None:
    error = queue._endpoint.error({"err_code": code, "description": "reworded", "reason": reason})
    assert type(error) is expected and "reworded" in str(error)


def test_an_error_names_a_variable_that_may_be_meant_for_other_programs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NATS_JS_DOMAIN", "hub")
    assert "NATS_JS_DOMAIN is set, so unset it" in Settings().variable_hint("js_domain")
    assert not Settings(js_domain="hub").variable_hint("js_domain")


@pytest.mark.parametrize(("size", "extra"), [((1 << 20) - 1, 0), (1 << 20, 4), (4 << 20, 16)])
@pytest.mark.parametrize("overloaded", [False, True])
def test_a_large_request_waits_longer(size: int, extra: int, overloaded: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    timeouts: list[float] = []
    pauses: list[tuple[float, float]] = []

    async def ask(request: Any, *_: object) -> Any:
        timeouts.append(request.timeout)
        return SimpleNamespace(headers=None, data=b'{"error":{"code":429,"err_code":10167}}' if overloaded else b"{}")

    connection: Any = Connection(Settings())
    connection._session = SimpleNamespace(usable=True, max_payload=8 << 20, ask=ask)
    monkeypatch.setattr("random.uniform", lambda *span: pauses.append(span) or 0)
    _io.call(connection.request("subject", bytes(size), 2))
    assert (timeouts, pauses) == ([2 + extra], [(0, extra / 2)] if overloaded and extra else [])


def test_an_enqueue_declares_a_queue_that_has_just_been_deleted(closed_port: int, monkeypatch: pytest.MonkeyPatch) -> None:
    subjects: list[str] = []

    async def request(_: Connection, subject: str, *__: object, **___: object) -> Any:
        subjects.append(subject)
        if "DECLARE" in subject:
            return SimpleNamespace(headers=None, data=b'{"subjects":["q.>"],"consumer":"workers"}')
        deleted = b'{"error":{"err_code":10059,"description":"stream not found"}}'
        return SimpleNamespace(headers=None, data=deleted if len(subjects) == 1 else b'{"seqs":[7]}')

    async def ready(*_: object) -> None:
        pass

    monkeypatch.setattr(Connection, "request", request)
    monkeypatch.setattr(Connection, "ready", ready)
    with Holdfast(f"127.0.0.1:{closed_port}") as client:
        assert client.queue("Q").task("t")(lambda: None).enqueue().seq == 7
    assert subjects == ["q.t", "$JS.API.JOB.DECLARE.Q", "q.t"]
