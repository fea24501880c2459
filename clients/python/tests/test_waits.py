import asyncio
import math
from typing import Any

import pytest

from holdfast_mq._transport._waits import Waits
from holdfast_mq.errors import HoldfastError, RejectedError, UnconfirmedError


def test_waits_share_requests() -> None:
    async def scenario() -> None:
        sent: asyncio.Queue[tuple[int, asyncio.Future[dict[str, Any]]]] = asyncio.Queue()

        async def request(_verb: str, body: dict[str, Any], _wait: float, **_: object) -> dict[str, Any]:
            reply: asyncio.Future[dict[str, Any]] = asyncio.Future()
            sent.put_nowait((len(body["seqs"]), reply))
            return await reply

        async def next_request(jobs: int) -> asyncio.Future[dict[str, Any]]:
            count, reply = await sent.get()
            assert count == jobs
            return reply

        waits = Waits(request)
        calls = [asyncio.create_task(waits.share(seq, math.inf if seq else 0)) for seq in range(300)]
        first, second = await next_request(256), await next_request(44)
        second.set_result({"outcomes": [{"for": 299, "state": "done"}]})
        assert (await calls[299])["state"] == "done"
        await next_request(43)

        assert await calls[0] == {}
        calls[1].cancel()
        first.set_exception(UnconfirmedError("no answer"))
        (await next_request(254)).set_exception(RejectedError("rejected"))
        assert await calls[2] == {}

    asyncio.run(asyncio.wait_for(scenario(), 60))


def test_a_shared_wait_fails_when_its_client_closes() -> None:
    async def request(_verb: str, _body: dict[str, Any], _wait: float, **_: object) -> dict[str, Any]:
        raise HoldfastError("the client is closed")

    with pytest.raises(HoldfastError, match="closed"):
        asyncio.run(Waits(request).share(1, 60))
