"""The checkpoint of a task's run, and the replies that save it or suspend the job. It runs on the loop of `_io`."""

from __future__ import annotations

import asyncio
import base64
import json
import secrets
from collections.abc import Sequence
from typing import Any, Protocol

from .. import _codec
from .._runtime._io import log
from .._transport._connection import Connection
from .._transport._endpoint import Endpoint
from .._transport._lease import CANCELLED, LEASE_LOST, NO_HISTORY, Cause, Lease
from .._transport._replies import AGAIN, TOO_LARGE
from .._transport._results import failure
from ..errors import Interrupted, PermanentError
from ._journal import dump

Entry = dict[str, Any]
SUSPENDED = "the job is suspended"
STOPS = {CANCELLED: Cause.CANCELLED, LEASE_LOST: Cause.LOST, AGAIN: Cause.SHUTDOWN}
QUOTA_PAUSE = 0.5


class Channel(Protocol):
    """The part of `LeaseLoop` that steps and output use."""

    @property
    def stopping(self) -> bool: ...
    @property
    def max_attempts(self) -> int: ...
    @property
    def workflow_options(self) -> bool: ...
    @property
    def stores_output(self) -> bool: ...
    @property
    def stores_holds(self) -> bool: ...
    @property
    def connection(self) -> Connection: ...
    async def ask(self, lease: Lease, body: bytes, headers: bytes = b"") -> bytes: ...
    def release(self, lease: Lease) -> None: ...


async def ask_with_output(channel: Channel, lease: Lease, body: bytes, headers: bytes, keep: Sequence[str] | None) -> bytes:
    """Send a reply. With `keep`, which names the steps that it saves as done, it carries the run's output."""
    if keep is None or lease.output is None:
        return await channel.ask(lease, body, headers)
    return await lease.output.carry(
        len(body) + len(headers), keep, lambda output: channel.ask(lease, body, headers + output)
    )


async def ask_within_quota(
    channel: Channel, lease: Lease, body: bytes, headers: bytes = b"", keep: Sequence[str] | None = None
) -> bytes:
    """Send a reply, and repeat it until the quota has space for it or the handler must stop."""
    warned = False
    while (answer := await ask_with_output(channel, lease, body, headers, keep)).startswith(b"-ERR quota"):
        if lease.cause:
            return AGAIN
        if not warned:
            warned = True
            log.warning("%s waits for space to save its steps: %s", lease, answer[5:].decode(errors="replace"))
        await asyncio.sleep(QUOTA_PAUSE)
    return answer


class Steps:
    def __init__(self, lease: Lease, channel: Channel, endpoint: Endpoint) -> None:
        self.suspended = False
        self._lease, self._channel, self._endpoint = lease, channel, endpoint
        self._saved: dict[str, bytes] = {}  # as JSON, so that a handler cannot change a saved value
        self._reached: set[str] = set()
        self._executing: set[object] = set()
        self._idle = asyncio.Event()
        self._suspending = asyncio.Lock()  # held from the start of a suspension, so that no further step begins
        self._writing = asyncio.Lock()
        try:
            if checkpoint := base64.b64decode(lease.headers.get("Holdfast-Checkpoint", "")):
                self._saved = {step["name"]: dump(step) for step in json.loads(checkpoint)["steps"] or ()}
        except (ValueError, TypeError, KeyError) as error:
            raise PermanentError(
                f"the job's checkpoint is not a list of steps; redrive it with a restart: {error!r}"
            ) from None

    @property
    def lease(self) -> Lease:
        return self._lease

    @property
    def channel(self) -> Channel:
        return self._channel

    async def begin(self, name: str, kind: str, token: object, *, nested: bool) -> Entry | None:
        """Return the saved step, if any. Suspensions wait until `end` gets the token."""
        if not nested:  # a suspension is waiting for the outer step
            async with self._suspending:
                pass
        saved = self._reach(name, kind)
        self._executing.add(token)
        return saved

    def end(self, token: object) -> None:
        self._executing.discard(token)
        if not self._executing:
            self._idle.set()

    async def settle(self) -> None:
        """Wait for the steps and the suspension that are under way."""
        async with self._suspending:
            await self._wait_until_idle()

    async def save(self, entry: Entry) -> None:
        await self._write(b"+WPI", entry)

    async def sleep(self, name: str, delay: str) -> None:
        if self._reach(name, "sleep") is None:
            await self._suspend(f"+SNOOZE {delay}", {"name": name, "kind": "sleep"})

    async def wait_for(self, name: str, timeout: str) -> Entry:
        """Return the step of a signal once its state is received or timeout."""
        saved = self._reach(name, "signal")
        if saved and saved.get("state") != "waiting":
            return saved
        entry: Entry = {"name": name, "kind": "signal", "state": "waiting"}
        answer = await self._suspend(f"+SIGNAL {name} {'0s' if saved else timeout}", entry)
        entry["state"] = "received" if answer.startswith(b"+VALUE") else "timeout"
        if entry["state"] == "received":
            try:
                entry |= _codec.to_checkpoint(answer[len(b"+VALUE ") :])
            except ValueError as error:
                raise PermanentError(f"the value of the signal {name!r} is not JSON: {error}") from None
        await self.save(entry)
        return entry

    async def begin_map(self, name: str, count: int, token: object) -> Entry:
        entry = await self.begin(name, "map", token, nested=False)
        if entry is None:
            entry = {"name": name, "kind": "map", "state": "starting", "batch": secrets.token_hex(12), "count": count}
            if count:
                await self.save(entry)
        return entry

    async def join(self, entry: Entry) -> list[dict[str, Any]]:
        """Return the children of a map once all are done."""
        results = None if entry["state"] == "starting" else await self.results(entry["batch"])
        if results is None:
            await self._suspend(f"+WAIT {entry['batch']}", entry | {"state": "waiting"})
        assert results is not None
        return results

    async def results(self, batch: str) -> list[dict[str, Any]] | None:
        """Return the members of a batch by position, or None while some are pending. Raise if one has failed."""
        members, pending = await self._endpoint.results(batch, self._lease.headers.get("Holdfast-Tenant"))
        if pending:
            return None
        for member in members:
            if member["state"] != "done":
                error = failure(member, self._endpoint.sequences)
                error._permanent = True
                raise error
        return members

    def _check(self) -> None:
        if self.suspended:
            raise Interrupted(SUSPENDED)
        if self._lease.cause:
            raise Interrupted(self._lease.cause.value)

    def _reach(self, name: str, kind: str) -> Entry | None:
        self._check()
        if not isinstance(name, str) or not name:
            raise PermanentError(f"the name of a step must be text, not {name!r}")
        if name in self._reached:
            raise PermanentError(f"the step name {name!r} is used twice in one run; in a loop, add the index to it")
        self._reached.add(name)
        if name not in self._saved:
            return None
        saved: Entry = json.loads(self._saved[name])
        if saved.get("kind") != kind:
            raise PermanentError(f"{name!r} was saved as a {saved.get('kind')}, but is now a {kind}; give it a new name")
        return saved

    async def _wait_until_idle(self) -> None:
        while self._executing:
            self._idle.clear()
            await self._idle.wait()

    async def _suspend(self, body: str, entry: Entry) -> bytes:
        """Send a reply that may suspend the job. Return its answer if the job keeps running."""
        async with self._suspending:
            await self._wait_until_idle()
            self._check()
            if answer := await self._write(body.encode(), entry):
                return answer
            self.suspended = True
            self._channel.release(self._lease)
            raise Interrupted(SUSPENDED)

    async def _write(self, body: bytes, entry: Entry) -> bytes:
        name = entry["name"]
        async with self._writing:
            saved = self._saved | {name: dump(entry)}
            checkpoint = base64.b64encode(b'{"steps":[%b]}' % b",".join(saved.values()))
            header, keep = b"Holdfast-Checkpoint: %b\r\n" % checkpoint, [name] if entry["kind"] == "step" else []
            answer = await ask_within_quota(self._channel, self._lease, body, header, keep)
            if not answer or answer.startswith(b"+VALUE") or answer == b"-ERR no signal":
                self._saved = saved
                return answer
        if answer == LEASE_LOST and body != b"+WPI" and not body.endswith(b" 0s"):
            return b""  # a repeat of a suspension gets this answer, and a lost lease needs no outcome either
        if cause := STOPS.get(answer):
            self._lease.stop(cause)
            self._check()
        kind, colon, limit = answer.partition(b":")
        size = f"({len(checkpoint) * 3 // 4} bytes){(colon + limit).decode(errors='replace')}"
        problem = {
            TOO_LARGE: f"the saved steps would be too large {size}; save a reference instead",
            NO_HISTORY: f"the queue has no history; run `holdfast queue edit {self._endpoint.name} --history`",
        }.get(kind, f"the server answered {answer.decode(errors='replace')!r} to {body.decode()!r}")
        raise PermanentError(f"the step {name!r} was not saved: {problem}")
