"""The exchanges, queues and NATS connection that all kombu connections of a process share."""

import asyncio
import atexit
import dataclasses
import os
from collections import defaultdict
from typing import Any

from celery._state import _get_active_apps

from .._runtime import _clock as time
from .._runtime import _io
from .._runtime._io import log
from .._transport import _wire
from .._transport._connection import Connection, Unavailable
from .._transport._endpoint import Endpoint
from .._transport._producer import NOT_STORED, Outcome, Outgoing, Producer, Stored
from .._transport._settings import Settings
from ..errors import HoldfastError, InvalidError, UnconfirmedError
from ._jobs import Jobs
from ._messages import Fields, subject_part
from ._priorities import maximum_of
from ._sources import Feed, Mailbox
from ._startup import check_queue_names, uses_holdfast

PREFIX = "_CELERY"  # no job queue takes it, because their subjects are in lower case
RECONNECT_WAIT = 0.3  # kombu's four tries then span the longest pause between two reconnects

_brokers: dict[tuple[Any, ...], Broker] = {}


def shared(settings: Settings) -> Broker:
    key = dataclasses.astuple(settings)
    with _io.lock():
        return _brokers.get(key) or _brokers.setdefault(key, Broker(settings))


@atexit.register
def _flush() -> None:
    """Send the last commands and events, which nothing confirms."""
    for link in [broker._link for broker in list(_brokers.values())]:
        if link.pid == os.getpid() and link.connection.connected:
            _io.call(link.connection.ping(1))


class Link:
    """The part of a broker that does not survive a fork. Its coroutines run on the loop of `_io`."""

    def __init__(self, settings: Settings) -> None:
        self.pid, self.connection = os.getpid(), Connection(settings)
        self.mailboxes: dict[str, Mailbox] = {}
        self.feeds: set[Feed] = set()
        """Those that are being consumed."""
        self.publishing: set[str] = set()
        """The IDs of the tasks whose publishers are waiting for the confirmation."""
        self.jobs = Jobs(self.connection)
        self._producers: dict[str, Producer] = {}
        self.connection.on_connected.add(self._subscribe)
        self.connection.on_denied.add(self._denied)

    def producer(self, queue: str) -> Producer:
        if queue not in self._producers:
            check_queue_names([*self._producers, queue])
            self._producers[queue] = Producer(Endpoint(self.connection, _wire.queue_for(queue)))
        return self._producers[queue]

    async def connect(self, timeout: float) -> None:
        """Wait for the connection, but only briefly if no server can be reached: kombu has the policy for retries."""
        deadline = time.monotonic() + timeout
        while not self.connection.connected:
            try:
                await self.connection.ready(min(RECONNECT_WAIT, deadline - time.monotonic()))
                return
            except Unavailable:
                if self.connection.unreachable or time.monotonic() >= deadline:
                    raise
                await asyncio.sleep(0.01)
            except HoldfastError as error:
                if not self.connection.has_connected:
                    raise
                if time.monotonic() >= deadline:  # the credentials may be about to be renewed, so kombu should retry
                    raise Unavailable(f"no connection: {error}") from None

    def store(self, prefix: str, queue: str, job: Outgoing, timeout: float) -> Stored:
        """Block until a job is stored."""
        producer = self._producers.get(prefix + queue)
        outcome = producer.enqueue_directly(job, timeout) if producer else None
        outcome = outcome or _io.call(self._enqueue(prefix + queue, job, timeout))
        if isinstance(outcome, HoldfastError):
            if isinstance(outcome, UnconfirmedError) or not self.connection.connected:
                # kombu repeats the call, so one try cannot tell that the task is not stored.
                raise Unavailable(str(outcome).removeprefix(NOT_STORED))
            raise outcome
        return outcome

    async def _enqueue(self, queue: str, job: Outgoing, timeout: float) -> Outcome:
        await self.connect(timeout)
        [outcome] = await self.producer(queue).enqueue([job], timeout)
        return outcome

    async def broadcast(self, subject: str, payload: bytes, timeout: float) -> None:
        await self.connect(timeout)
        await self.connection.publish(subject, payload)

    def _subscribe(self) -> None:
        for mailbox in list(self.mailboxes.values()):
            _io.spawn(mailbox.subscribe())

    def _denied(self, lowered: str) -> None:
        if lowered.startswith(f"{PREFIX.lower()}."):
            self.connection.on_denied.discard(self._denied)
            log.error("permission denied: remote control and events need this user to publish and subscribe to %s.>", PREFIX)


class Broker:
    """The server knows no exchanges, so a message follows the bindings that its own process has."""

    def __init__(self, settings: Settings) -> None:
        self.exchanges: dict[str, str] = {}
        """The type of each exchange."""
        self.job_queues: set[str] = set()
        self.max_priorities: dict[str, int | None] = {}
        """The highest priority that each job queue declares."""
        self.bindings: defaultdict[str, set[tuple[str, str]]] = defaultdict(set)
        """The routing keys and job queues of each exchange."""
        self._link = Link(settings)

    @property
    def link(self) -> Link:
        if self._link.pid != os.getpid():
            with _io.lock():
                if self._link.pid != os.getpid():
                    self._link = Link(self._link.connection.settings)
        return self._link

    def route(self, fields: Fields, exchange: str, key: str) -> tuple[set[str], str | None]:
        """Return the job queues that store a message, and the subject on which mailboxes get it."""
        is_task = "task" in fields["headers"]
        if not exchange:
            is_reply = not is_task and "correlation_id" in fields["properties"] and key not in self.job_queues
            if not is_reply and key not in self.link.mailboxes:
                return {key}, None
            queues: set[str] = set()
        else:
            bindings = self.bindings[exchange].union(self._configured(exchange) if is_task else ())
            kind = self.exchanges.get(exchange, "direct")
            queues = {queue for pattern, queue in bindings if _matches(kind, pattern, key)}
            if kind == "fanout":
                return queues, _subject(exchange, key)
        if is_task and not queues:
            raise InvalidError(
                f"no durable queue is bound to the exchange {exchange!r} with the key {key!r}; "
                "add one to task_queues, without auto_delete or exclusive"
            )
        return queues, None if is_task else _subject(exchange, key)

    def filter(self, exchange: str, key: str) -> str:
        """Return the subscription for a binding of a mailbox."""
        kind = self.exchanges.get(exchange, "direct")
        if kind == "direct":
            return _subject(exchange, key)
        words = ["#"] if kind == "fanout" else key.split(".")
        if "#" in words[:-1]:
            raise InvalidError(f"the routing key {key!r} of a temporary queue can have # only as its last word")
        tokens = [{"*": "*", "#": ">"}.get(word) or subject_part(word) for word in words]
        return ".".join([_root(exchange), *tokens] + ["_"] * (words[-1] != "#"))

    def _configured(self, exchange: str) -> set[tuple[str, str]]:
        """Return the bindings in task_queues, which a Celery producer does not declare by itself."""
        found = set()
        for app in [app for app in _get_active_apps() if app.configured and uses_holdfast(app)]:
            for queue in list(app.amqp.queues.values()):
                for binding in [queue, *queue.bindings]:
                    if binding.exchange and binding.exchange.name == exchange:
                        self.exchanges[exchange] = binding.exchange.type
                        if not queue.auto_delete and not queue.exclusive:
                            found.add((binding.routing_key, queue.name))
                            self.max_priorities[queue.name] = maximum_of(queue)
        return found


def _root(exchange: str) -> str:
    return f"{PREFIX}.{subject_part(exchange.replace('.', '_'))}"


def _subject(exchange: str, key: str) -> str:
    return f"{_root(exchange)}.{subject_part(key)}._"  # the last token lets `>` stand for no word, as `#` can


def _matches(kind: str, pattern: str, key: str) -> bool:
    if kind == "topic":
        return _matches_words(pattern.split("."), key.split(".") if key else []) or pattern == key
    return kind == "fanout" or pattern == key


def _matches_words(pattern: list[str], words: list[str]) -> bool:
    """As in AMQP, `*` stands for one word, and `#` for none or more."""
    if not pattern:
        return not words
    if pattern[0] == "#":
        return any(_matches_words(pattern[1:], words[skipped:]) for skipped in range(len(words) + 1))
    return bool(words) and pattern[0] in ("*", words[0]) and _matches_words(pattern[1:], words[1:])
