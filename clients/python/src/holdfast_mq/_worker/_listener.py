"""The HTTP server of the health probe. Most processes have none, so it is loaded when a probe opens."""

import socket
import socketserver
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler
from typing import Any

from .._runtime._io import log
from .._runtime._logs import escape
from ._health import Health, combine


class Listener(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def __init__(self, host: str, port: int, checks: dict[object, Callable[[], Health] | None]) -> None:
        super().__init__((host, port), _Request, bind_and_activate=False)
        self.checks = checks
        self.socket.close()
        both = not host and socket.has_dualstack_ipv6()
        family = socket.AF_INET6 if both or ":" in host else socket.AF_INET
        self.socket = socket.create_server((host, port), family=family, dualstack_ipv6=both)
        self.server_address = self.socket.getsockname()

    def handle_error(self, *_: Any) -> None:
        log.debug("a request to the health probe failed", exc_info=True)


class _Request(BaseHTTPRequestHandler):
    server: Listener
    timeout = 10

    def do_GET(self) -> None:
        checks = filter(None, list(self.server.checks.values()))
        health = combine([check() for check in checks] or [Health("the worker has stopped")])
        causes = {"/readyz": health.unready, "/livez": health.dead}
        if (path := self.path.partition("?")[0]) not in causes:
            code, text = 404, "use /readyz or /livez"
        else:
            code, text = (503, escape(cause)) if (cause := causes[path]) else (200, "ok")
        body = f"{text}\n".encode(errors="backslashreplace")
        self.send_response(code)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)

    do_HEAD = do_GET

    def log_message(self, format: str, *args: Any) -> None:
        pass
