"""Celery's result backend. It keeps no state for a result that nobody waits for, so all threads share it."""

import asyncio
import contextlib
import contextvars
import functools
import math
from collections.abc import Callable, Iterator, Sequence
from datetime import UTC, datetime
from typing import Any

from celery import exceptions, states
from celery.backends.base import KeyValueStoreBackend
from celery.canvas import group, maybe_signature
from celery.result import GroupResult, ResultSet, allow_join_result
from kombu.exceptions import EncodeError
from kombu.utils.encoding import ensure_bytes
from kombu.utils.url import maybe_sanitize_url

from .._runtime import _clock as time
from .._runtime import _io
from .._runtime._io import log
from .._runtime._secrets import Mask
from ..errors import UnconfirmedError
from . import _apps, _broker, _failures, _masking, _messages, _quota, _startup
from ._chords import Chord, Completed, Part
from ._jobs import Job
from ._store import Store, token
from ._watch import Watch

MIN_CHORD_TTL = 30 * 86400  # by default, of an unfinished chord, which may take much longer than result_expires
_DUPLICATE_OF = "duplicate_of"  # in the PENDING result of a dropped task, the ID of the task that runs in its place

# While get() waits, Celery keeps checking the earlier tasks of a chain for failures. The watch answers those reads.
_watched: contextvars.ContextVar[dict[str, bytes | None]] = contextvars.ContextVar("holdfast_watched")


class Backend(KeyValueStoreBackend):  # type: ignore[misc]
    supports_autoexpire = supports_native_join = supports_result_compression = supports_failure_expires = True
    is_async = True

    def __init__(self, app: Any, url: str | None = None, **options: Any) -> None:
        super().__init__(app, url=url or "holdfast://", **options)
        settings, self._stream, self._timeout = _startup.backend_settings(app, self.url)
        self._broker, self.thread_safe = _broker.shared(settings), True
        self._mask = Mask.of(app.conf.broker_transport_options.get(_startup.SECRETS_OPTION) or ())
        self._failure_ttl = self.prepare_expires(app.conf.get("result_failure_expires"))
        self._chord_ttl = self.prepare_expires(app.conf.get("result_chord_expires"))
        for name, ttl in {"": self.expires, "failure_": self._failure_ttl, "chord_": self._chord_ttl}.items():
            if ttl and ttl < 0:
                raise exceptions.ImproperlyConfigured(f"result_{name}expires is negative; use None or 0 for no expiry")
        if self._chord_ttl and app.conf.get("result_chord_expires") is None:
            self._chord_ttl = max(self._chord_ttl, MIN_CHORD_TTL)

    def __reduce__(self) -> Any:
        return super().__reduce__((), {"url": self.url})

    def as_uri(self, include_password: bool = False) -> str:
        hide = not include_password
        return ";".join(maybe_sanitize_url(url) if hide and "@" in url else url for url in self.url.split(";"))

    def exception_safe_to_retry(self, exc: Exception) -> bool:
        return isinstance(exc, UnconfirmedError)

    def _store(self, timeout: float = 0) -> Store:
        return Store(self._broker.link.connection, self._stream, timeout or self._timeout)

    def get(self, key: bytes) -> bytes | None:
        name, watched = token(key), _watched.get({})
        return watched[name] if name in watched else _io.call(self._store().get(name))

    def mget(self, keys: Sequence[bytes]) -> list[bytes | None]:
        return [found.data if found else None for found in _io.call(self._store().read_many([token(key) for key in keys]))]

    def set(self, key: bytes, value: str | bytes) -> None:
        self._set_with_state(key, value, states.SUCCESS)

    def delete(self, key: bytes) -> None:
        _io.call(self._store().delete(token(key)))

    def _set_with_state(self, key: bytes, value: str | bytes, state: str) -> None:
        ttl = self._failure_ttl if state == states.FAILURE else self.expires
        _quota.write_patiently(lambda: _io.call(self._store().put(token(key), ensure_bytes(value), ttl)))

    def store_result(self, task_id: str, result: Any, state: str, traceback: Any = None, *args: Any, **kwargs: Any) -> Any:
        if isinstance(traceback, str):
            traceback = self._mask(traceback)
        try:
            return super().store_result(task_id, result, state, traceback, *args, **kwargs)
        except EncodeError as error:
            if state not in states.EXCEPTION_STATES:
                error.holdfast_has_returned = state == states.SUCCESS
                raise
        result = self._shorten(result)  # a failure must be stored, or its caller would wait for ever
        meta = self._get_result_meta(result, state, traceback and traceback[:8000], None)
        self._set_with_state(self.get_key_for_task(task_id), self.encode(meta | {"task_id": task_id, "children": []}), state)
        return result

    def prepare_exception(self, exc: BaseException, serializer: str | None = None) -> Any:
        prepared = super().prepare_exception(exc, serializer)
        if isinstance(prepared, BaseException):
            if not _masking.has_secret(prepared, self._mask):
                return prepared
            prepared = super().prepare_exception(exc, "json")  # a pickle would have the secret in its attributes too
        return prepared | {"exc_message": [_masking.masked(value, self._mask) for value in prepared["exc_message"]]}

    def _shorten(self, error: BaseException) -> Any:
        text = self._mask(repr(error))[:2000]
        return self.prepare_exception(EncodeError(f"the failure cannot be stored in full: {text}"))

    def store_duplicate(self, task_id: str, original: str, delay: float) -> None:
        """Let a dropped task have the result of another one, which is due after a delay."""
        meta = {"status": states.PENDING, "result": None, "task_id": task_id, _DUPLICATE_OF: original}
        ttl = self.expires and self.expires + max(delay, 0)
        _io.call(self._store().put(self._key_of(task_id), ensure_bytes(self.encode(meta)), ttl))

    def get_task_meta(self, task_id: str, cache: bool = True) -> Any:
        meta = super().get_task_meta(task_id, cache)
        if original := meta.get(_DUPLICATE_OF):
            return self._complete(original, super().get_task_meta(original, cache)) | {"task_id": task_id}
        return self._complete(task_id, meta)

    def _complete(self, task_id: str, meta: Any) -> Any:
        """Return the failure of a task's job in place of a state that would never change."""
        if meta["status"] in states.READY_STATES or self._key_of(task_id) in _watched.get({}):
            return meta
        job = self._failed_job(task_id)
        failure = job and self._failure_of(task_id, job)
        return self.decode_result(failure) if failure else meta

    def _forget(self, task_id: str) -> None:
        super()._forget(task_id)
        if job := self._failed_job(task_id):
            _io.call(self._store().put(self._forgotten_key(task_id, job), b"1", self._ttl_of(job)))

    def _failed_job(self, task_id: str) -> Job | None:
        return _failures.Searches(self._find_failed).poll(lambda: [task_id], is_last=True).get(task_id)

    def _find_failed(self, task_ids: list[str]) -> _failures.Search:
        if not (transport := self._transport):
            return asyncio.sleep(0, {})
        search: _failures.Search = transport.broker.link.jobs.find_failed(_apps.scope_of(self.app, transport), task_ids)
        return search

    def _failure_of(self, task_id: str, job: Job) -> bytes | None:
        """Return the result of a task whose job is dead or cancelled. It is not stored, because a redrive may follow."""
        stored = _io.call(self._store().get(self._key_of(task_id)))  # a worker stores it just before the job ends
        if stored and self.decode(stored)["status"] in states.READY_STATES:
            return stored
        ended, ttl = _messages.end_of(job.info), self._ttl_of(job)
        if ttl and (datetime.now(UTC) - ended).total_seconds() > ttl:
            return None
        if _io.call(self._store().get(self._forgotten_key(task_id, job))):
            return None
        state, error = _failures.outcome_of(job)
        meta = {"status": state, "result": self.prepare_exception(error), "task_id": task_id, "date_done": ended.isoformat()}
        return bytes(ensure_bytes(self.encode(meta | {"traceback": None, "children": []})))

    def _ttl_of(self, job: Job) -> float | None:
        ttl: float | None = self._failure_ttl if job.info["state"] == "dead" else self.expires
        return ttl

    def _key_of(self, task_id: str) -> str:
        return token(self.get_key_for_task(task_id))

    def _forgotten_key(self, task_id: str, job: Job) -> str:
        return f"forgotten.{self._key_of(task_id)}.{job.info['seq']}"

    @functools.cached_property
    def _transport(self) -> Any:
        return _apps.transport_of(self.app)

    def wait_for_pending(self, result: Any, callback: Any = None, propagate: bool = True, **options: Any) -> Any:
        parents = list(_ancestors(result.parent)) if propagate else []
        list(self._await_results([result], parents, **options))
        if result.state != states.SUCCESS and (check_parents := options.get("on_interval")):
            check_parents()  # raises the exception of a chord's member, in place of the ChordError that it has caused
        return result.maybe_throw(propagate=propagate, callback=callback)

    def iter_native(self, result: Any, **options: Any) -> Iterator[tuple[str, Any]]:
        yield from self._await_results([member for member in result if not isinstance(member, ResultSet)], [], **options)
        yield from ((member.id, member.results) for member in result if isinstance(member, ResultSet))

    def _await_results(
        self,
        results: list[Any],
        parents: list[Any],
        timeout: float | None = None,
        interval: float | None = None,
        on_message: Callable[[Any], object] | None = None,
        on_interval: Callable[[], object] | None = None,
        **_: object,
    ) -> Iterator[tuple[str, Any]]:
        """Yield the ID and the metadata of each result when it is ready."""
        self._ensure_not_eager()
        waiting: dict[str, list[Any]] = {}
        ids: dict[str, str] = {}
        for result in results:
            if result._cache:
                yield result.id, result._cache
            else:
                ids[key := self._key_of(result.id)] = result.id
                waiting.setdefault(key, []).append(result)
        known: dict[str, bytes | None] = {self._key_of(parent.id): None for parent in parents if not parent._cache}
        originals: set[str] = set()  # the keys to which a duplicate has led, and which lead no further
        tick, finished, added = time.monotonic(), list[str](), list[str]()
        deadline = math.inf if timeout is None else tick + timeout

        def unready() -> list[str]:
            return [ids[key] for key in waiting] + [parent.id for parent in parents if not parent._cache]

        def take(key: str, value: bytes) -> Iterator[tuple[str, Any]]:
            if key in known:
                known[key] = value
            if key not in waiting:
                return
            meta = self.decode_result(value)
            if (original := meta.get(_DUPLICATE_OF)) and key not in originals:
                original_key = self._key_of(original)
                originals.add(original_key)
                added.append(original_key)
                ids[original_key] = original
                waiting.setdefault(original_key, []).extend(waiting.pop(key))
                return
            if on_message:
                on_message(meta)
            if meta["status"] in states.READY_STATES:
                finished.append(key)
                yield from ((one.id, one._maybe_set_cache(meta | {"task_id": one.id})) for one in waiting.pop(key))

        watch, searches = Watch(self._store(), [*waiting, *known]), _failures.Searches(self._find_failed)
        with contextlib.closing(watch), contextlib.closing(searches):
            while waiting:
                pause = _failures.SEARCH_TIME if added else min(tick, deadline) - time.monotonic()
                changes = _io.call(watch.changes(pause, finished, added))
                finished.clear()
                added.clear()
                for key, value in changes:
                    yield from take(key, value)
                if not waiting or added or (now := time.monotonic()) < min(tick, deadline):
                    continue
                for task_id, job in searches.poll(unready, is_last=now >= deadline).items():
                    if failure := self._failure_of(task_id, job):
                        yield from take(self._key_of(task_id), failure)
                if waiting and on_interval:
                    _call_with(_watched, known, on_interval)
                if waiting and now >= deadline:
                    raise exceptions.TimeoutError("The operation timed out.")
                tick = time.monotonic() + (interval or 0.5)

    def _chord(self, group_id: str) -> Chord:
        return Chord(self._store(math.inf if self.always_retry else 0), self.get_key_for_chord(group_id), self._chord_ttl)

    def apply_chord(self, header_result_args: Any, body: Any, **_: object) -> None:
        """Save the structure of a header with nested groups. A generator is left unread, so that its tasks start at once."""
        group_id, members = header_result_args[:2]
        _io.call(self._chord(group_id).begin())
        if type(members) in (list, tuple) and any(isinstance(member, GroupResult) for member in members):
            header = ensure_bytes(self.encode({"result": self.app.GroupResult(*header_result_args).as_tuple()}))
            _io.call(self._store().put(token(self.get_key_for_group(group_id)), header, self._chord_ttl))

    def set_chord_size(self, group_id: str, chord_size: int) -> None:
        _io.call(self._chord(group_id).set_size(chord_size))

    def add_to_chord(self, chord_id: str, result: Any) -> None:
        _io.call(self._chord(chord_id).add_member())

    def on_chord_part_return(self, request: Any, state: str, result: Any, **_: object) -> None:
        if not request.id or not request.group:
            return
        chord, failed = self._chord(request.group), state in states.PROPAGATE_STATES

        def finish(value: Any) -> Completed | None:
            part = Part(str(request.id), request.group_index, failed, ensure_bytes(self.encode([value])))
            return _quota.write_patiently(lambda: _io.call(chord.finish_member(part)))

        try:
            completed = finish(self.encode_result(result, state))
        except EncodeError as error:
            if not failed:
                error.holdfast_has_returned = True
                raise
            completed = finish(self._shorten(result))
        if not completed:
            return
        callback, step = maybe_signature(request.chord, app=self.app), "Join"
        try:
            values, step = self._join(request.group, completed.parts), "Callback"
            _call_with(
                _messages.callback, _messages.Callback(completed.run, completed.sent_since), lambda: callback.delay(values)
            )
        except Exception as error:
            log.exception("the chord %s has failed", request.group)
            known = isinstance(error, exceptions.ChordError)
            if completed.failed and isinstance(callback, group):
                _spare_from_revoke(callback)
            self.chord_error_from_stack(callback, error if known else exceptions.ChordError(f"{step} error: {error!r}"))
        _quota.write_patiently(lambda: _io.call(chord.keep_failed() if completed.failed else chord.delete()))

    def _join(self, group_id: str, parts: list[Part]) -> Any:
        """Return the argument of a chord's callback."""
        header = self.restore_group(group_id, cache=False)
        if header and any(isinstance(member, GroupResult) for member in header):
            with allow_join_result():
                return header.join_native(timeout=self.app.conf.result_chord_join_timeout)
        for part in parts:
            if part.failed:
                cause = self.exception_to_python(self.decode(part.result)[0])
                raise exceptions.ChordError(f"Dependency {part.task_id} raised {cause!r}") from cause
        return [self.decode(part.result)[0] for part in parts]


def _spare_from_revoke(callback: Any) -> None:
    """Celery revokes the group of a failed chord, which was never sent. Workers would then drop it after a redrive."""
    frozen = callback.freeze()
    frozen.revoke = lambda: None
    callback.freeze = lambda: frozen


def _ancestors(result: Any) -> Iterator[Any]:
    """Yield a result and all before it, with groups replaced by their members."""
    while result:
        nodes, result = [result], result.parent
        for node in nodes:
            if isinstance(node, ResultSet):
                nodes.extend(node.results)
            else:
                yield node


def _call_with(variable: contextvars.ContextVar[Any], value: object, function: Callable[[], object]) -> None:
    previous = variable.set(value)
    try:
        function()
    finally:
        variable.reset(previous)
