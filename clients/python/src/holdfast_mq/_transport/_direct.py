"""A second, blocking socket, on which a thread that sends one request after another does its own I/O.

Passing a request to the loop's thread and back takes about as long as a nearby server needs to store a job. The socket
only serves such a series, so an idle process has one connection. It makes first tries, and leaves repeats to the loop.
"""

import asyncio
import contextlib
import math
import os
import socket
import threading
import weakref
from collections.abc import Callable

from .._runtime import _clock as time
from .._runtime._io import log
from ._transit import Unavailable

MIN_SERIES = 20  # requests, before the socket opens
MAX_GAP = 1.0  # between the requests of a series
IDLE_TIME = 1.0  # without a request, before the socket closes
PATIENCE = 1.0  # for each connect, write and read

_sockets: weakref.WeakSet[socket.socket] = weakref.WeakSet()


class Wire:
    """The bytes of one socket. Its methods raise OSError."""

    def __init__(self, address: tuple[str, int]) -> None:
        self.socket = socket.create_connection(address, PATIENCE)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        _sockets.add(self.socket)
        self._unread = b""

    def wrap(self, wrapper: Callable[[socket.socket], socket.socket]) -> None:
        """Continue with TLS."""
        self.socket = wrapper(self.socket)
        self._unread = b""
        _sockets.add(self.socket)

    def read_line(self) -> bytes:
        while b"\r\n" not in self._unread:
            self._receive()
        line, _, self._unread = self._unread.partition(b"\r\n")
        return line

    def read_operation(self) -> tuple[bytes, bytes]:
        """Return the first line and the data of the server's next message, pong or error."""
        while not (line := self.read_line()).startswith((b"MSG", b"HMSG")):
            if line == b"PING":
                self.socket.sendall(b"PONG\r\n")
            elif not line.startswith(b"INFO"):
                return line, b""
        size = int(line.rpartition(b" ")[2])
        while len(self._unread) < size + 2:
            self._receive()
        data = self._unread[:size]
        self._unread = self._unread[size + 2 :]
        return line, data

    def _receive(self) -> None:
        if not (more := self.socket.recv(4096)):
            raise ConnectionError("the server closed the connection")
        self._unread += more


class Direct:
    """It belongs to one session, whose `log_in` prepares a new socket. Any thread may call `request`."""

    def __init__(self, address: tuple[str, int], inbox: str, log_in: Callable[[Wire], None]) -> None:
        self._address, self._inbox, self._log_in = address, inbox, log_in
        self._loop = asyncio.get_running_loop()
        self._lock = threading.Lock()  # its holder owns the socket
        self._wire: Wire | None = None
        self._series, self._last_request = 0, -math.inf
        self._ended = False

    def request(self, subject: str, data: bytes, headers: bytes) -> bytes | None:
        """Return the reply, or None if nothing has received the request. Raise Unavailable if that is not known."""
        if not self._lock.acquire(blocking=False):
            return None
        reply = None
        try:
            if wire := self._wire_for_request():
                reply = self._exchange(wire, subject, data, headers)
            return reply
        except (OSError, ValueError) as error:
            raise Unavailable(str(error)) from None
        finally:
            if reply is None and self._wire:  # also after an interrupt: a late reply must not pass for the next one
                self._close()
            self._lock.release()

    def end(self) -> None:
        """Close the socket for good, on the loop. A request in progress may finish first."""
        self._ended = True
        self._close_if_idle(self._wire)

    def _wire_for_request(self) -> Wire | None:
        now = time.monotonic()
        self._series = self._series + 1 if now - self._last_request < MAX_GAP else 1
        self._last_request = now
        if not self._wire and not self._ended and self._series > MIN_SERIES:
            try:
                self._open()
            except (OSError, ValueError) as error:  # as at an account's limit of connections
                log.debug("all requests stay on one connection, because a second one failed: %r", error)
                self._ended = True
        return None if self._ended else self._wire

    def _open(self) -> None:
        wire = self._wire = Wire(self._address)
        self._loop.call_soon_threadsafe(self._close_if_idle, wire)
        self._log_in(wire)
        wire.socket.sendall(f"SUB {self._inbox} 1\r\nPING\r\n".encode())
        if (line := wire.read_operation()[0]) != b"PONG":
            raise ConnectionError(line.decode(errors="replace"))

    def _exchange(self, wire: Wire, subject: str, data: bytes, headers: bytes) -> bytes | None:
        headers = b"NATS/1.0\r\n%b\r\n" % headers
        start = f"HPUB {subject} {self._inbox} {len(headers)} {len(headers) + len(data)}\r\n".encode()
        wire.socket.sendall(b"".join((start, headers, data, b"\r\n")))
        line, reply = wire.read_operation()
        if line.startswith(b"MSG"):
            return reply
        if reply.startswith(b"NATS/1.0 503") or line.lower().startswith(b"-err 'permissions violation for publish"):
            return None
        raise ConnectionError(line.decode(errors="replace"))

    def _close_if_idle(self, wire: Wire | None) -> None:
        if wire and self._lock.acquire(blocking=False):
            if wire is self._wire and (self._ended or time.monotonic() - self._last_request >= IDLE_TIME):
                self._close()
            self._lock.release()
        if wire and wire is self._wire:
            self._loop.call_later(IDLE_TIME, self._close_if_idle, wire)

    def _close(self) -> None:
        wire, self._wire, self._series = self._wire, None, 0
        if wire:
            with contextlib.suppress(OSError):
                wire.socket.close()


def _after_fork() -> None:
    """Keep a child from holding its parent's sockets open. Closing a copy sends nothing, even with TLS."""
    for inherited in list(_sockets):
        inherited.close()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
