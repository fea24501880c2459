"""Turns a handler's calls of `emit` and `log` into lines, each with its scope. Any thread may call it."""

import base64
import hashlib
import itertools
import re
import time
from collections.abc import Callable, Iterator

from .. import _codec
from .._transport._lease import CANCELLED, LEASE_LOST, Cause, Lease
from .._transport._output_buffer import GAP, OutputBuffer
from .._workflow._channel import Channel
from .._workflow._journal import dump
from .._workflow._scope import StepTry, current_try
from ..errors import InvalidError

LOG_TOPIC = "log"
MAX_VALUE = 64 << 10
MAX_KEYS = 10_000
NOT_STORED = "its output and log are not stored, because its queue has no history; see `holdfast queue edit --help`"

_TOPIC = re.compile(r"[^\s\x00-\x1f\x7f-\x9f\ud800-\udfff]+")


def check_topic(topic: str) -> str:
    if isinstance(topic, str) and _TOPIC.fullmatch(topic) and len(topic.encode()) <= 255:
        return topic
    raise InvalidError(f"the topic {topic!r} must have 1 to 255 bytes, without spaces or control characters")


class Output:
    def __init__(self, lease: Lease, channel: Channel, warn_once: Callable[[str, str], None]) -> None:
        self._lease, self._channel, self._warn_once = lease, channel, warn_once
        self.buffer = OutputBuffer(channel.connection.loop, channel.connection.max_payload, self._flush)
        self._stored_keys = set(re.findall(b".{12}", lease.headers.get("Holdfast-Journal-Emitted", "").encode()))
        self._key_numbers = itertools.count(1)
        self._repeats: dict[bytes, Iterator[int]] = {}  # counts equal values, by the key of the first

    def emit(self, topic: str, value: object, *, in_workflow: bool) -> None:
        if self.buffer.closed or not (data := self._encode(topic, value)):
            return
        fields = b'"topic":%b,"value":%b' % (_codec.encode(topic), data)
        if step := current_try(self._lease):
            self._add_to_step(step, b'{%b,"step":%b}' % (fields, dump(step.name)))
        elif not in_workflow:
            self._add(b"{%b}" % fields)
        elif key := self._new_key(topic, data):
            self._add(b'{%b,"once":"%b"}' % (fields, key))

    def log(self, text: str, level: str, *, replaying: bool) -> None:
        step = current_try(self._lease)
        if step or not replaying:
            line = {"topic": LOG_TOPIC, "value": _shorten(text), "level": level, "time": int(time.time() * 1000)}
            self._add(dump(line | {"step": step.name} if step else line))

    def _encode(self, topic: str, value: object) -> bytes:
        """Return a value as JSON, or drop it and return no bytes."""
        try:
            if check_topic(topic) == LOG_TOPIC:
                raise InvalidError("the topic 'log' is reserved; use job.log, or another topic")
        except InvalidError as error:
            self._drop("topic", str(error))
            return b""
        try:
            data = _codec.encode(value)
        except Exception as error:
            self._drop("JSON", f"a value of the topic {topic!r} is not JSON: {error}")
            return b""
        if len(data) <= MAX_VALUE:
            return data
        self._drop("size", f"a value of the topic {topic!r} exceeds 64 KiB; emit it in parts, or emit a reference")
        return b""

    def _new_key(self, topic: str, data: bytes) -> bytes | None:
        """Return the key of a value outside a workflow's steps, unless it need not be sent."""
        if next(self._key_numbers) > MAX_KEYS:
            self._drop("keys", "a workflow can emit 10,000 values outside its steps; emit inside a step, or restart")
            return None
        repeats = self._repeats.setdefault(_key(topic, 1, data), itertools.count(1))
        key = _key(topic, next(repeats), data)
        return None if key in self._stored_keys else key

    def _add_to_step(self, step: StepTry, line: bytes) -> None:
        step.emitted |= self.buffer.accepts(line)
        self._add(line, step)
        if step.ended:
            problem = f"the step {step.name!r} has emitted after its function ended, so the value is dropped"
            self._warn_once("late output", f"{problem}; read the whole stream inside the step")

    def _add(self, line: bytes, step: StepTry | None = None) -> None:
        if not self._channel.stores_output:
            self._warn_once("output", NOT_STORED)
        if not self.buffer.accepts(line):
            self._drop("size", "it is too large for the server's max_payload; emit it in parts")
        elif not self.buffer.add(line, scope=step):
            problem = "a job emits faster than the server stores, so lines are dropped"
            self._warn_once("output rate", f"{problem}; emit less, or pause")

    def _drop(self, kind: str, cause: str) -> None:
        self.buffer.add(GAP)
        self._warn_once(f"output {kind}", f"a line of output is dropped: {cause}")

    async def _flush(self, header: bytes) -> bytes:
        if self._lease.outcome is not None:
            return LEASE_LOST
        answer = await self._channel.ask(self._lease, b"+WPI", header)
        if answer == CANCELLED and not self.buffer.closed:
            self._lease.stop(Cause.CANCELLED)
        return answer


def _key(topic: str, count: int, data: bytes) -> bytes:
    return base64.b64encode(hashlib.sha256(b"%b\n%d\n%b" % (topic.encode(), count, data)).digest()[:9])


def _shorten(text: str) -> str:
    if len(text) < MAX_VALUE and len(dump(text)) <= MAX_VALUE:
        return text
    text = text[: MAX_VALUE - 16]
    while len(dump(text + "…")) > MAX_VALUE:
        text = text[: len(text) * 9 // 10]
    return text + "…"
