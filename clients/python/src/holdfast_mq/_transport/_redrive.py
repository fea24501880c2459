"""Redrives one dead job. It runs on the loop of `_io`."""

import asyncio
import itertools
from typing import Any

from .._runtime import _clock as time
from .._runtime._io import log
from ..errors import InvalidError, RejectedError
from ._connection import backoff
from ._endpoint import Endpoint
from ._origin import Origin

SKIP_CAUSES = {
    "done": "it has the unread messages of a job that is done, which must not run again",
    "duplicate": "another job has its ID or unique name",
    "failure_task": "its failure task has not ended, or may have undone its steps",
    "handled": "its parent has handled the failure",
    "replay": "it would die of a saved failure again, so choose retry_failed=True, restart=True or replay=True",
    "superseded": "a redrive has restarted its ancestor, which does its work again",
}


def request_fields(retry_failed: bool, restart: bool, replay: bool, relatives: bool) -> dict[str, bool]:
    """Return the options of a redrive as the server takes them."""
    choices = {"retry_failed": retry_failed, "restart": restart, "replay": replay}
    if not all(isinstance(option, bool) for option in (*choices.values(), relatives)):
        raise InvalidError("retry_failed, restart, replay and relatives must be True or False")
    if sum(choices.values()) > 1:
        raise InvalidError("retry_failed, restart and replay exclude each other: set only one of them")
    return {"relatives": relatives} | {name: True for name, chosen in choices.items() if chosen}


def log_warnings(endpoint: Endpoint, reply: dict[str, Any]) -> None:
    """Log what a redrive has left undone."""
    for warning in reply.get("warnings", ()):
        log.warning("queue %s: %s", endpoint.name, warning["text"])


async def redrive_job(endpoint: Endpoint, job: dict[str, Any], fields: dict[str, bool]) -> None:
    """Give the job with this info new attempts. It also succeeds if another request has done so meanwhile."""
    seq, name = job["seq"], f"job {job['seq']} of {endpoint.name}"
    deadline = time.monotonic() + endpoint.connection.settings.timeout
    for tries in itertools.count():
        if job["state"] != "dead" and job.get("redriven_with"):
            return
        if job["state"] != "dead":
            raise RejectedError(f"{name} is {job['state']}, not dead; only a dead job can be redriven")
        obstacle = None
        if "dead_seq" in job:
            try:
                if await _redrive_letter(endpoint, job, name, fields):
                    return
            except RejectedError as error:
                if "another redrive of" not in str(error):  # the server runs one at a time in each queue
                    raise
                obstacle = error
        elif "ended" not in job:  # a job is dead a moment before its letter is stored
            remedy = f"`holdfast queue info {endpoint.name}` says why"
            obstacle = RejectedError(f"{name} has not reached the dead-letter stream; {remedy}")
        if obstacle:
            if time.monotonic() >= deadline:
                raise obstacle
            await asyncio.sleep(backoff(tries))
        job = await endpoint.request("INFO", {"seq": seq, "follow": True}, origin=Origin.of(job))
        if job["seq"] != seq:
            return
        if not obstacle:
            raise RejectedError(f"{name} has no dead letter: it was deleted or has expired; enqueue the job again")


async def _redrive_letter(endpoint: Endpoint, job: dict[str, Any], name: str, fields: dict[str, bool]) -> bool:
    """Return False if the job's letter does not exist."""
    letter = job["dead_seq"]
    page = await endpoint.request(
        "LIST", {"view": "ended", "state": "dead", "from": letter, "limit": 1}, origin=Origin.of(job)
    )
    # A dead-letter stream that was deleted and created again may have given the sequence to another job's letter.
    if not any((found["seq"], found.get("dead_seq")) == (job["seq"], letter) for found in page["jobs"]):
        return False
    reply = await endpoint.request("REDRIVE", {"seq": letter} | fields, api="STREAM", origin=Origin.of(job))
    log_warnings(endpoint, reply)
    if "children" in reply.get("skipped_for", ()):  # the job stays dead, and a warning says why
        return True
    if reply["skipped"] and not reply["redriven"]:
        reason = next(iter(reply.get("skipped_for") or ()), "the queue did not accept it")
        remedy = f"`holdfast queue redrive {endpoint.name} --seq {letter}` names the remedy"
        raise RejectedError(f"{name} was not redriven: {SKIP_CAUSES.get(reason, reason)}; {remedy}")
    return bool(reply["redriven"])
