"""The producer against a scripted connection, for faults that a real server rarely shows."""

import asyncio
import json
from collections.abc import Awaitable, Callable
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

from holdfast_mq._runtime import _io
from holdfast_mq._transport import _wire
from holdfast_mq._transport._connection import Connection, NoResponders, Unavailable
from holdfast_mq._transport._endpoint import NO_TENANT, Endpoint
from holdfast_mq._transport._producer import MAX_IN_FLIGHT, Outgoing, Producer, Stored
from holdfast_mq._transport._session import LimitLowered
from holdfast_mq._transport._settings import Settings
from holdfast_mq._transport._transit import NoReply
from holdfast_mq.errors import InvalidError, NoQueueError, PermissionDeniedError


class Scripted(Connection):
    max_payload = 1 << 20

    def __init__(self) -> None:
        super().__init__(Settings())
        self.requests: asyncio.Queue[SimpleNamespace] = asyncio.Queue()
        self.producer = Producer(Endpoint(self, "Q"))

    async def ready(self, timeout: float) -> None:
        pass

    async def request(self, subject: str, data: bytes, timeout: float, headers: Any = None) -> Any:
        reply = self.loop.create_future()
        jobs = [int(payload) for payload in _wire.unpack(data)[1::2]] if headers else []
        self.requests.put_nowait(SimpleNamespace(subject=subject, jobs=jobs, headers=headers, reply=reply))
        return SimpleNamespace(data=json.dumps(await reply).encode())

    def enqueue(self, *numbers: int, **headers: str) -> asyncio.Task[Any]:
        headers = {f"Holdfast-{name}": value for name, value in headers.items()}
        return _io.spawn(self.producer.enqueue([Outgoing("t", headers, b"%d" % n) for n in numbers]))

    async def store(self) -> list[int]:
        request = await self.requests.get()
        request.reply.set_result({"seqs": request.jobs})
        return request.jobs


def scripted(test: Callable[[Scripted], Awaitable[None]]) -> Callable[[], None]:
    return lambda: _io.submit(test(Scripted())).result(60)


@scripted
async def test_waiting_jobs_share_a_message_without_the_cancelled(server: Scripted) -> None:
    in_flight = []
    for n in range(MAX_IN_FLIGHT):
        server.enqueue(n)
        in_flight.append(await server.requests.get())
    calls = [server.enqueue(n) for n in (10, 11, 12)]
    await asyncio.sleep(0)
    calls[1].cancel()
    for request in in_flight:
        request.reply.set_result({"seqs": request.jobs})
    assert await server.store() == [10, 12]
    assert await calls[2] == [Stored(12, False)]


@scripted
async def test_a_repeat_keeps_its_id_and_a_key_stays_in_order(server: Scripted) -> None:
    call = server.enqueue(*range(1, 1003), Key="k")
    first = await server.requests.get()
    first.reply.set_exception(Unavailable("no reply"))
    repeat = await server.requests.get()
    assert (repeat.headers, repeat.jobs) == (first.headers, list(range(1, 1001)))
    repeat.reply.set_result({"seqs": [*range(1, 1000), 0], "errors": [{"index": 999, "err_code": 10167}]})
    rest = await server.requests.get()
    assert rest.jobs == [1000] and rest.headers["Nats-Msg-Id"] != first.headers["Nats-Msg-Id"]
    rest.reply.set_result({"seqs": [1000]})
    assert await server.store() == [1001, 1002]
    assert [outcome.seq for outcome in await call] == list(range(1, 1003))


@scripted
async def test_a_user_who_may_only_publish_outlasts_an_election(server: Scripted) -> None:
    call = server.enqueue(3)
    (await server.requests.get()).reply.set_exception(NoResponders())
    (await server.requests.get()).reply.set_exception(PermissionDeniedError("denied"))
    (await server.requests.get()).reply.set_exception(NoResponders())
    await server.store()
    assert await call == [Stored(3, False)]


@scripted
async def test_a_user_who_may_only_publish_is_told_that_the_queue_may_be_unavailable(server: Scripted) -> None:
    async def request(subject: str, *_: Any) -> None:
        raise PermissionDeniedError("denied") if "DECLARE" in subject else NoResponders()

    with patch.object(server, "request", request):
        [error] = await server.producer.enqueue([Outgoing("t", {}, b"1")], retry_for=0.5)
    assert isinstance(error, NoQueueError) and error.not_stored
    assert "missing or unavailable; check /readyz" in str(error) and "holdfast queue add Q" in str(error)


@scripted
async def test_a_declare_waits_for_a_new_cluster(server: Scripted) -> None:
    declared = _io.spawn(server.producer.endpoint.declare())
    text = "JetStream system temporarily unavailable"
    (await server.requests.get()).reply.set_result({"error": {"err_code": 10008, "description": text}})
    (await server.requests.get()).reply.set_result({"subjects": ["q.>"]})
    assert (await declared).subjects == ["q.>"]


@scripted
async def test_a_message_is_split_for_a_node_with_a_lower_limit(server: Scripted) -> None:
    call = server.enqueue(1, 2, 3, 4, Key="k")
    (await server.requests.get()).reply.set_result({"error": {"err_code": 10054}})
    assert [await server.store(), await server.store()] == [[1, 2], [3, 4]]
    assert [outcome.seq for outcome in await call] == [1, 2, 3, 4]


@scripted
async def test_a_lowered_max_payload_splits_a_rejected_message(server: Scripted) -> None:
    call = server.enqueue(1, 2)
    (await server.requests.get()).reply.set_exception(LimitLowered())
    server.max_payload = _wire.MESSAGE_OVERHEAD + 10
    assert [await server.store(), await server.store()] == [[1], [2]]
    assert [outcome.seq for outcome in await call] == [1, 2]


@scripted
async def test_a_message_that_may_be_stored_is_not_split(server: Scripted) -> None:
    call = server.enqueue(1, 2)
    (await server.requests.get()).reply.set_exception(Unavailable("the connection was lost"))
    server.max_payload = _wire.MESSAGE_OVERHEAD + 10
    assert [(error.not_stored, "may be stored" in str(error)) for error in await call] == [(False, True)] * 2


@scripted
async def test_a_silent_subscriber_does_not_hide_a_deleted_queue(server: Scripted) -> None:
    for timeouts in 1, 2:  # the queue is new, and then it has existed
        call = server.enqueue(1)
        for _ in range(timeouts):
            (await server.requests.get()).reply.set_exception(NoReply())
        declare = await server.requests.get()
        assert declare.subject == "$JS.API.JOB.DECLARE.Q"
        declare.reply.set_result({"subjects": ["q.>"]})
        await server.store()
        assert await call == [Stored(1, False)]


@scripted
async def test_the_server_checks_for_a_forgotten_tenant_until_a_job_is_stored(server: Scripted) -> None:
    rejection = {"seqs": [0], "errors": [{"index": 0, "err_code": 10003, "reason": "tenant_required"}]}
    for reply, marked, kind in (
        (rejection, True, InvalidError),
        ({"seqs": [1]}, True, Stored),
        ({"seqs": [2]}, False, Stored),
    ):
        call = server.enqueue(1)
        request = await server.requests.get()
        request.reply.set_result(reply)
        assert (NO_TENANT.items() <= request.headers.items(), type((await call)[0])) == (marked, kind)


@scripted
async def test_a_message_is_not_repeated_once_the_server_may_have_forgotten_it(server: Scripted) -> None:
    with patch("holdfast_mq._transport._producer.REPEAT_WINDOW", 0):
        call = server.enqueue(1)
        (await server.requests.get()).reply.set_exception(Unavailable("the connection was lost"))
        [error] = await call
    assert "twice" in str(error) and not error.not_stored and server.requests.empty()
