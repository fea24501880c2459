"""A NATS connection that reconnects for ever and buffers nothing. Its methods run on the loop of `_io`."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
import random
import re
import socket
import ssl
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import unquote, urlsplit

import nats.errors
from nats.aio.client import Client
from nats.aio.msg import Msg
from nats.aio.subscription import Subscription

from . import _io
from ._io import log
from .errors import HoldfastError, InvalidError, PermissionDeniedError

_NO_SERVER = "no server answers; start one with `holdfast serve`, or check NATS_URL"
_VIOLATION = re.compile(r'permissions violation for (publish|subscription) to "(.*?)"')


class Unavailable(Exception):
    """A request got no answer, and may be repeated."""


class NoResponders(Unavailable):
    """Nothing is subscribed to the subject of a request."""


@dataclass(repr=False)
class Settings:
    """How to connect. A field that is None is read from the variable NATS_<FIELD> when the connection opens."""

    url: str | None = None
    user: str | None = None
    password: str | None = None
    token: str | None = None
    creds: str | None = None
    nkey: str | None = None
    ca: str | None = None
    cert: str | None = None
    key: str | None = None
    inbox_prefix: str | None = None
    name: str | None = None

    def get(self, name: str) -> str | None:
        return getattr(self, name) or os.environ.get(f"NATS_{name.upper()}") or None

    def urls(self) -> list[str]:
        urls = [url.strip() for url in (self.get("url") or "127.0.0.1").split(",")]
        return [url if "://" in url else f"nats://{url}" for url in urls]

    def options(self) -> dict[str, Any]:
        """Return the arguments of nats-py's connect. It reads the TLS files, so a reconnect sees new certificates."""
        first = urlsplit(self.urls()[0])
        user, password, token = self.get("user"), self.get("password"), self.get("token")
        if first.username and first.password:
            user, password = unquote(first.username), unquote(first.password)
        elif first.username:
            token = unquote(first.username)
        tls = None
        if first.scheme == "tls" or self.get("ca") or self.get("cert"):
            tls = ssl.create_default_context(cafile=self.get("ca"))
            if cert := self.get("cert"):
                tls.load_cert_chain(cert, self.get("key"))
        return {
            "name": self.name,
            "user": user,
            "password": password,
            "token": token,
            "tls": tls,
            "user_credentials": self.get("creds"),
            "nkeys_seed": self.get("nkey"),
            "inbox_prefix": self.get("inbox_prefix") or "_INBOX",
        }

    def worker_name(self) -> str:
        return self.name or f"{socket.gethostname()}-{os.getpid()}"


class _Client(Client):
    async def _process_info(self, info: dict[str, Any], initial_connection: bool = False) -> None:
        if "tls" in self.options:
            info["tls_required"] = True  # otherwise nats-py uses plain text whenever the server allows it
        await super()._process_info(info, initial_connection)


@dataclass
class _Server:
    url: str = field(repr=False)
    tls_hostname: str | None = None


class Connection:
    """Each reconnect uses a new nats-py client, because an old one would send what it had buffered."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.loop = _io.loop()
        self.max_payload = 1 << 20
        self.generation = 0
        """Changes when the connection is lost, which ends all subscriptions."""
        self.on_denied: set[Callable[[str], None]] = set()
        """Callbacks for a denied publish or subscription, which get its subject in lower case."""
        self.on_connected: set[Callable[[], object]] = set()
        self.unreachable = False
        """Whether every server has failed since the last connection."""
        self._client: Client | None = None
        self._keeper: asyncio.Task[None] | None = None
        self._decided = asyncio.Event()  # set while there is a client, or an error that waiting does not cure
        self._fatal: HoldfastError | None = None
        self._problem = "still connecting"
        self._inbox = ""
        self._tokens = itertools.count()
        self._requests: dict[str, tuple[str, asyncio.Future[Msg]]] = {}

    @property
    def connected(self) -> bool:
        return self._client is not None and self._client.is_connected

    async def ready(self, timeout: float) -> None:
        """Wait until the connection is up, and open it at its first use."""
        if self._keeper is None:
            self._keeper = _io.spawn(self._keep_connected())
        await _io.wait(self._decided, timeout)
        if self._fatal:
            raise type(self._fatal)(*self._fatal.args)
        self._live()

    def _live(self) -> Client:
        if self._client is None or not self._client.is_connected:
            raise Unavailable(f"no connection: {self._problem}")
        return self._client

    async def publish(self, subject: str, data: bytes, reply: str = "", headers: dict[str, str] | None = None) -> None:
        try:
            await self._live().publish(subject, data, reply, headers)
        except nats.errors.MaxPayloadError:
            raise InvalidError(f"{len(data)} bytes exceed the server's max_payload of {self.max_payload}") from None
        except (nats.errors.Error, OSError) as error:
            raise Unavailable(str(error)) from error

    async def subscribe(self, subject: str, receive: Callable[[Msg], Awaitable[None]]) -> Subscription:
        """Subscribe until `generation` changes."""
        return await self._live().subscribe(subject, cb=receive, pending_bytes_limit=0)

    async def unsubscribe(self, subscription: Subscription) -> None:
        """End a subscription after it has received what the server had sent."""
        client = self._live()
        # drain alone writes its ping before its UNSUB, and drops the messages that the server sends between the two.
        await client._send_unsubscribe(subscription._id)
        await client.flush(60)
        await subscription.drain()  # type: ignore[no-untyped-call]

    def new_inbox(self) -> str:
        return self._live().new_inbox()

    async def request(self, subject: str, data: bytes, timeout: float, headers: dict[str, str] | None = None) -> Msg:
        """Send a request once. It fails at once while the connection is down."""
        reply = f"{self._inbox}.{next(self._tokens)}"
        future: asyncio.Future[Msg] = self.loop.create_future()
        self._requests[reply] = subject, future
        timer = self.loop.call_later(timeout, _fail, future, Unavailable("no reply"))
        try:
            await self.publish(subject, data, reply, headers)
            message = await future
        finally:
            timer.cancel()
            del self._requests[reply]
        if problem := status(message):
            raise NoResponders("no responders") if problem.startswith("503") else Unavailable(f"status {problem}")
        return message

    async def ping(self, timeout: float) -> bool:
        """Report whether a server answers in time, which may be after a reconnect."""
        deadline = time.monotonic() + timeout
        while (left := deadline - time.monotonic()) > 0:
            if self._client and self.connected:
                return await finishes(self._client.flush(60), left) and self.connected
            await asyncio.sleep(0.05)
        return False

    async def close(self) -> None:
        if keeper := self._keeper:
            self._fatal = HoldfastError("the client is closed")
            while keeper.cancel():  # nats-py swallows a cancellation in places
                await asyncio.wait([keeper], timeout=1)
            self._decided.set()

    async def _keep_connected(self) -> None:
        servers = [_Server(url) for url in self.settings.urls()]
        random.shuffle(servers)
        failures, warned = 0, 0.0
        while True:
            client, closed = _Client(), asyncio.Event()
            servers.append(server := servers.pop(0))
            try:
                await self._open(client, server, closed)
                if warned:
                    log.info("connected to %s", _address(server.url))
                failures, warned, self._fatal, self._client = 0, 0.0, None, client
                self._decided.set()
                self.unreachable = False
                for callback in list(self.on_connected):
                    callback()
                while client.is_connected:  # nats-py omits its callback if closing the socket fails or hangs
                    await _io.wait(closed, 1)
                self._problem = f"lost {_address(server.url)}: {client.last_error}"
                known = {_address(s.url) for s in servers}
                hostname = server.tls_hostname or urlsplit(server.url).hostname
                for uri in client.discovered_servers:
                    if _address(uri.geturl()) not in known:
                        servers.insert(0, _Server(uri.geturl(), hostname if _is_ip(uri.hostname) else None))
            except Exception as error:
                cause = client.last_error if isinstance(error, nats.errors.NoServersError) else error
                detail = _NO_SERVER if isinstance(cause, nats.errors.NoServersError) else str(cause) or type(cause).__name__
                self._problem = f"connecting to {_address(server.url)}: {detail}"
                self._fatal = _incurable(cause, self._problem)
                failures += 1
            finally:
                self._disconnect()
                await finishes(client.close(), 0.5)
            if not self._fatal and time.monotonic() - warned > 30:
                warned = time.monotonic()
                log.warning("%s; retrying", self._problem)
            if failures and failures % len(servers) == 0:
                self.unreachable = True
                await asyncio.sleep(backoff(failures // len(servers)))

    async def _open(self, client: Client, server: _Server, closed: asyncio.Event) -> None:
        denied = False

        async def on_closed() -> None:
            closed.set()

        async def on_error(error: Exception) -> None:
            nonlocal denied
            if not (violation := _VIOLATION.search(str(error))):
                log.debug("connection error: %r", error)
            elif violation[1] == "publish":
                self._publish_denied(violation[2])
            elif client is self._client:
                for callback in list(self.on_denied):
                    callback(violation[2])
            else:
                denied = True

        options = self.settings.options()
        await client.connect(
            server.url,
            **options,
            tls_hostname=server.tls_hostname,
            allow_reconnect=False,
            max_reconnect_attempts=1,
            reconnect_time_wait=0,
            ping_interval=5,
            pending_size=0,
            error_cb=on_error,
            closed_cb=on_closed,
        )
        self._inbox, self.max_payload = client.new_inbox(), client.max_payload
        await client.subscribe(f"{self._inbox}.*", cb=self._receive, pending_bytes_limit=0)
        for _ in range(2):  # nats-py writes the first ping before the subscription
            await client.flush(5)
        if denied:
            raise PermissionDeniedError(f"allow this user to subscribe to {options['inbox_prefix']}.>, or set inbox_prefix")

    def _disconnect(self) -> None:
        self._client = None
        self.generation += 1
        if self._fatal:
            self._decided.set()
        else:
            self._decided.clear()
        for _, future in self._requests.values():
            _fail(future, Unavailable("the connection was lost"))

    async def _receive(self, message: Msg) -> None:
        if (request := self._requests.get(message.subject)) and not request[1].done():
            request[1].set_result(message)

    def _publish_denied(self, lowered: str) -> None:
        for subject, future in self._requests.values():
            if subject.lower() == lowered:
                _fail(future, publish_denied(subject))
        for callback in list(self.on_denied):
            callback(lowered)


def publish_denied(subject: str) -> PermissionDeniedError:
    if subject.startswith("$JS.ACK."):
        subject = subject.removesuffix("many") + ">"
    return PermissionDeniedError(f"permission denied: allow this user to publish to {subject}")


def status(message: Msg) -> str:
    """Return the code and description of a status message, or else an empty string."""
    if not message.headers or message.data or "Status" not in message.headers:
        return ""
    return f"{message.headers['Status']} {message.headers.get('Description', '')}".strip()


def backoff(failures: int) -> float:
    """Return the pause before the next try, with jitter."""
    return min(0.05 * 2.0 ** min(failures, 10), 1) * random.uniform(0.5, 1)


async def finishes(work: Awaitable[object], timeout: float) -> bool:
    """Report whether a call of nats-py succeeds in time. It is never cancelled: a cancelled ping ends the read loop."""

    async def run() -> bool:
        with contextlib.suppress(Exception):
            await work
            return True
        return False

    done, _ = await asyncio.wait([_io.spawn(run())], timeout=timeout)
    return any(task.result() for task in done)


def _incurable(cause: Exception | None, problem: str) -> HoldfastError | None:
    if isinstance(cause, PermissionDeniedError):
        return PermissionDeniedError(problem)
    if "authorization violation" in problem.lower():
        return PermissionDeniedError(f"{problem}; check the credentials")
    if isinstance(cause, ImportError):
        return InvalidError(f"{problem}; install holdfast-mq[nkeys] for NKeys, or aiohttp for WebSocket")
    if isinstance(cause, ValueError | FileNotFoundError) or "nats: invalid" in problem:
        return InvalidError(f"{problem}; check the URL and the files for TLS and credentials")
    return None


def _fail(future: asyncio.Future[Msg], error: Exception) -> None:
    if not future.done():
        future.set_exception(error)


def _address(url: str) -> str:
    return url.partition("://")[2].rpartition("@")[2]


def _is_ip(host: str | None) -> bool:
    return bool(re.fullmatch(r"[\d.]+|.*:.*", host or ""))
