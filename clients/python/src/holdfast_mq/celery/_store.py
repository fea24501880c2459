"""The stream that holds results. Its coroutines run on the loop of `_io`.

A key is a subject. It has either one value, which each write replaces, or a list of values.
"""

import asyncio
import contextlib
import functools
import itertools
import json
import math
import secrets
from collections.abc import Awaitable, Callable, Sequence
from urllib.parse import quote

from kombu.exceptions import EncodeError
from nats.aio.msg import Msg

from .._runtime import _clock as time
from .._runtime import _io
from .._transport import _wire
from .._transport._connection import Connection, Unavailable, backoff, status
from .._transport._endpoint import Endpoint, parse_reply, try_timeout
from .._transport._window import SMALL_MESSAGE
from ..errors import NoQueueError, RejectedError, UnconfirmedError

PARALLEL_READS = 32
HEADER_ROOM = 4 * _wire.MESSAGE_OVERHEAD
NAME_IN_USE, WRONG_LAST_SEQUENCE = 10058, 10071


def token(name: str | bytes) -> str:
    """Return one token of a key. Different names have different tokens."""
    return quote(name, safe="").replace(".", "%2E")


def sequence(message: Msg) -> int:
    return int((message.headers or {})["Nats-Sequence"])


class Store:
    def __init__(self, connection: Connection, name: str, timeout: float) -> None:
        self.connection, self._timeout = connection, timeout
        self.changes = f"_CELERY_RESULTS.{name}.watch."
        """The server republishes the values of keys with one token below this prefix, at most once."""
        self._prefix = f"_CELERY_RESULTS.{name}.data."
        self._stream = Endpoint(connection, name)
        self._reads = f"{self._stream.api}.DIRECT.GET.{name}"

    async def put(self, key: str, value: bytes, ttl: float | None) -> None:
        await self._write(key, value, ttl, {"Nats-Rollup": "sub"})

    async def append(self, key: str, value: bytes, ttl: float | None) -> None:
        await self._write(key, value, ttl, {})

    async def claim(self, key: str, owner: bytes, ttl: float | None) -> bool:
        """Set a key unless it exists, and report whether it has this value."""
        try:
            await self._write(key, owner, ttl, {"Nats-Expected-Last-Subject-Sequence": "0"})
        except RejectedError as error:
            if error.code != WRONG_LAST_SEQUENCE:
                raise
            return await self.get(key) == owner
        return True

    async def delete(self, pattern: str) -> None:
        with contextlib.suppress(NoQueueError):
            await self._stream.request("PURGE", {"filter": self._prefix + pattern}, 0, self._deadline(), "STREAM")

    async def lengths(self, parent: str) -> dict[str, int]:
        """Return the number of values of each key below a parent, by its last token."""
        request = {"subjects_filter": f"{self._prefix}{parent}.*"}
        state = (await self._stream.request("INFO", request, 0, self._deadline(), "STREAM"))["state"]
        return {subject.rpartition(".")[2]: count for subject, count in (state.get("subjects") or {}).items()}

    async def get(self, key: str) -> bytes | None:
        message = await self._read(key)
        return message.data if message else None

    async def read_many(self, keys: Sequence[str]) -> list[Msg | None]:
        found: list[Msg | None] = []
        for start in range(0, len(keys), PARALLEL_READS):
            found += await asyncio.gather(*map(self._read, keys[start : start + PARALLEL_READS]))
        return found

    async def read_list(self, key: str) -> list[bytes]:
        found: list[Msg] = []
        while await self._retry(functools.partial(self._read_page, key, found)):
            pass
        return [message.data for message in found]

    async def _read_page(self, key: str, found: list[Msg], timeout: float) -> bool:
        """Add the next values of a list, and report whether it has more."""
        start = sequence(found[-1]) + 1 if found else 1
        request = {"next_by_subj": self._prefix + key, "seq": start, "batch": 500, "max_bytes": 1 << 20}
        replies: asyncio.Queue[Msg] = asyncio.Queue()
        subscription = await self.connection.subscribe(self.connection.new_inbox(), replies.put)
        try:
            await self.connection.publish(self._reads, json.dumps(request).encode(), subscription.subject)
            while not (end := status(message := await asyncio.wait_for(replies.get(), timeout))):
                found.append(message)
        except TimeoutError:
            raise Unavailable("no reply") from None
        finally:
            await _io.finishes(subscription.unsubscribe(), 1)
        if not end.startswith(("204", "404")):
            raise Unavailable(f"status {end}")
        return (message.headers or {}).get("Nats-Num-Pending", "0") != "0"

    async def _read(self, key: str) -> Msg | None:
        request = json.dumps({"last_by_subj": self._prefix + key}).encode()

        async def send(timeout: float) -> Msg | None:
            try:
                return await self.connection.request(self._reads, request, timeout)
            except Unavailable as problem:
                if not str(problem).startswith("status 404"):
                    raise
                return None

        return await self._retry(send)

    async def _write(self, key: str, value: bytes, ttl: float | None, headers: dict[str, str]) -> None:
        headers["Nats-Msg-Id"] = secrets.token_urlsafe(12)
        if ttl:
            headers["Nats-TTL"] = f"{math.ceil(ttl)}s"

        async def send(timeout: float) -> None:
            if len(value) > (limit := self.connection.max_payload - HEADER_ROOM):
                raise EncodeError(  # which Celery reports as the failure of the task
                    f"the result is too large: it has {len(value)} bytes, and the server's max_payload allows {limit}; "
                    "store it elsewhere and return a reference, or raise max_payload in the file of --nats-config"
                )
            if len(value) > SMALL_MESSAGE:
                await self.connection.window.wait_for_room()
            reply = parse_reply((await self.connection.request(self._prefix + key, value, timeout, headers)).data)
            if "error" in reply:
                raise self._stream.error(reply["error"])

        await self._retry(send, create=True)

    async def _retry[T](self, send: Callable[[float], Awaitable[T]], *, create: bool = False) -> T | None:
        """Repeat a request until it is answered. If the stream is missing, create it or else return None."""
        deadline = self._deadline()
        for tries in itertools.count():
            try:
                await self.connection.ready(min(deadline - time.monotonic(), 5))
                return await send(try_timeout(tries, deadline))
            except Unavailable as problem:
                if time.monotonic() >= deadline:
                    raise UnconfirmedError(f"the result stream {self._stream.name} is not available: {problem}") from None
            try:
                with contextlib.suppress(UnconfirmedError):
                    await self._stream.request("INFO", {}, 0, min(deadline, time.monotonic() + 2), "STREAM")
            except NoQueueError:
                if not create:
                    break
                await self._create(deadline)
            await asyncio.sleep(backoff(tries))
        return None

    async def _create(self, deadline: float) -> None:
        config = {
            "name": self._stream.name,
            "description": "Results of Celery tasks",
            "subjects": [f"{self._prefix}>"],
            "republish": {"src": f"{self._prefix}*", "dest": f"{self.changes}$1"},
            "discard": "new",
            **dict.fromkeys(["allow_direct", "allow_msg_ttl", "allow_rollup_hdrs"], True),
        }
        try:
            await self._stream.request("CREATE", config, 0, deadline, "STREAM")
        except RejectedError as error:
            if error.code != NAME_IN_USE:
                raise RejectedError(f"cannot create the result stream {self._stream.name}: {error}", error.code) from None

    def _deadline(self) -> float:
        return time.monotonic() + self._timeout
