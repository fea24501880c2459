"""Follows the values of some keys. Its coroutines run on the loop of `_io`."""

import asyncio
import contextlib
from collections.abc import Iterable

import nats.errors
from nats.aio.msg import Msg
from nats.aio.subscription import Subscription

from .._runtime import _io
from .._transport._connection import Unavailable
from ..errors import PermissionDeniedError, UnconfirmedError
from ._store import Store, sequence

RECHECK_TIME = 15.0  # a leader that crashes can lose a notification
FIRST_READ_TIME = 2.0  # so that even the shortest timeout finds a stored result


class Watch:
    def __init__(self, store: Store, keys: Iterable[str]) -> None:
        self._store, self._connection = store, store.connection
        self._sequences = dict.fromkeys(keys, 0)
        self._subscriptions: dict[str, Subscription] = {}
        self._changes: list[tuple[str, bytes]] = []
        self._changed, self._stale = asyncio.Event(), asyncio.Event()
        self._error: Exception | None = None
        self._task: asyncio.Task[None] | None = None

    async def changes(self, timeout: float, finished: Iterable[str], added: Iterable[str]) -> list[tuple[str, bytes]]:
        """Wait for new values, beginning with the current ones. The finished keys are no longer followed."""
        for key in finished:
            self._sequences.pop(key, None)
        for key in added:
            self._sequences[key] = 0
            self._stale.set()
        if not self._task:
            self._task, timeout = _io.spawn(self._run()), max(timeout, FIRST_READ_TIME)
        await _io.wait(self._changed, timeout)
        if self._error:
            raise self._error
        self._changed.clear()
        changes, self._changes = self._changes, []
        return changes

    def close(self) -> None:
        """Any thread may call it."""
        self._connection.loop.call_soon_threadsafe(self._stop)

    def _stop(self) -> None:
        self._sequences.clear()  # nats-py swallows a cancellation in places
        if self._task:
            self._task.cancel()

    async def _run(self) -> None:
        self._connection.on_connected.add(self._on_connected)
        self._connection.on_denied.add(self._on_denied)
        try:
            while self._sequences:
                try:
                    await self._catch_up()
                    await _io.wait(self._stale, max(RECHECK_TIME, len(self._sequences) / 200))
                except Unavailable, UnconfirmedError, nats.errors.Error:
                    await asyncio.sleep(0.1)
        except Exception as error:
            self._fail(error)
        finally:
            self._connection.on_connected.discard(self._on_connected)
            self._connection.on_denied.discard(self._on_denied)
            with contextlib.suppress(nats.errors.Error):  # they have ended with their connection
                for subscription in self._subscriptions.values():
                    await subscription.unsubscribe()

    async def _catch_up(self) -> None:
        """Subscribe and then read, so that no write falls between the two."""
        await self._connection.ready(RECHECK_TIME)
        self._stale.clear()
        for key in (keys := list(self._sequences)):
            if key not in self._subscriptions:
                self._subscriptions[key] = await self._connection.subscribe(self._store.changes + key, self._receive)
        for message in filter(None, await self._store.read_many(keys)):
            await self._receive(message)
        self._changed.set()

    async def _receive(self, message: Msg) -> None:
        key, seq = (message.headers or {})["Nats-Subject"].rpartition(".")[2], sequence(message)
        if seq > self._sequences.get(key, seq):
            self._sequences[key] = seq
            self._changes.append((key, message.data))
            self._changed.set()

    def _on_connected(self) -> None:
        self._subscriptions.clear()
        self._stale.set()

    def _on_denied(self, lowered: str) -> None:
        if lowered.startswith(self._store.changes.lower()):
            self._fail(PermissionDeniedError(f"permission denied: allow this user to subscribe to {self._store.changes}>"))

    def _fail(self, error: Exception) -> None:
        self._error = error
        self._changed.set()
