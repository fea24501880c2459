"""One delivery of a job, and the reasons for which its handler must stop."""

import enum
import math
from collections.abc import Callable

from .._runtime import _clock as time
from . import _wire
from ._output_buffer import OutputBuffer

TRANSIT_TIME = 0.5  # how much earlier than the server's deadline a reply is sent

RETURN = b"+SNOOZE 0s"
LEASE_LOST = b"-ERR lease lost"
CANCELLED = b"-ERR cancelled"
NO_HISTORY = b"-ERR no history"

Delivery = tuple[str, bytes, dict[str, str], bytes]
"""A job's subject, ack subject, headers and payload."""


class Cause(enum.Enum):
    """Why a handler must stop."""

    CANCELLED = "the job was cancelled"
    TIMEOUT = "the job exceeded its timeout"
    LOST = "the job's lease was lost"
    NOT_RENEWED = "the job's lease may be lost, because the server confirmed no renewal"
    SHUTDOWN = "the worker is shutting down"
    BLOCKED = "the job was returned, because the event loop was blocked"


class Lease:
    """One delivery. Other threads may read it, set `progress`, and pass it to `LeaseLoop.finish`."""

    # Defaults are class attributes, because most jobs end before any of them changes.
    timeout = 0.0
    """It stays 0 for a handler that cannot be told to stop, which is never abandoned."""
    deadline = math.inf
    """The monotonic time at which the handler is stopped."""
    timeout_detail = ""
    """Follows the text of a timeout's error."""
    revoked: tuple[float, Cause] | None = None
    """When and why the run lost its right to continue. An outage alone does not take that right."""
    started = False
    """A job that is snoozed before its handler was called uses no rate."""
    got_slot = 0.0
    """The monotonic time since which it uses a slot."""
    pulled = -math.inf
    """The monotonic time at which its pull was sent."""
    is_ahead = False
    abandoned = False
    tool_threads = 0
    """How many `def` tools of an agent are running."""
    cause: Cause | None = None
    on_stop: Callable[[], object] | None = None
    """Called on the connection's loop when `cause` is set."""
    progress: str | None = None
    progress_sent: str | None = None
    output: OutputBuffer | None = None
    """It is set at the first line."""
    outcome: bytes | None = None
    """The final reply, once it is decided. It is empty if an earlier reply has suspended the job."""

    def __init__(self, delivery: Delivery, now: float) -> None:
        self.subject, self.ack, self.headers, self.payload = delivery
        self.received = self.renewed = self.renewal_sent = now

    def __str__(self) -> str:
        return f"job {self.seq} ({self.subject})"

    @property
    def seq(self) -> int:
        return int(self.ack.rsplit(b".", 5)[2])

    @property
    def attempt(self) -> int:
        return int(self.ack.rsplit(b".", 5)[1])

    @property
    def backlog(self) -> int:
        """How many jobs its delivery has left in the queue."""
        return int(self.ack.rpartition(b".")[2])

    @property
    def defers_cancel(self) -> bool:
        """A cancel cannot stop the thread of a tool, so it lets the tool's step be saved."""
        return self.cause is Cause.CANCELLED and self.tool_threads > 0

    def start(self) -> None:
        """Start the timeout, in the handler's thread."""
        self.started = True
        self.deadline = time.monotonic() + self.timeout

    def is_near_timeout(self, now: float) -> bool:
        """Report whether the server's timeout, which counts from the delivery, has passed or is about to."""
        return bool(self.timeout) and now > self.received + self.timeout - TRANSIT_TIME

    def stop(self, cause: Cause) -> None:
        now = time.monotonic()
        if cause is Cause.LOST and self.is_near_timeout(now):
            cause = Cause.TIMEOUT
        if self.timeout and not self.revoked and cause in (Cause.TIMEOUT, Cause.CANCELLED, Cause.LOST):
            self.revoked = min(now, self.deadline), cause
        if self.cause is None:
            self.cause = cause
            if on_stop := self.on_stop:
                on_stop()

    def pack(self, body: bytes, headers: bytes = b"") -> bytes:
        if self.progress is not None:
            headers += f"Holdfast-Progress: {self.progress}\r\n".encode()
        return _wire.pack_reply(self.ack, headers, body)
