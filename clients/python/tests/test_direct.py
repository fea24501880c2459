"""A caller that sends for itself, against a scripted server. The shared suite covers TLS and logins."""

import contextlib
import json
import os
import socketserver
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import pytest

from holdfast_mq import Holdfast, HoldfastError
from holdfast_mq._transport import _direct
from holdfast_mq._transport._direct import MIN_SERIES


class Received(NamedTuple):
    connection: int
    message_id: bytes


class Server(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.accepted, self.max_connections = 0, 100
        self.open: set[int] = set()
        self.received: list[Received] = []
        self.faults: list[bytes | None] = []
        """What follows the next messages in place of a confirmation: bytes, or None for the end of the connection."""


class Handler(socketserver.StreamRequestHandler):
    server: Server

    def handle(self) -> None:
        self.server.accepted += 1
        self.number = self.server.accepted
        self.server.open.add(self.number)
        self.wfile.write(b'INFO {"headers":true,"max_payload":1048576}\r\n')
        with contextlib.suppress(OSError):
            while self.number <= self.server.max_connections and self.serve(self.rfile.readline().split()):
                pass
        self.server.open.remove(self.number)

    def serve(self, words: list[bytes]) -> bool:
        if words == [b"PING"]:
            self.wfile.write(b"PONG\r\n")
        if words[:1] != [b"HPUB"]:
            return bool(words)
        message_id = self.rfile.read(int(words[-1]) + 2).partition(b"Nats-Msg-Id: ")[2].split()[0]
        self.server.received.append(Received(self.number, message_id))
        seq = len({received.message_id for received in self.server.received})
        reply = self.server.faults.pop(0) if self.server.faults else b'{"seqs":[%d]}' % seq
        if reply and reply.startswith(b"{"):
            reply = b"PING\r\nINFO {}\r\nMSG %b 1 %d\r\n%b\r\n" % (words[2], len(reply), reply)
        self.wfile.write(reply or b"")
        return reply is not None


Enqueue = Callable[[], Any]


@pytest.fixture
def server(monkeypatch: pytest.MonkeyPatch) -> Iterator[Server]:
    monkeypatch.setattr(_direct, "MAX_GAP", 60)
    monkeypatch.setattr(_direct, "IDLE_TIME", 60)
    with Server() as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        yield server
        server.shutdown()


@pytest.fixture
def client(server: Server) -> Iterator[Holdfast]:
    with Holdfast(f"127.0.0.1:{server.server_address[1]}") as client:
        yield client


@pytest.fixture
def enqueue(client: Holdfast) -> Enqueue:
    """Return a function whose next call is the first to use the second socket."""
    task = client.queue("Q").task("t")(lambda: None)
    for _ in range(MIN_SERIES + 1):  # the first job shows that the queue exists
        task.enqueue()
    return task.enqueue


def wait_until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.01)


def test_a_series_uses_a_second_socket_until_the_client_closes(server: Server, client: Holdfast, enqueue: Enqueue) -> None:
    assert server.accepted == 1
    assert [enqueue().seq, enqueue().seq] == [MIN_SERIES + 2, MIN_SERIES + 3]
    assert [received.connection for received in server.received[-3:]] == [1, 2, 2]
    client.close()
    wait_until(lambda: not server.open)


def test_a_pause_ends_a_series(server: Server, enqueue: Enqueue, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_direct, "MAX_GAP", 0)
    enqueue()
    assert server.accepted == 1


def test_an_idle_socket_closes(server: Server, enqueue: Enqueue, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_direct, "IDLE_TIME", 0.01)
    enqueue()
    wait_until(lambda: server.accepted == 2 and server.open == {1})


@pytest.mark.parametrize(
    "fault", [None, b"", b"-ERR 'Stale Connection'\r\n", b"{}", b"{", b'{"error":{"err_code":10008}}'], ids=repr
)
def test_the_loop_repeats_a_doubtful_message_with_its_id(server: Server, enqueue: Enqueue, fault: bytes | None) -> None:
    server.faults.append(fault)
    assert enqueue().seq == MIN_SERIES + 2
    first, repeat = server.received[-2:]
    assert (first.connection, repeat.connection, repeat.message_id) == (2, 1, first.message_id)


def test_a_job_may_be_stored_although_its_repeat_is_rejected(server: Server, enqueue: Enqueue) -> None:
    server.faults += [None, b'{"error":{"err_code":10002,"description":"full"}}']
    with pytest.raises(HoldfastError, match="may be stored") as caught:
        enqueue()
    assert not caught.value.not_stored


def test_a_rejected_job_is_not_stored(server: Server, enqueue: Enqueue) -> None:
    server.faults += [
        json.dumps({"seqs": [0], "errors": [{"index": 0, "err_code": 10002, "description": "full"}]}).encode()
    ] * 2
    with pytest.raises(HoldfastError, match="full") as caught:
        enqueue()
    assert caught.value.not_stored


def test_a_rejected_socket_is_not_tried_again(server: Server, enqueue: Enqueue) -> None:
    server.max_connections = 1
    for _ in range(3 * MIN_SERIES):
        enqueue()
    assert (server.accepted, len(server.received)) == (2, 4 * MIN_SERIES + 1)


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_child_neither_uses_nor_keeps_the_socket(server: Server, client: Holdfast, enqueue: Enqueue) -> None:
    enqueue()
    reader, writer = os.pipe()
    if not (child := os.fork()):
        try:
            os.close(writer)
            enqueue()
            os.read(reader, 1)
        finally:
            os._exit(0)
    try:
        wait_until(lambda: server.received[-1].connection == 3)
        enqueue()
        assert server.received[-1].connection == 2
        client.close()
        wait_until(lambda: server.open == {3})
    finally:
        os.close(writer)
        os.close(reader)
        os.waitpid(child, 0)
