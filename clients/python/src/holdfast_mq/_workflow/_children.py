"""Enqueues the children of a map."""

import contextlib
from collections.abc import Iterable, Iterator
from typing import Any, Protocol

from .._runtime import _io
from .._transport._endings import Unreadable
from .._transport._endpoint import TENANT
from .._transport._lease import Cause, Lease
from ..errors import HoldfastError, Interrupted, InvalidError, PermanentError, RejectedError
from ._calls import Child, Map

BAD_REQUEST = 10003
KEY = "Holdfast-Key"
PRIORITY = "Holdfast-Priority"


class Enqueuer(Protocol):
    """Stores children, with the application's middleware around each."""

    def enqueue_many(self, calls: Iterable[Any]) -> object: ...
    async def aenqueue_many(self, calls: Iterable[Any]) -> object: ...


def check_new_map(call: Map, lease: Lease) -> None:
    """Raise an error for a map that must not begin. It precedes the map's first entry, so that a redrive meets it again."""
    try:
        for child in call.children:
            child._check_new()
            _check_tenant(child, lease.headers.get(TENANT))
    except InvalidError as error:
        raise PermanentError(f"a child job of the map {call.name!r} is not valid: {error}") from None


def _check_tenant(child: Child, tenant: str | None) -> None:
    if (wanted := child.headers.get(TENANT)) and wanted != tenant:
        problem = f"it has the tenant {wanted!r}, but its parent has {repr(tenant) if tenant else 'none'}"
        raise InvalidError(f"{problem}; remove its tenant, or enqueue the jobs of other tenants in a step")


class Children:
    def __init__(self, queue: Enqueuer, lease: Lease) -> None:
        self._queue, self._lease = queue, lease

    def enqueue(self, call: Map, saved: dict[str, Any]) -> None:
        with self._translating_errors():
            self._queue.enqueue_many(self._members(call, saved))

    async def aenqueue(self, call: Map, saved: dict[str, Any]) -> None:
        with self._translating_errors():
            await self._queue.aenqueue_many(self._members(call, saved))

    def _members(self, call: Map, saved: dict[str, Any]) -> Iterator[Child]:
        if (count := len(call.children)) != saved["count"]:
            problem = f"began with {saved['count']} items, but now has {count}"
            raise Unreadable(f"the map {call.name!r} {problem}; list them in a step")
        parent = self._lease.headers
        for position, child in enumerate(call.children):
            headers = {"Holdfast-Parent": self._lease.ack.decode()}
            if tenant := parent.get(TENANT):
                headers[TENANT] = tenant  # a map that an earlier release has begun may name another
            else:
                _check_tenant(child, None)
            if PRIORITY in parent and PRIORITY not in child.headers:
                headers[PRIORITY] = parent[PRIORITY]
            if KEY in parent and child.headers.get(KEY) == parent[KEY]:
                raise InvalidError(f"it has its parent's key {parent[KEY]!r}, and so could never start; give it another")
            yield child._member(saved["batch"], position, headers)

    @contextlib.contextmanager
    def _translating_errors(self) -> Iterator[None]:
        try:
            yield
        except HoldfastError as error:
            if isinstance(error, RejectedError) and error._reason == "lease_lost":
                _io.call(self._stop())
                raise Interrupted(Cause.LOST.value) from None
            if isinstance(error, InvalidError) or getattr(error, "code", 0) == BAD_REQUEST:
                raise PermanentError(f"a child job is not valid: {error}") from None
            raise

    async def _stop(self) -> None:
        self._lease.stop(Cause.LOST)
