"""The entries of a workflow's journal, which all libraries write alike, and the state that they add up to."""

import json
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from .._codec._json import loads
from .._transport._results import NOT_STORED

_CALLS = ("step", "sleep", "signal", "receive", "any", "ask", "map")


@dataclass(eq=False)
class Entry:
    head: dict[str, Any]
    """If it is empty, only the options are sent."""
    value: bytes = b""
    options: dict[str, list[Any]] = field(default_factory=dict)
    """The changes that the server commits together with the entry."""
    time: int | None = None
    """The server's time of the append, in milliseconds."""
    order: int = 0
    retry_if_fatal: bool = False
    """Set for a step's failure that was saved after one which a redrive has retried."""
    notify_step: str = ""
    """The name of the step that announces a waiting ask."""

    def __post_init__(self) -> None:
        self.kind: str = self.head.get("kind", "")
        self.name: str = self.head.get("name", "")
        self.state: str = self.head.get("state", "")
        self.outer: str = self.head.get("in", "")
        self.is_outcome = self.state in ("done", "failed", "timeout")
        self.is_value = self.state in ("done", "timeout")
        self.is_failure = self.state == "failed" or bool(self.head.get("failed"))
        self.rejects_answer = self.kind == "quarantined" and "ask" in self.head
        self.from_checkpoint = self.order < 0

    @property
    def deadline(self) -> int | None:
        """When a saved wait ends, in the server's milliseconds."""
        until: int | None = self.head.get("until", (self.time or 0) + self.head["ms"] if "ms" in self.head else None)
        return until

    def encode(self) -> bytes:
        return dump(self.head) + (self.value and b"\t" + self.value.replace(b"\n", b" ")) + b"\n"

    def with_batch(self, state: str, value: bytes = b"", **fields: object) -> Entry:
        """Return another entry of the same map."""
        kept = {key: self.head[key] for key in ("kind", "name", "batch", "count", "in") if key in self.head}
        return Entry(kept | fields | {"state": state}, value)


class Journal:
    def __init__(self) -> None:
        self.length = 0
        self.calls: dict[str, Entry] = {}
        """The latest entry of each name, oldest first."""
        self.acted: set[str] = set()
        """The failures that a redrive keeps."""
        self.escaped: list[str] = []
        """The failures with which the handler has ended since the last redrive."""
        self.busy_time = 0.0
        """The longest time for which the handler was busy outside a step, in seconds."""
        self.busy_runs = 0
        """How many runs have reported such a time since the last outcome."""
        self.names: set[str] = set()
        """All that have ever had an entry."""
        self.checkpoint_waits: list[str] = []
        """The sleeps, signal waits and maps that the job has saved as a task, even if later entries have replaced them."""
        self.forgot = False
        """Whether an operator has made the job forget a call, so that it may take another path."""
        self.result_bytes = 0
        """The size of all entries of the kind results."""
        self._results: dict[str, bytes] = {}  # by batch
        self._parts: dict[str, list[Any]] = {}
        self._reopened: Counter[str] = Counter()  # how often each ask has opened again after a quarantined answer

    def read(self, lines: bytes) -> None:
        for line in lines.split(b"\n")[:-1]:
            time, head, *value = line.split(b"\t", 2)
            self.add(Entry(dict(json.loads(head)), b"".join(value), time=int(time)))

    def read_checkpoint(self, checkpoint: bytes) -> None:
        """Take over the steps that the job has saved as a task."""
        steps = (json.loads(checkpoint)["steps"] or []) if checkpoint else []
        for order, step in enumerate(steps, -len(steps)):
            value = dump(step.pop("value")) if "value" in step else b""
            if step.get("state", "received") == "received":
                step["state"] = "done"
            if step["kind"] == "signal":
                step |= {"signal": step["name"]} if step["state"] == "done" else {"ms": 0}
            self.calls[step["name"]] = Entry(step, value, order=order)
            if step["kind"] != "step":
                self.checkpoint_waits.append(step["name"])

    def add(self, entry: Entry) -> None:
        entry.order, name = self.length, entry.name
        self.length += 1
        match entry.kind:
            case "map" if entry.state == "part":
                self._parts.setdefault(name, []).extend(_plain(entry.value) or ())
            case kind if kind in _CALLS:
                if (parts := self._parts.pop(name, None)) and entry.is_outcome:
                    entry.value = dump(parts + (_plain(entry.value) or []))
                if kind == "ask" and entry.state == "waiting":  # a forgotten ask has a new ID
                    self._drop_notify(name)
                    entry.notify_step = self._notify_step(name)
                self.calls.pop(name, None)
                self.calls[name] = entry
                self.names.add(name)
                self.busy_runs = 0 if entry.is_outcome else self.busy_runs
            case "quarantined" if entry.rejects_answer and name in self.calls:
                self._reopen(self.calls[name], entry.time or 0)
            case _:
                self._add_note(entry)

    def _reopen(self, ask: Entry, time: int) -> None:
        """Give an ask that takes another answer a new step to announce that."""
        if ask.deadline is None or time < ask.deadline:
            self._drop_notify(ask.name)
            self._reopened[ask.name] += 1
            ask.notify_step = self._notify_step(ask.name)

    def _notify_step(self, ask: str) -> str:
        count = self._reopened[ask]
        return f"{ask}:notify:{count + 1}" if count else f"{ask}:notify"

    def _drop_notify(self, ask: str) -> None:
        self.calls.pop(self._notify_step(ask), None)
        self.acted.discard(self._notify_step(ask))

    def _add_note(self, entry: Entry) -> None:
        """Add an entry that is no call."""
        name = entry.name
        match entry.kind:
            case "results" | "marked_results":
                self._results[entry.head["batch"]] = entry.value
                self.result_bytes += len(entry.value)
            case "checkpoint":
                self.read_checkpoint(entry.value)
            case "acted":
                self.acted.update(entry.head["names"])
            case "forget":
                self.calls.pop(name, None)
                self.names.add(name)
                self.acted.discard(name)
                self.forgot = True
            case "wake" if name in self.calls:
                self.calls[name].head["until"] = entry.head["until"]
            case "busy":
                self.busy_time = max(self.busy_time, entry.head["ms"] / 1000)
                self.busy_runs += 1
            case "escaped":
                self.escaped = entry.head["names"]
            case "retry" if name in self.calls:
                self._mark_later_failures(self.calls[name].order)
            case "redrive":
                self.escaped = []
                self._drop_failures()

    def reachable(self) -> dict[str, Entry]:
        """Return the calls that a replay must reach: not those inside a try that has ended, nor an ended ask's notify."""
        passed: set[str] = set()
        later: set[str] = set()
        for name, entry in reversed(self.calls.items()):
            if entry.outer in later:
                passed.add(name)
            if entry.kind == "ask" and entry.is_outcome:
                passed.add(self._notify_step(name))
            later.add(name)
        return {name: entry for name, entry in self.calls.items() if name not in passed}

    def values(self, omitted: Callable[[int], Any] = lambda _: None) -> dict[str, Any]:
        """Return the values of the calls that are done, as plain JSON. `omitted` gets the size of a missing one."""
        return {name: _plain(entry.value, omitted) for name, entry in self.calls.items() if entry.state == "done"}

    def maps(self) -> list[Entry]:
        return [entry for entry in self.calls.values() if entry.kind == "map"]

    def members(self, batch: str) -> list[dict[str, Any]] | None:
        """Return the children of a map as RESULTS lists them, if their results are saved."""
        if batch not in self._results:
            return None
        return [{"position": i, "state": "done", "result": result} for i, result in enumerate(loads(self._results[batch]))]

    def consumed_signals(self) -> list[str]:
        return sorted({entry.head["signal"] for entry in self.calls.values() if "signal" in entry.head})

    def _mark_later_failures(self, order: int) -> None:
        for entry in self.calls.values():
            entry.retry_if_fatal |= entry.kind == "step" and entry.is_failure and entry.order > order

    def _drop_failures(self) -> None:
        for name, entry in list(self.calls.items()):
            if entry.state == "retrying" or (entry.is_failure and name not in self.acted):
                del self.calls[name]
                if entry.kind == "map":
                    self.calls[name] = entry.with_batch("waiting")


def dump(value: object) -> bytes:
    # Half of a surrogate pair, which UTF-8 cannot hold, becomes the escape that JSON has for it.
    return json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode(errors="backslashreplace")


def _plain(value: bytes, omitted: Callable[[int], Any] = lambda _: None) -> Any:
    """A record keeps only the size of a large value, and a value that was not stored has the size 0."""
    if value.startswith(NOT_STORED):
        return omitted(0)
    return omitted(int(value[1:])) if value.startswith(b"#") else loads(value)
