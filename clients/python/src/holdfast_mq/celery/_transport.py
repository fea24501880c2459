"""The kombu transport.

The NATS connection reconnects by itself, and consumers keep their leases meanwhile. So a worker never sees a connection
error, after which Celery would give up the tasks that it has not acknowledged.
"""

import contextlib
import importlib.metadata
import itertools
import os
import secrets
import socket
from collections import deque
from collections.abc import Callable, Coroutine
from typing import Any, NamedTuple

from amqp.protocol import queue_declare_ok_t
from kombu import exceptions
from kombu.transport import base

from .._runtime import _clock as time
from .._runtime import _io
from .._runtime._io import log
from .._runtime._secrets import Mask
from .._transport._connection import Unavailable
from .._transport._endpoint import TENANT, Endpoint
from .._transport._lease import RETURN
from .._transport._producer import Stored
from .._transport._settings import DEFAULT_TIMEOUT
from ..errors import HoldfastError, NoQueueError, RejectedError, UnconfirmedError
from . import _broker, _duplicates, _keys, _messages, _priorities, _quota, _retries, _revokes, _startup
from ._jobs import Location
from ._messages import Fields
from ._outcomes import Message
from ._prefetch import MAX_PREFETCH, Prefetch
from ._sources import Delivery, Feed, Mailbox

TURN = 0.01  # how long deliveries may keep Celery's event loop from its other work
PUBLISHER_TIME = 0.1
PUBLISH_ID = "holdfast_publish_id"

_DEAD_LETTERS = "; failed tasks stay as dead letters, which count towards the quota: redrive or purge them"


class _Consumer(NamedTuple):
    channel: Channel
    source: Feed | Mailbox
    callback: Callable[[Any], object]
    no_ack: bool
    tag: str


class Channel(base.StdChannel):  # type: ignore[misc]
    """A temporary queue is a mailbox. Any other is a job queue, which the server creates at its first use."""

    def __init__(self, transport: Transport, channel_id: int) -> None:
        self.connection: Transport | None = transport
        self.channel_id = channel_id
        self._transport, self._broker = transport, transport.broker
        self._consumers: dict[str, _Consumer] = {}
        self._cancelled: list[Feed] = []
        self._unacked: dict[int, Message] = {}
        self._tags = itertools.count(1)
        self._prefetch = Prefetch()

    def exchange_declare(self, exchange: str, type: str = "direct", **_: object) -> None:
        if type not in Transport.implements.exchange_type:
            raise exceptions.ChannelError(f"the exchange {exchange} must be direct, topic or fanout, not {type}")
        self._broker.exchanges[exchange] = type

    def prepare_queue_arguments(self, arguments: dict[str, Any], max_priority: int | None = None, **_: object) -> Any:
        return {_priorities.MAXIMUM_ARGUMENT: max_priority, **arguments}

    def queue_declare(
        self, queue: str = "", passive: bool = False, exclusive: bool = False, auto_delete: bool = False, **options: Any
    ) -> Any:
        queue, link = queue or f"amq.gen-{secrets.token_hex(16)}", self._broker.link
        if mailbox := link.mailboxes.get(queue):
            return queue_declare_ok_t(queue, len(mailbox.waiting), 0)
        if passive:
            return queue_declare_ok_t(queue, self._stream_request(queue, "INFO", {})["state"]["messages"], 0)
        if exclusive or auto_delete or queue.endswith(".pidbox") or queue.startswith("celeryev."):
            link.mailboxes[queue] = Mailbox(link.connection, queue, auto_delete=exclusive or auto_delete)
            self.queue_bind(queue, "", queue)
        else:
            self._broker.job_queues.add(queue)
            self._broker.max_priorities[queue] = (options.get("arguments") or {}).get(_priorities.MAXIMUM_ARGUMENT)
        return queue_declare_ok_t(queue, 0, 0)

    def queue_bind(self, queue: str, exchange: str, routing_key: str = "", **_: object) -> None:
        if mailbox := self._broker.link.mailboxes.get(queue):
            _call(mailbox.bind(self._broker.filter(exchange, routing_key)))
        else:
            self._broker.bindings[exchange].add((routing_key, queue))

    def queue_unbind(self, queue: str, exchange: str, routing_key: str = "", **_: object) -> None:
        if mailbox := self._broker.link.mailboxes.get(queue):
            _call(mailbox.unbind(self._broker.filter(exchange, routing_key)))
        self._broker.bindings[exchange].discard((routing_key, queue))

    def queue_purge(self, queue: str, **_: object) -> int:
        if mailbox := self._broker.link.mailboxes.get(queue):
            return sum(1 for _ in iter(mailbox.take, None))
        subjects = f"{self._endpoint(queue).name.lower()}.>"  # a filter spares the schedules
        try:
            return int(self._stream_request(queue, "PURGE", {"filter": subjects}).get("purged", 0))
        except exceptions.ChannelError:
            return 0

    def queue_delete(self, queue: str, **_: object) -> None:
        if not (mailbox := self._broker.link.mailboxes.pop(queue, None)):
            raise exceptions.ChannelError(f"{queue} is not a temporary queue; delete it with `holdfast queue rm`")
        _call(mailbox.unbind())

    def _endpoint(self, queue: str) -> Endpoint:
        return self._broker.link.producer(self._transport.prefix + queue).endpoint

    def _stream_request(self, queue: str, verb: str, body: dict[str, Any]) -> dict[str, Any]:
        try:
            return _call(self._endpoint(queue).request(verb, body, api="STREAM"))
        except exceptions.OperationalError as error:
            if isinstance(error.__cause__, NoQueueError):
                raise exceptions.ChannelError(f"NOT_FOUND - {error}", (50, 10), "Channel.queue_declare", "404") from None
            raise

    def prepare_message(
        self,
        body: str | bytes,
        priority: int | None,
        content_type: str,
        content_encoding: str,
        headers: Any,
        properties: Any,
    ) -> Fields:
        # The server recognizes a repeat by this ID. kombu passes the same properties to each try of a publish.
        callback = _messages.callback.get()
        properties.setdefault(PUBLISH_ID, callback.publish_id if callback else os.urandom(8).hex())
        return {
            "body": body,
            "content_type": content_type,
            "content_encoding": content_encoding,
            "headers": headers or {},
            "properties": {**properties, "priority": priority or 0},
        }

    def basic_publish(self, message: Fields, exchange: str, routing_key: str, **options: Any) -> None:
        link, exchange, routing_key = self._broker.link, exchange or "", routing_key or ""
        timeout = options.get("confirm_timeout") or options.get("timeout") or self._transport.timeout
        headers, message_id = message["headers"], message["properties"].pop(PUBLISH_ID)
        message_id = headers.pop(PUBLISH_ID, message_id)
        message["properties"]["delivery_info"] = {"exchange": exchange, "routing_key": routing_key}
        queues, subject = self._broker.route(message, exchange, routing_key)
        _keys.watch(headers, routing_key)
        link.publishing.add(task_id := str(headers.get("id")))
        try:
            for queue in queues:
                if not self._has_callback(queue, task_id):
                    self._store(queue, message, message_id, timeout)
        except exceptions.ConnectionError:
            if "task" in headers:  # Celery's own retries, as for the next task of a chain, keep only the headers
                headers[PUBLISH_ID] = message_id
            raise
        finally:
            link.publishing.discard(task_id)
        if subject:
            _call(link.broadcast(subject, _messages.encode(message), timeout))
        if exchange.endswith(".pidbox") and not exchange.startswith("reply."):
            _revokes.follow_command(self._transport, message)

    def _has_callback(self, queue: str, task_id: str) -> bool:
        """Report whether this is a chord's callback that an earlier run of a member has stored."""
        callback = _messages.callback.get()
        if not callback or not callback.sent_since:
            return False
        return _call(self._broker.link.jobs.was_stored(self._endpoint(queue).name, task_id, callback.sent_since))

    def _store(self, queue: str, message: Fields, message_id: str, timeout: float) -> None:
        request, maximum = _quota.running_task(), self._broker.max_priorities.get(queue)
        zero_first = self._transport.has_redis_priorities
        priority = _priorities.to_job_priority(message["properties"]["priority"], maximum, zero_first=zero_first)
        job = _messages.to_job(message, message_id, priority, self._transport.prefix)
        if request:
            job.headers["X-Holdfast-Follow-Up"] = "true"
        link, sender = self._broker.link, request or _retries.failing_request.get(None)
        is_retry = sender is not None and sender.id == message["headers"].get("id")
        place = _retries.place_of(sender, link.connection) if is_retry else None

        def store() -> Stored:
            stored = _translate_errors(lambda: link.store(self._transport.prefix, queue, job, timeout))
            if alias := job.headers.get(_messages.ALIAS):
                awaited = not stored.duplicate and _messages.has_result(message)
                location = Location(self._endpoint(queue).name, job.headers.get(TENANT), stored.seq)
                link.jobs.remember(self._transport.prefix, alias, location, awaited=awaited)
            return stored

        def send() -> Stored | None:
            if place:
                offer = _retries.offer_of(sender, place, self._endpoint(queue).name, message)
                if not _retries.needs_job(sender, _call(_retries.send_offer(link.connection, place, offer, timeout))):
                    return None
            return store()

        # A retry takes the place of its task. Other tasks must not wait, because they may hold the slots that free space.
        stored = _quota.write_patiently(send) if is_retry else send()
        if not stored or not stored.duplicate or "Holdfast-Unique" not in job.headers:
            return
        name = self._endpoint(queue).name
        own = _retries.place_of(request, link.connection) if request else None
        is_own = own is not None and (own.queue, own.seq) == (name, stored.seq)
        if own and is_own and _call(_duplicates.hand_over(link.connection, request, own, timeout)):
            job.headers["Holdfast-Replace"] = "true"
            store()
        else:
            _duplicates.resolve(self._transport, name, stored.seq, message)

    def basic_consume(
        self, queue: str, no_ack: bool, callback: Callable[[Any], object], consumer_tag: str, **_: object
    ) -> str:
        link, wake = self._broker.link, self._transport.waker().wake
        source: Feed | Mailbox
        if mailbox := link.mailboxes.get(queue):
            source, mailbox.consumers[consumer_tag] = mailbox, wake
        else:
            link.feeds.add(source := Feed(self._endpoint(queue), self._prefetch, wake))
        self._consumers[consumer_tag] = _Consumer(self, source, callback, no_ack, consumer_tag)
        self._transport.consumers.append(self._consumers[consumer_tag])
        wake()
        return consumer_tag

    def basic_cancel(self, consumer_tag: str, **_: object) -> None:
        if not (consumer := self._consumers.pop(consumer_tag, None)) or self._transport.inherited:
            return
        self._transport.consumers.remove(consumer)
        if isinstance(source := consumer.source, Feed):
            self._broker.link.feeds.discard(source)
            self._cancelled = [source, *(feed for feed in self._cancelled if not feed.ended.done())]
            source.cancel()
        else:
            del source.consumers[consumer_tag]
            if source.auto_delete and not source.consumers and source.name in self._broker.link.mailboxes:
                self.queue_delete(source.name)

    def basic_get(self, queue: str, no_ack: bool = False, **_: object) -> Any:
        if not (mailbox := self._broker.link.mailboxes.get(queue)):
            raise exceptions.ChannelError(f"holdfast:// cannot poll the durable queue {queue}; use a consumer")
        return (delivery := mailbox.take()) and self.to_message(delivery, no_ack=no_ack)

    def basic_qos(self, prefetch_size: int = 0, prefetch_count: int = 0, apply_global: bool = False) -> None:
        self._prefetch.limit = prefetch_count or MAX_PREFETCH

    def to_message(self, delivery: Delivery, *, no_ack: bool) -> Message:
        (fields, receipt), tag = delivery, next(self._tags)
        message = Message(channel=self, delivery_tag=tag, **fields)
        message.mask = self._transport.mask
        message.receipt = receipt
        if no_ack:
            receipt.finish(b"+ACK")
        else:
            self._unacked[tag] = message
        return message

    def message_to_python[T](self, message: T) -> T:
        return message

    def basic_ack(self, delivery_tag: int, multiple: bool = False) -> None:
        for tag in [tag for tag in list(self._unacked) if tag <= delivery_tag] if multiple else [delivery_tag]:
            if message := self._unacked.pop(tag, None):
                message.on_ack()

    def basic_reject(self, delivery_tag: int, requeue: bool = False) -> None:
        if message := self._unacked.pop(delivery_tag, None):
            message.on_reject(requeue)

    def basic_recover(self, requeue: bool = False) -> None:
        for tag in list(self._unacked):
            if (message := self._unacked.pop(tag, None)) and not message.observed:
                message.receipt.finish(RETURN)

    def close(self) -> None:
        """Return the unacknowledged jobs without using an attempt, and wait until all outcomes are confirmed."""
        self.connection = None
        self._transport.channels.discard(self)
        if not self._transport.inherited:
            for tag in list(self._consumers):
                self.basic_cancel(tag)
            self.basic_recover()
            for feed in self._cancelled:
                feed.close()


class _Waker:
    """A socket that is readable while messages may be waiting."""

    def __init__(self) -> None:
        self.reader, self._writer = socket.socketpair()
        self._writer.setblocking(False)

    def wake(self) -> None:
        with contextlib.suppress(OSError):  # it is full or closed
            self._writer.send(b"!")

    def wait(self, timeout: float | None) -> None:
        self.reader.settimeout(timeout)
        with contextlib.suppress(TimeoutError, BlockingIOError):
            self.reader.recv(4096)

    def close(self) -> None:
        self._writer.close()
        self.reader.close()


class Transport(base.Transport):  # type: ignore[misc]
    driver_type = "holdfast"
    driver_name = "holdfast-mq"
    default_port = 4222
    recoverable_connection_errors = (exceptions.ConnectionError,)
    implements = base.Transport.implements.extend(asynchronous=True, exchange_type=frozenset(["direct", "topic", "fanout"]))

    def __init__(self, client: Any, **_: object) -> None:
        super().__init__(client)
        _startup.check_environment()
        self.broker = _broker.shared(_startup.connection_settings(client))
        self.prefix: str = client.transport_options.get(_startup.PREFIX_OPTION) or ""
        self.has_redis_priorities = _startup.has_redis_priorities(client.transport_options)
        self.mask = Mask.of(client.transport_options.get(_startup.SECRETS_OPTION) or ())
        self.timeout: float = client.connect_timeout or DEFAULT_TIMEOUT
        self.channels: set[Channel] = set()
        self.consumers: deque[_Consumer] = deque()
        self._channel_ids = itertools.count(1)
        self._waker: _Waker | None = None
        self._hub: Any = None
        self._pid = 0

    @property
    def inherited(self) -> bool:
        """Whether the consumers belong to the parent of this process."""
        return self._pid not in (0, os.getpid())

    def waker(self) -> _Waker:
        if self._waker is None or self.inherited:
            self._waker, self._pid, self._hub, self.consumers = _Waker(), os.getpid(), None, deque()
        return self._waker

    def driver_version(self) -> str:
        return importlib.metadata.version("holdfast-mq")

    def establish_connection(self) -> Transport:
        try:
            _io.call(self.broker.link.connect(self.timeout))
        except (Unavailable, HoldfastError) as error:
            raise exceptions.ConnectionError(str(error)) from None
        return self

    def close_connection(self, connection: object) -> None:
        for channel in list(self.channels):
            channel.close()
        if self._waker:
            if self._hub and not self.inherited:
                self._hub.remove(self._waker.reader)
            self._waker.close()
            self._waker = None

    def create_channel(self, connection: object) -> Channel:
        self.channels.add(channel := Channel(self, next(self._channel_ids)))
        return channel

    def close_channel(self, channel: Channel) -> None:
        channel.close()

    def drain_events(self, connection: object, timeout: float | None = None, **_: object) -> None:
        deadline = time.monotonic() + (timeout or 0)
        while not self._deliver():
            if timeout is not None and (timeout := deadline - time.monotonic()) <= 0:
                raise TimeoutError
            self.waker().wait(timeout)

    def register_with_event_loop(self, connection: object, loop: Any) -> None:
        loop.add_reader(self.waker().reader, self.on_readable, connection, loop)
        self._hub = loop

    def on_readable(self, connection: object, loop: object) -> None:
        waker, end = self.waker(), time.monotonic() + TURN
        waker.wait(0)
        while self._deliver():
            if time.monotonic() > end:
                waker.wake()
                break

    def _deliver(self) -> bool:
        """Pass one message to its consumer, if there is one. The consumers take turns."""
        for turn, (channel, source, callback, no_ack, tag) in enumerate(list(self.consumers), 1):
            try:
                delivery = source.take()
            except RejectedError as error:  # the queue cannot be created, as when another stream has its name
                if sum(isinstance(consumer.source, Feed) for consumer in self.consumers) == 1:
                    raise
                log.error("this worker continues without one of its queues: %s", error)
                channel.basic_cancel(tag)
                continue
            if delivery:
                self.consumers.rotate(-turn)
                self._await_publisher(delivery[0]["headers"].get("id"))
                callback(channel.to_message(delivery, no_ack=no_ack))
                return True
        return False

    def _await_publisher(self, task_id: object) -> None:
        """Let delay() return before a worker in the same process gets the task, as tests with an embedded worker expect."""
        deadline = time.monotonic() + PUBLISHER_TIME
        while task_id and str(task_id) in self.broker.link.publishing and time.monotonic() < deadline:
            self.waker().wait(0.001)


def _call[T](work: Coroutine[Any, Any, T]) -> T:
    return _translate_errors(lambda: _io.call(work))


def _translate_errors[T](function: Callable[[], T]) -> T:
    """Call a function, and raise an error that kombu retries only if a retry can help."""
    try:
        return function()
    except (Unavailable, UnconfirmedError) as error:
        raise exceptions.ConnectionError(str(error)) from None
    except HoldfastError as error:
        is_full = isinstance(error, RejectedError) and error.code == _quota.ACCOUNT_LIMIT
        advice = _DEAD_LETTERS if is_full else ""
        raise exceptions.OperationalError(f"{error}{advice}") from error
