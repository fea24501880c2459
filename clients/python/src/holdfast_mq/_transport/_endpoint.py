"""The subjects and the requests of one queue. Coroutines run on the loop of `_io`."""

import asyncio
import contextlib
import itertools
import json
import secrets
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from .._codec._marks import without_marked
from .._runtime import _clock as time
from .._runtime._io import log
from ..errors import (
    HoldfastError,
    IdTakenError,
    InvalidError,
    NoQueueError,
    PermissionDeniedError,
    RejectedError,
    ServerTooOldError,
    TenantFullError,
    UnconfirmedError,
    UnknownJobError,
)
from ._connection import Connection, Unavailable, backoff, extra_time, time_for
from ._downloads import INLINE_RESULTS
from ._origin import ANY_QUEUE, Origin
from ._setup import Setup
from ._waits import Waits
from ._window import SMALL_MESSAGE
from ._wire import check_token

TRANSIENT = {10008, 10023, 10167}
TENANT = "Holdfast-Tenant"
NO_TENANT = {"X-Holdfast-No-Tenant": "true"}
"""Has a queue with tenants in its subjects reject a job, instead of reading a part of the task's name as the tenant."""
FROM_HANDLER = "X-Holdfast-From-Handler"
"""Lets a job pass its tenant's limit, because a running job of that tenant could not finish without it."""

COMPACT = (",", ":")
"""The separators in requests. The server takes one with spaces for that of release 0.9.0, and omits unset fields."""

_REJECTIONS: dict[str, type[RejectedError]] = {"tenant_full": TenantFullError, "id_taken": IdTakenError}
_NEED_AN_ID = ("SIGNAL", "RUN")
"""The requests whose repeat would fail or take effect again, unless the server recognizes it by its ID."""


@dataclass(frozen=True)
class Layout:
    """The server's description of a queue and of one consumer. Times are in seconds, and 0 means no limit."""

    subjects: list[str]
    consumer: str
    ack_wait: float
    max_batch: int
    max_expires: float
    workflows: bool
    """Whether the worker runs workflows."""
    max_attempts: int = 0
    """It is negative for no limit, and 0 for a worker without `Handlers`."""
    history: bool = False
    new_consumer: bool = False
    queue_created: str = ""


@dataclass(frozen=True)
class Handlers:
    """The tasks of a worker."""

    failure_tasks: Mapping[str, dict[str, Any] | None]
    """Has each task, with its failure task or None."""
    versions: Mapping[str, int] = field(default_factory=dict)
    """Those of the workflows that have one. It follows the handlers that are added later."""
    options: Mapping[str, dict[str, str]] = field(default_factory=dict)
    """Has each task, with the headers that the server fills in for jobs that do not come from a library."""


class Endpoint:
    def __init__(self, connection: Connection, name: str, tenant_token: int | None = None) -> None:
        self.connection = connection
        self.name = name
        self.tenant_token = tenant_token
        """The tenant's position in subjects, 0 if it is a header, or None if that is not known yet."""
        self.has_history = False
        """Set once a job's record has been seen."""
        self.stores_unset = True
        """False once the cluster has turned out too old to keep the unset fields of models from workers of 0.9.0."""
        self.waits = Waits(self.request)
        self.setup = Setup()
        self._wanted_token = tenant_token
        self._asking = asyncio.Lock()

    @property
    def api(self) -> str:
        """The prefix of the subjects of requests."""
        return self.connection.settings.api_prefix()

    def storable(self, value: bytes) -> bytes:
        """Return arguments, a result or a step's value as this cluster may store it."""
        return value if self.stores_unset else without_marked(value)

    def adopt_name(self, stream: str) -> None:
        """Use the name of the queue that has stored a job, if this one is a misspelling of it."""
        if stream != self.name and stream.lower() == self.name.lower():
            log.warning(
                "the name %s differs only in case from the queue %s, which has its jobs; use that name", self.name, stream
            )
            self.name = stream

    async def request(
        self,
        verb: str,
        body: dict[str, Any],
        wait: float = 0,
        deadline: float = 0,
        api: str = "JOB",
        *,
        origin: Origin = ANY_QUEUE,
        with_result: bool = False,
        caller: int = 0,
    ) -> dict[str, Any]:
        """Send a request until it is answered. `wait` is how long the server may hold it."""
        subject, data = f"{self.api}.{api}.{verb}.{self.name}", json.dumps(body, separators=COMPACT).encode()
        deadline = deadline or time.monotonic() + self.connection.settings.timeout + extra_time(data)
        headers = origin.headers() | ({"X-Holdfast-Request-Id": secrets.token_hex(12)} if verb in _NEED_AN_ID else {})
        if (api, verb) == ("JOB", "INFO") and not with_result:
            headers |= INLINE_RESULTS
        if caller:  # the server rejects a wait for a job that needs the caller's slot
            headers |= {"X-Holdfast-Caller": str(caller)}
        effect = "it was not sent"
        for tries in itertools.count():
            try:
                await self.connection.ready(deadline - time.monotonic())
                if len(data) > SMALL_MESSAGE:
                    start = time.monotonic()
                    await self.connection.window.wait_for_room()
                    deadline += 0 if tries else time.monotonic() - start
                effect = "it may have taken effect"
                message = await self.connection.request(subject, data, wait + try_timeout(tries, deadline), headers or None)
                reply = parse_reply(message.data)
                if "error" in reply:
                    raise self.error(reply["error"])
                self.setup.record(verb, body)
                return reply
            except Unavailable as problem:
                await asyncio.sleep(min(backoff(tries), deadline - time.monotonic()))
                if time.monotonic() >= deadline:
                    raise UnconfirmedError(f"no answer to {subject} ({problem}); {effect}") from None
        raise AssertionError

    async def with_result(self, job: dict[str, Any]) -> dict[str, Any]:
        """Return a job with its result, which it fetches if the server has reported only its size."""
        if not (size := job.get("result_size")):
            return job
        async with self.connection.downloads.of(size):
            request = {"seq": job["seq"]}
            whole = await self.request("INFO", request, time_for(size), origin=Origin.of(job), with_result=True)
        return job | {"result": whole.get("result"), "result_truncated": whole.get("result_truncated"), "result_size": 0}

    def error(self, error: dict[str, Any]) -> HoldfastError | Unavailable:
        """Return the exception for an error of the server."""
        code, text = error.get("err_code", 0), error.get("description", "")
        if code in TRANSIENT:
            return Unavailable(text)
        reason = error.get("reason", "")
        if reason == "feature_level":  # its text has the remedy
            return ServerTooOldError(text)
        if reason == "unsupported":
            return ServerTooOldError(f"{text}; upgrade every node to the release of this library")
        if reason in ("tenant_required", "all_tenants_required"):
            return InvalidError(text)
        if code == 10059 and reason == "queue_case":
            return NoQueueError(text)
        if code == 10059:
            return NoQueueError(f"there is no queue {self.name}; create it with `holdfast queue add {self.name}`")
        if code == 10037:
            return UnknownJobError(text)
        rejection = _REJECTIONS.get(reason, RejectedError)(text, code)
        rejection._reason = reason
        return rejection

    async def declare(self, service: str | None = None, handlers: Handlers | None = None, deadline: float = 0) -> Layout:
        """Create the queue, and the consumer of a service, unless they exist. Update failure tasks and options."""
        tasks = handlers.failure_tasks if handlers else {}
        body: dict[str, Any] = {"service": service, "tasks": list(tasks)} if service else {}
        if self._wanted_token:
            body["tenant_token"] = self._wanted_token
        options = {"task_options": handlers.options} if handlers and handlers.options else {}
        reply = await self.request("DECLARE", body | options, deadline=deadline)
        declared = reply.get("failure_tasks") or {}
        if changed := {name: wanted for name, wanted in tasks.items() if declared.get(name) != wanted}:
            await self.request("DECLARE", body | {"failure_tasks": changed}, deadline=deadline)
        token = reply.get("tenant_token", 0)
        if self._wanted_token not in (None, token):
            raise InvalidError(
                f"the queue {self.name} has tenant_token={token}, not {self._wanted_token}, and cannot change"
            )
        self.tenant_token = token
        self.stores_unset = bool(reply.get("unset_fields"))
        return Layout(
            subjects=reply.get("subjects") or [],
            consumer=reply.get("consumer") or service or "workers",
            ack_wait=reply.get("ack_wait", 0) / 1e9 or 30,
            max_batch=reply.get("max_batch", 0),
            max_expires=reply.get("max_expires", 0) / 1e9,
            workflows=bool(handlers),
            max_attempts=reply.get("max_attempts", 0) if handlers else 0,
            history=bool(reply.get("history")),
            new_consumer=bool(reply.get("created")),
            queue_created=reply.get("queue_created", ""),
        )

    async def find_leftovers(self, service: str | None, tasks: list[str], schedules: list[str]) -> list[str]:
        """Return the server's warnings about the schedules and the tasks of a service that a worker no longer has."""
        body: dict[str, Any] = {"code": {"tasks": tasks, "schedules": schedules}, "tenant_token": self._wanted_token}
        try:
            reply = await self.request("DECLARE", body | ({"service": service, "tasks": tasks} if service else {}))
        except HoldfastError:  # the worker's own declaration reports it
            return []
        return list(reply.get("warnings") or ())

    async def results(self, batch: str, tenant: str | None) -> tuple[list[dict[str, Any]], bool]:
        """Return the members of a batch that have ended, by position, and whether others are pending."""
        request = {"batch": batch} | ({"tenant": tenant} if tenant else {})
        pages = [await self.request("RESULTS", request)]
        while position := pages[-1].get("next"):
            pages.append(await self.request("RESULTS", request | {"from": position}))
        return [member for page in pages for member in page.get("results") or ()], any(p.get("pending") for p in pages)

    async def learn_tenant_token(self) -> None:
        deadline = time.monotonic() + self.connection.settings.timeout
        async with self._asking:
            try:
                if self.tenant_token is None:
                    await self.declare(deadline=deadline)
            except PermissionDeniedError:
                if not self.connection.connected:
                    raise
                self.tenant_token = 0

    async def route(self, task: str, headers: dict[str, str]) -> tuple[str, dict[str, str]]:
        """Like `known_route`, but it asks for the queue's layout if necessary."""
        if not self.knows_route(headers):
            await self.learn_tenant_token()
        return self.known_route(task, headers)

    def knows_route(self, headers: dict[str, str]) -> bool:
        return self.tenant_token is not None or TENANT not in headers

    def known_route(self, task: str, headers: dict[str, str]) -> tuple[str, dict[str, str]]:
        """Return the subject and the headers of a job, with its tenant in the place that the queue uses."""
        tenant = headers.get(TENANT)
        subject = f"{self.name.lower()}.{task}"
        if not self.tenant_token:
            return subject, headers
        if tenant is None:
            raise InvalidError(f"the queue {self.name} has the tenant in its subjects, so each job needs the option tenant")
        tokens = subject.split(".")
        if self.tenant_token > len(tokens) + 1:
            raise InvalidError(f"the subject {subject} is too short for a tenant at position {self.tenant_token}")
        tokens.insert(self.tenant_token - 1, check_token("a tenant in a subject", tenant))
        return ".".join(tokens), {name: value for name, value in headers.items() if name != TENANT}

    def task_of(self, subject: str) -> str:
        if not self.tenant_token:
            return subject.partition(".")[2]
        tokens = subject.split(".")
        del tokens[self.tenant_token - 1 : self.tenant_token]
        return ".".join(tokens[1:])


def try_timeout(tries: int, deadline: float) -> float:
    """Return how long one try waits for its answer: briefly at first, since a failed leader never answers."""
    return max(min(2 + tries, deadline - time.monotonic()), 0.25)


def parse_reply(data: bytes) -> dict[str, Any]:
    with contextlib.suppress(ValueError):
        if isinstance(reply := json.loads(data), dict):
            return reply
    raise NoQueueError(f"the reply {data[:80]!r} is not from a job queue; see `holdfast queue ls` and `holdfast queue add`")
