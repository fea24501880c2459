"""A worker process sends its status to the supervisor, and gets orders: a grace period in which to stop, or a word."""

import contextlib
import json
import os
import socket
from dataclasses import dataclass
from typing import Any

LINK_VARIABLE = "HOLDFAST_SUPERVISOR_SOCKET"
FATAL = 78  # the exit code of a worker process that a restart would not help
PAUSE = "pause"  # take no jobs for a while, since a successor is starting
STOP_WHEN_IDLE = "idle"  # take jobs again, and stop when none runs


@dataclass
class Status:
    """A worker process sends it after its start hooks, at each change, and every second."""

    unready: str | None = None
    dead: str | None = None
    abandoned: bool = False
    limit: str | None = None
    """The limit for which the process takes no more jobs."""
    full: bool = False
    """Whether a queue uses all of its slots, while a limit is reached."""
    busy: bool = False
    """The same for every queue."""
    signal: int = 0
    """The signal that has started its shutdown because the application has no handler for it."""
    drained: bool = False
    unfinished: bool = False
    """Whether its shutdown has left handlers unfinished."""
    mark: int | None = None
    """The mark of its subprocesses."""
    ack_wait: float = 30
    idle: tuple[float, float] | None = None
    """With --burst, the first and the last monotonic time at which it had no work."""
    running_elsewhere: bool = False
    has_delayed_jobs: bool = False

    @classmethod
    def read(cls, message: dict[str, Any]) -> Status:
        """Ignore unknown fields, because a worker process is newer than its supervisor after an upgrade in place."""
        return cls(**{name: value for name, value in message.items() if name in cls.__dataclass_fields__})


class Link:
    """One end of a socket that carries lines of JSON."""

    def __init__(self, end: socket.socket) -> None:
        self.socket, self._partial = end, b""

    @classmethod
    def inherit(cls) -> Link | None:
        """Return the link to the supervisor if one has started this process, and hide it from further children."""
        if not (descriptor := os.environ.pop(LINK_VARIABLE, None)):
            return None
        end = socket.socket(fileno=int(descriptor))
        end.set_inheritable(False)
        end.setblocking(True)  # the application may have set a default timeout
        return cls(end)

    def send(self, message: object) -> None:
        with contextlib.suppress(OSError):  # `receive` reports the end of the peer
            self.socket.sendall(json.dumps(message).encode() + b"\n")

    def receive(self) -> list[Any] | None:
        """Wait for bytes, and return the messages that they complete, or None if the peer has ended."""
        try:
            data = self.socket.recv(1 << 16)
        except OSError:
            return None
        *lines, self._partial = (self._partial + data).split(b"\n")
        return [json.loads(line) for line in lines] if data else None
