"""The replies that finish a job or put it off, and the log lines about them."""

import json

from .._runtime._io import log
from .._runtime._logs import escape
from .._runtime._secrets import Mask
from ..errors import Interrupted

HELD = b"X-Holdfast-Held: true\r\n"
"""Marks a -NAK that uses no attempt."""
NO_FAILURE_JOB = b"X-Holdfast-No-Failure-Job: true\r\n"
"""Marks the +TERM of a job whose work must not be undone."""
TRUNCATED = b"Holdfast-Result-Truncated: true\r\n"
CAN_TRUNCATE = b"X-Holdfast-Can-Truncate: true\r\n"
"""Has the server reject a result above its limit, so that the worker can warn of it."""
SMALL_RESULT = 64 << 10
"""Every queue stores a result of this size."""
UNREAD = b"+UNREAD "
UNREADABLE = "X-Holdfast-Unreadable"


class Unreadable(Interrupted):
    """This code cannot read what a workflow's job has saved, so the job is left to other code without using an attempt."""

    def header(self, mask: Mask) -> bytes:
        line = escape(" ".join(mask(str(self)).split())).encode()[:1024].decode(errors="ignore")
        return f"{UNREADABLE}: {line}\r\n".encode()


class NeedsWorkflow(Unreadable):
    """A plain task has made a durable call, so the job is left to code that declares the task as a workflow."""


def describe_job(seq: int, task: str, queue: str) -> str:
    return f"job {seq} of task {task} in queue {queue}"


def describe_put_off(job: str, why: object) -> str:
    if isinstance(why, NeedsWorkflow):
        return f"{job} is put off: {why}"
    return (
        f"{job} is put off, because this code cannot read it: {why}; it continues after a rollback or a fix; "
        "if its data is bad, cancel it, which runs its failure task"
    )


def split_success(body: bytes) -> tuple[bytes, bytes]:
    """Split the reply of a successful run into the reply without its result, and that result. Other replies have neither."""
    if not body.startswith((b"+ACK", b"+DONE ")):
        return b"", b""
    bare, _, result = body.partition(b" " if body.startswith(b"+ACK") else b"\n")
    return bare, result


def join_success(bare: bytes, result: bytes) -> bytes:
    """Reverse `split_success`."""
    return bare + (result and (b" " if bare == b"+ACK" else b"\n") + result)


def describe_lost_result(stored: bytes) -> str:
    return f"is done, but its result was {stored.decode()}; its readers get an error"


def log_unread(job: str, answer: bytes) -> None:
    """Log what the server has done with a job that had unread messages at its end."""
    unread = json.loads(answer.removeprefix(UNREAD))
    counts = ", ".join(f"{topic}: {count}" for topic, count in unread["topics"].items())
    if unread["outcome"] == "dead":
        log.error("%s is dead, because it restarted for unread messages (%s) and received none of them", job, counts)
    elif dead_job := unread.get("dead_job"):
        log.warning("%s is done, and the dead letter of job %d has its unread messages (%s)", job, dead_job, counts)
    elif unread["outcome"] == "done":
        log.warning("%s has ended with unread messages (%s), which its record keeps", job, counts)
