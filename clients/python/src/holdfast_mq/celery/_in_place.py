"""Runs the retry of a task with a key in the task's own job, which keeps its place in the key's order.

The task saves its retry in the job's journal, because it may run in another process, and may continue after sending it.
When the task has ended, the worker restarts the job with the retry as its payload. The next delivery snoozes the job until
the retry's `eta`. The coroutines run on the loop of `_io`.
"""

import asyncio
import contextlib
import json
import math

from .._transport._lease import CANCELLED, RETURN, Lease
from .._transport._replies import TOO_LARGE
from .._worker._leases import LeaseLoop
from . import _messages, _quota

JOURNAL = "Holdfast-Journal"
QUOTA = b"-ERR quota"
MAX_DELAY = 366 * 86400
ENTRY_CHARACTERS = 60_000  # at four bytes each, they fit an entry

_HEAD = b'{"kind":"celery-retry"}'
_DELAYED = "the retry waits for its time"  # a delivery with this progress is due, or an operator has run it early

Outcome = tuple[bytes, bytes]
"""The body and the headers of a lease's last reply."""


def entries_of(lease: Lease) -> int:
    return int(lease.headers.get(JOURNAL, "0").partition(" ")[0])


def save_command(entries: int, payload: bytes) -> bytes:
    """Return the reply that adds a retry to a journal of this length."""
    text = payload.decode().replace("\n", " ")  # JSON has a line break only as white space
    parts = [text[start : start + ENTRY_CHARACTERS].encode() for start in range(0, len(text), ENTRY_CHARACTERS)]
    lines = [b"%s\t%s\n" % (_HEAD, part) for part in parts]
    return b'+JOURNAL {"at":%d,"count":%d}\n%s' % (entries, len(lines), b"".join(lines))


async def before_run(leases: LeaseLoop, lease: Lease) -> bytes | None:
    """Return the reply for a job with a journal, unless its task is to run now."""
    if (journal := await _read(leases, lease, 0)) is None:
        return RETURN
    if retry := _retry_in(journal):  # the last worker was lost after its task had saved it
        return await _restart(leases, lease, len(journal), retry, "")
    with contextlib.suppress(ValueError):  # the caller reports a payload that is not Celery's
        delay = _messages.delay_of(_messages.decode(lease.payload))
        if delay > 0 and lease.headers.get("Holdfast-Progress") != _DELAYED:
            lease.progress = lease.progress_sent = _DELAYED
            return b"+SNOOZE %dms" % math.ceil(min(delay, MAX_DELAY) * 1000)
    return None


async def after_run(leases: LeaseLoop, lease: Lease, outcome: Outcome, *, has_returned: bool) -> Outcome:
    """Return the outcome of a task with a key, unless it has saved a retry."""
    entries = entries_of(lease)
    journal = await _read(leases, lease, entries)
    if lease.progress or "Holdfast-Progress" in lease.headers:
        lease.progress = lease.progress_sent = ""
    if journal is None:  # a late ack would also end a job that has restarted with the task's retry
        return outcome if has_returned else (RETURN, b"")
    if not (retry := _retry_in(journal)):
        return outcome
    has_failed = bool(outcome[1]) or outcome[0].startswith(b"+TERM")
    error = outcome[0].partition(b" ")[2].decode(errors="replace") if has_failed else ""
    return await _restart(leases, lease, entries + len(journal), retry, error), b""


async def _read(leases: LeaseLoop, lease: Lease, start: int) -> list[bytes] | None:
    """Return the entries from an index on, or None if the lease is lost."""
    entries: list[bytes] = []
    while True:
        answer = await leases.ask(lease, b"+READ %d" % (start + len(entries)))
        if answer != CANCELLED and not answer.startswith(b"+LINES\n"):
            return None
        if not (lines := answer.split(b"\n")[1:-1]):
            return entries
        entries += [line.partition(b"\t")[2] for line in lines]


def _retry_in(entries: list[bytes]) -> bytes:
    return b"".join([entry.partition(b"\t")[2] for entry in entries if entry.startswith(_HEAD)])


async def _restart(leases: LeaseLoop, lease: Lease, entries: int, retry: bytes, error: str) -> bytes:
    """Restart the job, and return the reply that ends the lease if that has failed."""
    lease.progress = lease.progress_sent = ""
    options = json.dumps({"at": entries, "count": 0, "errors": [error] if error else []}).encode()
    while (answer := await leases.ask(lease, b"+JOURNAL %s\n+RESTART {}\n%s" % (options, retry))).startswith(QUOTA):
        await asyncio.sleep(_quota.PAUSE)
    if not answer:
        leases.release(lease)
    return b"+TERM the retry cannot be stored: " + answer if answer.startswith(TOO_LARGE) else RETURN
