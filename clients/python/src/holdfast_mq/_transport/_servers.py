"""The addresses that a connection tries, and why they failed."""

import asyncio
import math
import random
import re
import socket
from collections.abc import Iterator
from dataclasses import dataclass, field
from urllib.parse import urlsplit

from .._runtime import _clock as time

ANNOUNCED_TIME = 1.0  # after this time with announced addresses, which may be unreachable, the configured ones are next


@dataclass(frozen=True)
class Server:
    url: str = field(repr=False)
    tls_hostname: str | None = field(default=None, compare=False)
    """The name that its certificate may have in place of the URL's IP address."""

    @property
    def address(self) -> str:
        """The URL without its scheme and credentials."""
        return self.url.partition("://")[2].rpartition("@")[2]

    async def resolve(self) -> list[Server]:
        """Return a server for each IP address, so that a silent one does not hide the others."""
        url = urlsplit(self.url)
        if not url.hostname or _is_ip(url.hostname) or url.scheme not in ("nats", "tls"):
            return [self]
        found = await asyncio.get_running_loop().getaddrinfo(url.hostname, None, type=socket.SOCK_STREAM)
        hosts = dict.fromkeys(f"[{at[0]}]" if family == socket.AF_INET6 else at[0] for family, *_, at in found)
        return [Server(f"{self.url.removesuffix(self.address)}{host}:{url.port or 4222}", url.hostname) for host in hosts]


class Servers:
    def __init__(self, urls: list[str]) -> None:
        self._configured = [Server(url) for url in random.sample(urls, len(urls))]
        self._announced: list[Server] = []
        self.failures: dict[Server, str] = {}
        """Since the last connection."""

    @property
    def all_failed(self) -> bool:
        return all(server in self.failures for server in self._configured + self._announced)

    def round(self) -> Iterator[Server]:
        """Yield the servers to try next. Each goes to the end of its list, so one that is lost is tried last."""
        yield from _rotate(self._configured, math.inf)
        yield from _rotate(self._announced, ANNOUNCED_TIME)

    def instead_of(self, leaving: Server, withdrawn: list[str]) -> Iterator[Server]:
        """Yield the other servers, and then a configured one that is being left: a balancer may lead elsewhere this time."""
        yield from (server for server in _rotate(self._configured, math.inf) if server != leaving)
        yield from (server for server in _rotate(self._announced, ANNOUNCED_TIME) if server.address in withdrawn)
        if leaving in self._configured:
            yield leaving

    def announce(self, source: Server, urls: list[str]) -> None:
        """Add the other nodes that a server has named."""
        hostname = source.tls_hostname or urlsplit(source.url).hostname
        configured = {server.address for server in self._configured}
        named = [Server(url, hostname if _is_ip(urlsplit(url).hostname) else None) for url in urls]
        self._announced = [server for server in dict.fromkeys(named + self._announced) if server.address not in configured]


def _rotate(servers: list[Server], limit: float) -> Iterator[Server]:
    start = time.monotonic()
    for _ in range(len(servers)):
        if time.monotonic() - start < limit:
            servers.append(servers.pop(0))
            yield servers[-1]


def _is_ip(host: str | None) -> bool:
    return bool(re.fullmatch(r"[\d.]+|.*:.*", host or ""))
