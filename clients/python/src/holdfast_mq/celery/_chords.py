"""Decides which member of a chord sends its callback. Its coroutines run on the loop of `_io`.

Each member appends its result to a list. A task can run twice, so the length of that list shows only that the chord may
be complete. A member then reads the list, counts the different tasks, and claims the callback. The claim names the task:
if its worker is lost before the chord is deleted, its next run sends what is missing of the callback.

A chord with a failed member is kept, so that it completes when a redrive lets that member succeed.
"""

import asyncio
import json
import math
import secrets
from datetime import datetime
from typing import NamedTuple

from .. import _codec
from ._store import Store, token

CLAIM_TTL = 3600.0
_REPORTED = b"\0"  # the owner of a claim that no task has


class Part(NamedTuple):
    task_id: str
    position: int | None
    failed: bool
    result: bytes


class Completed(NamedTuple):
    run: str
    """It differs between two calls of one chord."""
    parts: list[Part]
    sent_since: datetime | None
    """The start of the chord, if a member has run twice and so may have sent the callback already."""

    @property
    def failed(self) -> bool:
        return any(part.failed for part in self.parts)


class Chord:
    def __init__(self, store: Store, name: bytes, ttl: float | None) -> None:
        self._store, self._key, self._ttl = store, f"chord.{token(name)}", ttl

    async def begin(self) -> None:
        """Drop the parts of an earlier call that has failed, because a frozen chord uses its IDs again."""
        if await self._store.get(f"{self._key}.failed"):
            await self.delete()

    async def set_size(self, size: int) -> None:
        """Celery calls it before it sends the last member."""
        await self._store.put(f"{self._key}.size", json.dumps([size, secrets.token_hex(8)]).encode(), self._ttl)

    async def add_member(self) -> None:
        await self._store.append(f"{self._key}.added", b"1", self._ttl)

    async def finish_member(self, part: Part) -> Completed | None:
        """Store a result. Return all of them, in order, if this member must send the callback or report the failure."""
        store = self._store
        await store.append(f"{self._key}.parts", json.dumps(part[:-1]).encode() + b"\n" + part.result, self._ttl)
        lengths, [stored_size] = await asyncio.gather(store.lengths(self._key), store.read_many([f"{self._key}.size"]))
        if not stored_size:
            return None
        size, run = json.loads(stored_size.data)
        if lengths.get("parts", 0) < size + lengths.get("added", 0):
            return None
        parts = await self._read_parts()
        size += (await store.lengths(self._key)).get("added", 0)  # the parts that came meanwhile may have added members
        if len(parts) < size:
            return None
        began = _codec.parse_time((stored_size.headers or {})["Nats-Time-Stamp"])
        completed = Completed(run, parts, began if lengths["parts"] > len(parts) else None)
        claim, ttl = (f"{self._key}.failed", self._ttl) if completed.failed else (f"claim.{run}", CLAIM_TTL)
        return completed if await store.claim(claim, part.task_id.encode(), ttl) else None

    async def keep_failed(self) -> None:
        """Take the claim from its member, so that no later run reports the failure again."""
        await self._store.put(f"{self._key}.failed", _REPORTED, self._ttl)

    async def delete(self) -> None:
        await self._store.delete(f"{self._key}.*")

    async def _read_parts(self) -> list[Part]:
        parts: dict[str, Part] = {}
        for value in await self._store.read_list(f"{self._key}.parts"):
            head, _, result = value.partition(b"\n")
            part = Part._make([*json.loads(head), result])
            if part.task_id not in parts or parts[part.task_id].failed:
                parts[part.task_id] = part
        return sorted(parts.values(), key=lambda part: math.inf if part.position is None else part.position)
