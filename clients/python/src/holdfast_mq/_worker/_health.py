"""Readiness and liveness, and the HTTP probe that serves them."""

import os
import threading
from collections.abc import Callable, Iterable
from typing import NamedTuple

from .._runtime import _io
from .._runtime._io import log
from ..errors import InvalidError
lazy from ._listener import Listener

ADDRESS_VARIABLE = "HOLDFAST_HEALTH_LISTEN"


class Health(NamedTuple):
    unready: str | None = None
    """Why the worker cannot take jobs."""
    dead: str | None = None
    """Why it needs a restart."""


def combine(parts: Iterable[Health]) -> Health:
    """Return the health of a process that needs all of its parts."""
    parts = list(parts)
    return Health(_join(part.unready or part.dead for part in parts), _join(part.dead for part in parts))


def _join(causes: Iterable[str | None]) -> str | None:
    return "; ".join(dict.fromkeys(filter(None, causes))) or None


class Obstacle:
    """A cause for which a worker takes no jobs. It logs each cause once."""

    def __init__(self, queue: str) -> None:
        self.cause: str | None = None
        self._queue = queue
        self._logged: set[str] = set()

    def set(self, cause: str | None, report: Callable[[], object] | None = None) -> None:
        """Record a cause, or with None its end. `report` replaces the log line."""
        if cause and cause not in self._logged:
            self._logged.add(cause)
            if report:
                report()
            else:
                log.warning("worker of %s takes no jobs: %s", self._queue, cause)
        elif self.cause and not cause:
            self._logged.clear()
        self.cause = cause


def serve(address: str, check: Callable[[], Health] | None) -> Callable[[], None]:
    """Answer /readyz and /livez until the returned function is called. Checks with one address share its listener.

    Without a check, it only keeps the listener open.
    """
    key, token = parse_address(address), object()
    with _io.lock():
        if listener := _listeners.get(key):
            listener.checks[token] = check
        else:
            for other, idle in list(_listeners.items()):
                if other[1] == key[1] and not any(idle.checks.values()):  # the same port with another host
                    _close(other)
            try:
                listener = _listeners[key] = Listener(*key, {token: check})
            except OSError as error:
                raise InvalidError(f"the health probe cannot listen on {address}: {error}; choose another address") from None
            threading.Thread(target=listener.serve_forever, args=[0.1], name="holdfast-probe", daemon=True).start()
            log.info("the health probe listens on %s:%d", address.rpartition(":")[0], listener.server_address[1])

    def close() -> None:
        with _io.lock():
            listener.checks.pop(token, None)
            if _listeners.get(key) is listener and not listener.checks:
                _close(key)

    return close


def _close(key: tuple[str, int]) -> None:
    listener = _listeners.pop(key)
    listener.shutdown()
    listener.server_close()


class KeptProbes:
    """Keeps a client's probes open, so that its process stays live between one worker's stop and the next one's start."""

    def __init__(self) -> None:
        self._closers: dict[str, Callable[[], None]] = {}

    def keep(self, address: str) -> None:
        close = serve(address, None)
        self.release(address)
        self._closers[address] = close

    def release(self, address: str) -> None:
        if close := self._closers.pop(address, None):
            close()

    def close(self) -> None:
        for address in list(self._closers):
            self.release(address)


def parse_address(address: str) -> tuple[str, int]:
    host, colon, port = str(address).rpartition(":")
    if not colon or "/" in host or not port.isdecimal() or int(port) > 65535:
        raise InvalidError(f"the address of the health probe must be HOST:PORT or :PORT, not {address!r}")
    return host.strip("[]"), int(port)


_listeners: dict[tuple[str, int], Listener] = {}


def _close_inherited() -> None:
    while _listeners:
        _listeners.popitem()[1].socket.close()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_close_inherited)
