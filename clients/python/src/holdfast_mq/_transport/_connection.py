"""A NATS connection that reconnects for ever and buffers nothing. Its methods run on the loop of `_io`."""

import asyncio
import contextlib
import math
import os
import random
import ssl
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime

lazy from nats.aio.msg import Msg
lazy from nats.aio.subscription import Subscription

from .._runtime import _clock as time
from .._runtime import _io, _threads
from .._runtime._io import finishes as finishes
from .._runtime._io import log
from ..errors import HoldfastError, InvalidError, PermissionDeniedError
from ._direct import Direct
from ._downloads import Downloads
from ._servers import Server, Servers
from ._settings import Settings
from ._transit import Request
from ._transit import Unavailable as Unavailable
from ._window import SMALL_MESSAGE, Window
from ._wire import MESSAGE_OVERHEAD
lazy from ._session import Session

DEFAULT_MAX_PAYLOAD = 1 << 20
WARN_EVERY = 30.0
TIME_PER_MIB = 4.0
LEAVE_AFTER = 1.0  # after the advice to leave; a stopping node sends its last replies and closes the connection sooner


class NoResponders(Unavailable):
    """Nothing is subscribed to the subject of a request."""


class Connection:
    """A series of sessions."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        _ = Session  # loads nats-py now, because an import on the loop would hold up every connection
        self.loop = _io.loop()
        self.window = Window()
        """It counts every request. Senders of bulk data wait for room in it."""
        self.downloads = Downloads()
        self.generation = 0
        """Changes when the connection is lost, which ends all subscriptions."""
        self.on_denied: set[Callable[[str], None]] = set()
        """Callbacks for a denied publish or subscription, which get its subject in lower case."""
        self.on_connected: set[Callable[[], object]] = set()
        self.unreachable = False
        """Whether every server has failed since the last connection."""
        self.has_connected = False
        self._session: Session | None = None  # the current one, or else the last
        self._keeper: asyncio.Task[None] | None = None
        self._decided = asyncio.Event()  # set while there is a session, or an error that is not worth waiting out
        self._refusal: type[HoldfastError] | None = None
        self._problem = "still connecting"
        self._warned: dict[str, float] = {}  # when each cause of the current outage was last logged

    @property
    def connected(self) -> bool:
        return self._session is not None and self._session.usable

    @property
    def problem(self) -> str:
        """Why there is no connection, or else an empty string."""
        return "" if self.connected else self._problem

    @property
    def max_payload(self) -> int:
        return self._session.max_payload if self._session else DEFAULT_MAX_PAYLOAD

    @property
    def message_size(self) -> int:
        """The size up to which entries are coalesced. A node may take less than the server in front of it."""
        return min(self.window.message_size, min(self.max_payload, DEFAULT_MAX_PAYLOAD) - MESSAGE_OVERHEAD)

    @property
    def direct(self) -> Direct | None:
        """The way for a blocked thread to send by itself. A greenlet has none, because its sockets belong to its hub."""
        session = self._session
        return session.direct if session and session.usable and not _threads.gevent() else None

    def date(self, millis: float) -> datetime:
        """Convert a time of the server's clock."""
        return datetime.fromtimestamp(millis / 1000, UTC)

    def caught_up(self, moment: float) -> bool:
        """Report whether nothing that the server had sent by a monotonic time can still arrive. If not, ask again soon."""
        return self._session is None or not self._session.usable or self._session.transit.caught_up(moment)

    async def ready(self, timeout: float) -> None:
        """Wait until the connection is up, and open it at its first use.

        Refused credentials and bad files fail at once, unless they have worked before and may be about to be renewed.
        """
        if self._keeper is None:
            self._keeper = _io.spawn(self._keep_connected())
        await _io.wait(self._decided, timeout)
        if self._refusal:
            raise self._refusal(self._problem)
        self._live()

    def _live(self, size: int = 0) -> Session:
        if self._session is None or not self._session.usable:
            raise Unavailable(f"no connection: {self._problem}")
        if size > self._session.max_payload:
            raise InvalidError(f"{size} bytes exceed the server's max_payload of {self.max_payload}")
        return self._session

    async def publish(self, subject: str, data: bytes, reply: str = "") -> None:
        if len(data) > SMALL_MESSAGE:
            await self.window.wait_for_room()
        session = self._live(len(data))
        if not reply:  # pulls are small and few
            (unanswered := self.loop.create_future()).cancel()
            session.transit.written(Request(subject, len(data), math.inf, unanswered))
        await session.send(subject, data, reply, None)

    async def subscribe(self, subject: str, receive: Callable[[Msg], Awaitable[None]]) -> Subscription:
        """Subscribe until `generation` changes."""
        return await self._live().subscribe(subject, cb=receive, pending_bytes_limit=0)

    async def unsubscribe(self, subscription: Subscription) -> None:
        """End a subscription after it has received what the server had sent."""
        await self._live().drain_subscription(subscription)

    def new_inbox(self) -> str:
        return self._live().new_inbox()

    async def request(self, subject: str, data: bytes, timeout: float, headers: dict[str, str] | None = None) -> Msg:
        """Send a request once. It fails at once while the connection is down. Time on a slow link does not count."""
        session = self._live(len(data) + (MESSAGE_OVERHEAD if headers else 0))
        extra = extra_time(data)
        message = await session.ask(Request(subject, len(data), timeout + extra, self.loop.create_future()), data, headers)
        if extra and (status(message).startswith("429") or b'"code":429,' in message.data):
            await asyncio.sleep(random.uniform(0, extra / 2))
        if problem := status(message):
            if problem.startswith("503"):
                raise NoResponders(f"no responders{self.settings.variable_hint('js_domain')}")
            raise Unavailable(f"status {problem}")
        return message

    async def ping(self, timeout: float) -> bool:
        """Report whether a server answers before it has been silent for this time, which may be after a reconnect."""
        start = time.monotonic()
        while not (self.connected and self.caught_up(start)):
            if time.monotonic() >= max(start, self._session.transit.last_received if self._session else 0) + timeout:
                return False
            await asyncio.sleep(0.01)
        return True

    async def close(self) -> None:
        if keeper := self._keeper:
            while keeper.cancel():  # nats-py swallows a cancellation in places
                await asyncio.wait([keeper], timeout=1)
            self._refusal, self._problem = HoldfastError, "the client is closed"
            self._decided.set()

    async def _keep_connected(self) -> None:
        servers, failed_rounds = Servers(self.settings.urls()), 0
        while True:
            if found := await self._try_servers(servers):
                start = time.monotonic()
                while found:
                    found = await self._use(servers, *found)
                if time.monotonic() - start > 1:
                    failed_rounds = 0
                    continue
            failed_rounds += 1
            await asyncio.sleep(backoff(failed_rounds))

    async def _try_servers(self, servers: Servers) -> tuple[Server, Session] | None:
        refusal = None
        for server in servers.round():
            errors: dict[Server, Exception] = {}
            if session := await self._dial(server, errors):
                servers.failures.clear()
                return server, session
            causes = []
            for target, error in errors.items():
                cause, kind = _explain(error)
                if isinstance(error, ssl.SSLError):
                    cause += self.settings.variable_hint("tls_first")
                at = "" if target == server else f" at {target.address}"
                causes.append(f"connecting to {server.address}{at}: {cause}")
                refusal = refusal or kind
            servers.failures[server] = "; ".join(causes)
            self._problem = "; ".join(servers.failures.values())
        if not self.has_connected and not refusal and "connection refused" in self._problem:
            self._problem += "; check NATS_URL, or start a node with `holdfast dev` (throwaway) or `holdfast serve`"
        self._refusal, self.unreachable = refusal, servers.all_failed
        if refusal and not self.has_connected:
            self._decided.set()
        else:
            self._decided.clear()
            self._warn()
        return None

    async def _dial(self, server: Server, errors: dict[Server, Exception], *, shuffle: bool = False) -> Session | None:
        """Return a session with one of a server's IP addresses, and record the errors of the others."""
        try:
            options, targets = self.settings.options(), await server.resolve()
        except Exception as error:
            errors[server] = error
            return None
        if shuffle:
            random.shuffle(targets)
        for target in targets:
            async with contextlib.AsyncExitStack() as cleanup:
                session = Session(self.window, self._denied)
                cleanup.push_async_callback(session.discard)
                try:
                    await session.open(target, options)
                except Exception as error:
                    errors[target] = error
                    if isinstance(error, ssl.SSLCertVerificationError) and target is server and server.tls_hostname:
                        targets.append(Server(server.url))  # an announced node may have a certificate for its own address
                else:
                    cleanup.pop_all()
                    return session
        return None

    async def _use(self, servers: Servers, server: Server, session: Session) -> tuple[Server, Session] | None:
        """Use a session until it ends, or return its successor if the server advises its client to leave."""
        if self._warned:
            log.info("connected to %s", server.address)
            self._warned.clear()
        if self._session and self._session.transit.interrupted_upload:
            session.transit.max_upload_time = math.inf  # or a large job could never pass a very slow link
        self._session, self._refusal, self.unreachable, self.has_connected = session, None, False, True
        self._problem = f"lost the connection to {server.address}"
        self._decided.set()
        try:
            for callback in list(self.on_connected):
                callback()
            advised = await session.advised_or_ended() and not await _io.finishes(session.ended(), LEAVE_AFTER)
            servers.announce(server, [uri.geturl() for uri in session.discovered_servers])
            if advised and (successor := await self._find_successor(servers, server, session)):
                log.warning("leaving %s, which is cut off from its cluster or about to stop", server.address)
                return successor
            self._problem += f": {await session.ended()}"
            self._warn()
            return None
        finally:
            self.generation += 1
            self._decided.clear()
            await session.discard()

    async def _find_successor(self, servers: Servers, leaving: Server, session: Session) -> tuple[Server, Session] | None:
        for server in servers.instead_of(leaving, session.withdrawn):
            if successor := await self._dial(server, {}, shuffle=True):  # a name may resolve to the same node first
                return server, successor
        return None

    def _warn(self) -> None:
        if (now := time.monotonic()) - self._warned.get(self._problem, -math.inf) > WARN_EVERY:
            self._warned[self._problem] = now
            log.warning("%s; retrying", self._problem)

    def _denied(self, lowered: str) -> None:
        lowered = lowered.replace("$js.api.", f"{self.settings.api_prefix().lower()}.")  # a server maps its own domain
        if self._session:
            self._session.fail_requests(lambda subject: publish_denied(subject) if subject.lower() == lowered else None)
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


def extra_time(data: bytes) -> float:
    """Return how much longer a request may wait for its answer. Early repeats of large ones would starve a busy node."""
    return time_for(len(data))


def time_for(size: int) -> float:
    """Like `extra_time`, for a request or a reply of so many bytes."""
    return (size >> 20) * TIME_PER_MIB


def backoff(failures: int) -> float:
    """Return the pause before the next try, with jitter."""
    return min(0.05 * 2.0 ** min(failures, 10), 1) * random.uniform(0.5, 1)


def _explain(error: Exception) -> tuple[str, type[HoldfastError] | None]:
    """Return why a connect has failed, and the kind of error if a person must act."""
    text = str(error) or type(error).__name__
    if isinstance(error, HoldfastError):
        return text, type(error)
    if "authorization violation" in text.lower():
        return f"{text}; check the credentials", PermissionDeniedError
    if isinstance(error, ImportError):
        return f"{text}; install holdfast-mq[nkeys] for NKeys, or aiohttp for WebSocket", InvalidError
    if isinstance(error, ValueError | FileNotFoundError) or "nats: invalid" in text:
        return f"{text}; check the URL and the files for TLS and credentials", InvalidError
    if isinstance(error, asyncio.TimeoutError):
        return "timed out (a server with handshake_first needs tls_first or NATS_TLS_FIRST)", None
    if "WRONG_VERSION_NUMBER" in text:
        return "the server replied without TLS: it has no TLS or no handshake_first, or is at its maximum connections", None
    if isinstance(error, OSError) and error.errno and "Connect call failed" in text:
        return os.strerror(error.errno).lower(), None
    return text, None
