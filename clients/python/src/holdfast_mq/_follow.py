"""Reads the output of a job, page by page."""

import asyncio
import math
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator, Iterable
from typing import Any

from ._runtime import _clock as time
from ._runtime import _io
from ._transcript import OutputEvent
from ._transport._endpoint import Endpoint
from ._transport._origin import ANY_QUEUE, Origin
from ._transport._wire import Duration, duration, seconds
from ._worker._output import check_topic
from .errors import InvalidError, UnconfirmedError

WAIT = 3.0  # how long the server holds a request; it is short, because a failed leader never answers
_LINE_FIELDS = ("topic", "value", "step", "level", "time", "attempt")


class Follower:
    """`request` is that of the job's handle. Later pages name the sequence, because an ID may pass to another job."""

    def __init__(
        self,
        endpoint: Endpoint,
        request: Callable[..., Awaitable[dict[str, Any]]],
        topics: Iterable[str] | None,
        after: int,
        timeout: Duration | None,
    ) -> None:
        if type(after) is not int or not 0 <= after < 1 << 53:
            raise InvalidError(f"after must be the position of an event, which is a whole number, not {after!r}")
        self._fields: dict[str, Any] = {"output_after": after, "wait": duration(WAIT)}
        if topics is not None:
            names = [] if isinstance(topics, str) else [check_topic(topic) for topic in topics]
            if not 0 < len(names) <= 64:
                raise InvalidError('topics must be a list of 1 to 64 names, as in ["token"]; omit it to get all topics')
            self._fields["output_topics"] = names
        self._endpoint, self._request = endpoint, request
        self._deadline = math.inf if timeout is None else time.monotonic() + seconds(timeout)
        self._origin = ANY_QUEUE
        self._ended = self._incomplete = False

    def events(self) -> Generator[OutputEvent]:
        while not self._ended:
            yield from _io.call(self._next_events())

    async def aevents(self) -> AsyncGenerator[OutputEvent]:
        while not self._ended:
            for event in await _io.acall(self._next_events()):
                yield event

    async def _next_events(self) -> list[OutputEvent]:
        left = self._deadline - time.monotonic()
        try:
            page = await asyncio.wait_for(self._read_page(), None if left == math.inf else left)
        except TimeoutError:
            raise TimeoutError(f"the followed job of {self._endpoint.name} has not ended within the timeout") from None
        except UnconfirmedError:
            return []
        self._fields |= {"seq": page["seq"], "output_after": page.get("next", 0)}
        events = [OutputEvent("gap", 0, reset=True, reason="earlier lines are no longer stored")] if page.get("gap") else []
        events += filter(None, map(_to_event, page.get("lines") or ()))
        self._incomplete |= any(event.kind == "gap" for event in events)
        if (state := page.get("end", {}).get("state")) in ("done", "dead", "cancelled"):
            self._ended = True
            incomplete = self._incomplete or bool(page.get("incomplete"))
            events.append(OutputEvent("end", page.get("next", 0), state=state, incomplete=incomplete))
        return events

    async def _read_page(self) -> dict[str, Any]:
        if "seq" in self._fields:
            page = await self._endpoint.request("INFO", self._fields, WAIT, origin=self._origin)
        else:
            page = await self._request("INFO", WAIT, **self._fields)
        self._origin = Origin.of(page)
        if "end" in page and not page["end"].get("state"):
            page["end"] = await self._endpoint.request("INFO", {"seq": page["seq"], "follow": True}, origin=self._origin)
        return page


def _to_event(line: dict[str, Any]) -> OutputEvent | None:
    position = line["position"]
    match line.get("type"):
        case None:
            return OutputEvent("line", position, **{name: line[name] for name in _LINE_FIELDS if name in line})
        case "void":
            return OutputEvent("void", position, step=line.get("step"), since=line.get("from", 0), all=bool(line.get("all")))
        case "gap":
            return OutputEvent("gap", position, reason=line.get("reason"))
    return None
