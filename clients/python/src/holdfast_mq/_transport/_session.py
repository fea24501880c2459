"""One socket to one server. This is the only module that depends on the internals of nats-py."""

import asyncio
import contextlib
import copy
import functools
import itertools
import json
import re
from collections.abc import Callable
from typing import Any

import nats.errors
from nats.aio.client import Client
from nats.aio.msg import Msg
from nats.aio.subscription import Subscription
from nats.aio.transport import WebSocketTransport
from nats.protocol.parser import Parser

from .._runtime import _clock as time
from .._runtime import _io
from ..errors import PermissionDeniedError
from ._direct import Direct, Wire
from ._servers import Server
from ._transit import Request, Transit, Unavailable
from ._window import Window

_VIOLATION = re.compile(r'permissions violation for (publish|subscription) to "(.*?)"')
_NEVER = 10**8  # seconds
_READ_SIZE = 96 << 10  # for asyncio's default, malloc maps and unmaps memory at each read


class LimitLowered(Unavailable):
    """The server closed the connection for a message above a max_payload that it had not announced."""


class _Parser(Parser):
    transit: Transit | None = None

    async def parse(self, data: bytes = b"") -> None:
        if self.transit:
            self.transit.last_received = time.monotonic()
        await super().parse(data)


class Session(Client):
    """It never reconnects, because it would then send what it had buffered. `denied` gets a subject in lower case."""

    transit: Transit
    direct: Direct | None = None
    """A WebSocket has none."""

    def __init__(self, window: Window, denied: Callable[[str], None]) -> None:
        super().__init__()
        self._ps = self._parser = _Parser(self)
        self._window, self._denied = window, denied
        self._requests: dict[str, Request] = {}
        self._reply_prefix, self._tokens = "", itertools.count()
        self._inbox_denied = False
        self._ended = asyncio.Event()
        self._cause = ""
        self._advised = False
        self._known: list[str] = []  # the announced addresses as of the latest addition
        self._changed = asyncio.Event()  # set at the advice to leave, or at the end
        self._announced: list[str] = []

    @property
    def usable(self) -> bool:
        return self.is_connected and not self._ended.is_set()

    @property
    def withdrawn(self) -> list[str]:
        """The addresses that the server no longer announces, because it is cut off from those nodes."""
        return [address for address in self._known if address not in self._announced]

    async def open(self, server: Server, options: dict[str, Any]) -> None:
        try:
            await self.connect(
                server.url,
                **options,
                tls_hostname=server.tls_hostname,
                allow_reconnect=False,
                max_reconnect_attempts=1,
                reconnect_time_wait=0,
                ping_interval=_NEVER,  # its own pings would take a slow link for a dead one
                pending_size=0,
                error_cb=self._on_error,
                closed_cb=self._on_closed,
            )
        except ConnectionError:
            # A full server closes at once, and asyncio then reports the failed write instead of the server's last words.
            unread = getattr(getattr(self._transport, "_io_reader", None), "_buffer", b"")
            if said := re.search(rb"-ERR (.*)\r", unread):
                raise nats.errors.Error(said[1].decode(errors="replace")) from None
            raise
        if writer := getattr(self._transport, "_bare_io_writer", None):
            writer.transport.max_size = _READ_SIZE
        self.transit = self._parser.transit = Transit(self._window, self._ping_for_transit, self._end)
        self._reply_prefix, start = self.new_inbox(), time.monotonic()
        await self.subscribe(f"{self._reply_prefix}.*", cb=self._receive, pending_bytes_limit=0)
        answered = await self.round_trip()
        if self._inbox_denied:
            remedy = f"allow this user to subscribe to {options['inbox_prefix']}.>, or set inbox_prefix"
            raise PermissionDeniedError(f"permission denied: {remedy}")
        if not answered:
            raise ConnectionError(await self.ended())
        self._window.reset(time.monotonic() - start)
        if (url := self.connected_url) and url.hostname and not isinstance(self._transport, WebSocketTransport):
            log_in = functools.partial(self._log_in, server.tls_hostname or url.hostname)
            self.direct = Direct((url.hostname, url.port or 4222), f"{self.new_inbox()}.0", log_in)

    def _log_in(self, hostname: str, wire: Wire) -> None:
        """Give a further socket the TLS and the credentials of this session. Any thread may call it."""

        def start_tls() -> None:
            wire.wrap(functools.partial(self.ssl_context.wrap_socket, server_hostname=hostname))

        if tls_first := self.options["tls_handshake_first"]:
            start_tls()
        twin = copy.copy(self)  # the command signs the nonce of its own socket
        twin._server_info = json.loads(wire.read_line().removeprefix(b"INFO"))
        if not tls_first and (self._server_info.get("tls_required") or twin._server_info.get("tls_required")):
            start_tls()
        wire.socket.sendall(twin._connect_command())

    async def ended(self) -> str:
        """Wait until the socket is lost, and return the cause."""
        while self.usable:  # nats-py omits its callback if closing the socket fails or hangs
            await _io.wait(self._ended, 1)
        return self._cause or str(self.last_error or "the server closed the connection")

    async def advised_or_ended(self) -> bool:
        """Wait until the server advises its client to leave, or return False once the socket is lost."""
        while self.usable and not self._advised:
            await _io.wait(self._changed, 1)
        return self.usable

    async def discard(self) -> None:
        """Fail the open requests, and close the socket."""
        lost = not self.usable
        self._end("the client is closed")
        self._window.reset()
        if lost and (writer := getattr(self._transport, "_bare_io_writer", None)):
            with contextlib.suppress(AttributeError):  # asyncio may have released the transport
                writer.transport.abort()  # close would wait to send the buffered messages
        await _io.finishes(self.close(), 0.5)

    async def send(self, subject: str, data: bytes, reply: str, headers: dict[str, str] | None) -> None:
        try:
            await self.publish(subject, data, reply, headers)
        except (nats.errors.Error, OSError) as error:
            raise Unavailable(str(error)) from error

    async def ask(self, request: Request, data: bytes, headers: dict[str, str] | None) -> Msg:
        reply = f"{self._reply_prefix}.{next(self._tokens)}"
        self._requests[reply] = request
        self.transit.written(request)
        try:
            await self.send(request.subject, data, reply, headers)
            message: Msg = await request.answer
            return message
        finally:
            request.answer.cancel()
            del self._requests[reply]

    def fail_requests(self, error_for: Callable[[str], Exception | None]) -> None:
        """Fail each open request for whose subject the function returns an error."""
        for request in self._requests.values():
            if error := error_for(request.subject):
                request.fail(error)

    async def round_trip(self) -> bool:
        """Wait until the server has read all earlier messages, and return False if the socket is lost first."""
        pong, ended = self._write_ping(), _io.spawn(self.ended())
        try:
            await asyncio.wait([pong, ended], return_when=asyncio.FIRST_COMPLETED)
        finally:
            ended.cancel()
        return pong.done() and self.usable

    async def drain_subscription(self, subscription: Subscription) -> None:
        # drain alone writes its ping before its UNSUB, and drops the messages that the server sends between the two.
        await self._send_unsubscribe(subscription._id)
        await self.round_trip()
        await subscription.drain()  # type: ignore[no-untyped-call]

    def _write_ping(self) -> asyncio.Future[Any]:
        """Unlike the ping of `flush`, this one does not overtake the messages that nats-py has buffered."""
        pong = asyncio.get_running_loop().create_future()
        if self.usable and self._transport:
            self._pongs.append(pong)
            self._transport.writelines([*self._pending, b"PING\r\n"])
            self._pending, self._pending_data_size = [], 0
            if isinstance(self._transport, WebSocketTransport):  # which sends only then
                _io.spawn(_io.finishes(self._transport.drain(), 0))  # type: ignore[no-untyped-call]
        return pong

    def _ping_for_transit(self) -> None:
        self._write_ping().add_done_callback(lambda _: self.transit.pong())

    def _end(self, cause: str) -> None:
        self._cause = self._cause or cause
        self._ended.set()
        self._changed.set()
        if self._parser.transit:
            self.transit.close()
        if self.direct:
            self.direct.end()
        kind = LimitLowered if "maximum payload" in str(self.last_error).lower() else Unavailable
        self.fail_requests(lambda _: kind("the connection was lost"))

    async def _receive(self, message: Msg) -> None:
        if (request := self._requests.get(message.subject)) and not request.answer.done():
            request.answer.set_result(message)
            self.transit.arrived(request)

    async def _process_msg(self, sid: int, subject: bytes, reply: bytes, data: bytes, headers: bytes) -> None:
        if not headers and (name := subject.decode(errors="replace")) in self._requests:
            await self._receive(Msg(self, name, reply.decode(), data))  # without the subscription's queue and task
        else:
            await super()._process_msg(sid, subject, reply, data, headers)

    async def _close(self, status: int, do_cbs: bool = True) -> None:
        try:
            await super()._close(status, do_cbs)
        except OSError:  # nats-py flushes to the lost socket, and would then leave the task of each subscription behind
            for subscription in self._subs.values():
                subscription._stop_processing()
            self._end("")

    async def _on_closed(self) -> None:
        self._end("")

    async def _on_error(self, error: Exception) -> None:
        if not self._reply_prefix and not self.is_closed:
            raise error  # otherwise nats-py dials again, and then hides the cause
        if not (violation := _VIOLATION.search(str(error))):
            _io.log.debug("connection error: %r", error)
        elif violation[2] == f"{self._reply_prefix.lower()}.*":
            self._inbox_denied = True
            self._end(str(error))
        else:
            self._denied(violation[2])

    async def _process_info(self, info: dict[str, Any], initial_connection: bool = False) -> None:
        if "tls" in self.options:
            info["tls_required"] = True  # otherwise nats-py uses plain text whenever the server allows it
        if info.get("max_payload", 0) > 0:  # the limit of an account comes in a later INFO, which nats-py ignores
            self._max_payload = info["max_payload"]
        self._announced = info.get("connect_urls") or []
        if not set(self._announced) <= set(self._known):
            self._known = self._announced
        if info.get("ldm"):
            self._advised = True
            if self.direct:
                self.direct.end()
            self._changed.set()
        await super()._process_info(info, initial_connection)
