"""Makes each read and write of a session of the Agents SDK a step."""

import inspect
from collections.abc import Awaitable, Callable
from typing import Any, NoReturn

import agents
from pydantic_core import to_jsonable_python

from .._job import Job
from ..errors import PermanentError
from ._steps import not_durable, step

_METHODS = ("get_items", "add_items", "pop_item", "clear_session")


class DurableSession:
    """A replay sees the history as the first run saw it, and adds nothing again."""

    def __init__(self, job: Job, session: agents.Session) -> None:
        if isinstance(session, agents.OpenAIConversationsSession):
            raise not_durable("an OpenAIConversationsSession", "pass conversation_id to run instead")
        if hasattr(session, "run_compaction"):
            remedy = "pass its underlying session, and call run_compaction in a step of the workflow"
            raise not_durable(f"the compaction of the session {type(session).__name__}", remedy)
        self._job, self._session = job, session
        self._takes_wrapper = all("wrapper" in inspect.signature(getattr(session, name)).parameters for name in _METHODS)
        self.session_id = session.session_id
        self.session_settings = getattr(session, "session_settings", None)

    async def get_items(self, limit: int | None = None, *, wrapper: Any = None) -> Any:
        limits = {} if limit is None else {"limit": limit}
        return await self._step("get_items", lambda: self._call("get_items", wrapper, **limits))

    async def add_items(self, items: list[Any], *, wrapper: Any = None) -> None:
        async def add_once() -> None:
            # A worker may have died between this write and the step's. A model rejects a history with a call twice.
            if await self._call("get_items", wrapper, limit=len(items)) != to_jsonable_python(items):
                await self._call("add_items", wrapper, items)

        if items:
            await self._step("add_items", add_once)

    async def pop_item(self, *, wrapper: Any = None) -> Any:
        return await self._step("pop_item", lambda: self._call("pop_item", wrapper))

    async def clear_session(self, *, wrapper: Any = None) -> None:
        await self._step("clear_session", lambda: self._call("clear_session", wrapper))

    async def _step(self, method: str, body: Callable[[], Awaitable[Any]]) -> Any:
        return await step(self._job, f"session.{method}", body, if_too_large=self._reject)

    def _reject(self, _: object, size: int) -> NoReturn:
        problem = f"the history of the session {self.session_id!r} has {size} bytes, and a workflow can save only 4 MiB"
        raise PermanentError(f"{problem}; read fewer items with SessionSettings(limit=...), or remove old ones")

    async def _call(self, method: str, wrapper: Any, *args: Any, **kwargs: Any) -> Any:
        if self._takes_wrapper and wrapper is not None:
            kwargs["wrapper"] = wrapper
        return to_jsonable_python(await getattr(self._session, method)(*args, **kwargs))
