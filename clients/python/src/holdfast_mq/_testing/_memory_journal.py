"""The journal, the mailbox and the waits of one job in the test client. Times are in milliseconds."""

import base64
import itertools
import json
import math
from collections import Counter
from collections.abc import Callable
from typing import Any

from .._codec._json import split_list
from .._workflow._journal import dump
from ._memory_asks import MemoryAsks
from ._memory_rules import MAX_LIST_BYTES, Input, Rejection, is_name

MAX_ENTRIES = 10_000
MAX_BYTES = 32 << 20
MAX_INLINE = 16 << 10
MAX_WAITS = 64
MAX_UNREAD = 1000
MAX_SIGNALS = 5000
MAX_VALUE = 4 << 20
MAX_SIGNAL_BYTES = (4 << 20) + (256 << 10)
MAX_UNREAD_BYTES = 17 << 20
MAX_EARLIER_TOPICS = 64
MAX_LISTED = 500


def is_timer(wait: dict[str, Any]) -> bool:
    return wait.keys().isdisjoint(("signals", "topics", "ask", "batch"))


def _list_event(messages: list[Input], until: float, unread: dict[int, Input]) -> dict[str, Any]:
    """Return the event of a wait for all messages, and remove those from `unread`."""
    values: list[str] = []
    size = 0
    for message in messages:
        size += len(message.value)
        if size <= MAX_LIST_BYTES or not values:
            values.append(base64.b64encode(unread.pop(message.seq).value).decode())
        if size >= MAX_LIST_BYTES or len(values) == MAX_LISTED:
            until = min(until, message.time)
            break
    return {"type": "messages", "name": messages[0].name, "seq": messages[0].seq, "time": until, "values": values}


class MemoryJournal:
    def __init__(self) -> None:
        self.lines: list[bytes] = []
        self.waits: list[dict[str, Any]] = []
        self.signals: dict[str, Input] = {}
        self.unread: dict[int, Input] = {}
        self.asks = MemoryAsks()
        self.ignores_messages = False
        """Whether the job has restarted for unread messages, and has taken none since."""
        self.has_begun = False
        """Whether the job has saved work in this round, which it finishes although it is replaced."""
        self.is_digest = False
        """Whether an enqueue has carried a message to the job."""
        self._message_ids: set[str] = set()
        self._seqs = itertools.count(1)

    def append(self, entries: list[bytes], options: dict[str, Any], now: int) -> bytes:
        """Return the error, if any."""
        if options.get("at", 0) != len(self.lines):
            return b"-ERR bad journal: the append is not at its end"
        if any(len(entry.partition(b"\t")[2].rstrip(b"\n")) > MAX_VALUE for entry in entries):
            return b"-ERR too large: a saved value may have 4 MiB; save a reference instead"
        if len(lines := self.lines + entries) > MAX_ENTRIES or sum(map(len, lines)) > MAX_BYTES:
            return b"-ERR too large: a journal may have 10000 entries and 32 MiB; use restart, or child jobs"
        if error := self.asks.apply(entries, options.get("asks", []), now):
            return error
        self.lines += [b"%d\t%b\n" % (now, entry) for entry in entries]
        for message in options.get("take", ()):
            del self.unread[min(m for m in self.unread.values() if m.name == message["topic"]).seq]
            self.ignores_messages = False
        for name in options.get("discard", ()):
            self.signals.pop(name, None)
        for entry in entries:
            text, _, value = entry.partition(b"\t")
            head = json.loads(text)
            self.has_begun |= "auto_finish" in head and head["state"] != "retrying"
            if head["kind"] == "forget" and "topic" in head:
                for message in reversed(split_list(value) if "all" in head else [value]):
                    self._return_message(head["topic"], message, now)
        return b""

    def _return_message(self, topic: str, value: bytes, now: int) -> None:
        """Make a message the oldest of its topic."""
        time = min([now, *(message.time for message in self.unread.values() if message.name == topic)])
        seq = -next(self._seqs)
        self.unread[seq] = Input(time, seq, "message", topic, value)

    def restart(self, signals: list[str], now: int) -> None:
        topics = self._topics()[-MAX_EARLIER_TOPICS:]
        self.lines, self.ignores_messages, self.has_begun = [], False, False
        self.asks.end_round()
        self.append([dump({"kind": "restart"} | ({"topics": topics} if topics else {}))], {"discard": signals}, now)

    def _heads(self) -> list[dict[str, Any]]:
        return [json.loads(line.split(b"\t")[1]) for line in self.lines]

    def _topics(self) -> list[str]:
        """Return the topics that the job has waited for."""
        return list(dict.fromkeys(topic for head in self._heads() for topic in head.get("topics", ())))

    def withdraw_timeout(self, now: int) -> bool:
        """Forget the last call if it has timed out and would now get a message, and report whether that is so."""
        calls = [head for head in self._heads() if "state" in head or head["kind"] == "forget"]
        if not calls or calls[-1].get("state") != "timeout" or len(self.lines) + 3 > MAX_ENTRIES:
            return False
        name = calls[-1]["name"]
        waits = (head for head in reversed(calls) if head["name"] == name and head.get("state") == "waiting")
        wait: dict[str, Any] = next(waits, {})
        has_message = not self.count_unread().keys().isdisjoint(wait.get("topics", ()))
        if not has_message or not self.signals.keys().isdisjoint(wait.get("signals", ())):
            return False
        self.note(now, kind="forget", name=name)
        return True

    def pass_on_messages(self) -> MemoryJournal:
        """Return a new journal with the unread messages of the topics that the job has waited for."""
        journal, topics = MemoryJournal(), self._topics()
        journal.unread = {seq: message for seq, message in self.unread.items() if message.name in topics}
        return journal

    def waits_endlessly(self) -> bool:
        return bool(self.waits) and all(wait["until"] == math.inf and "batch" not in wait for wait in self.waits)

    def count_unread(self) -> dict[str, int]:
        return Counter(message.name for message in self.unread.values())

    def header(self) -> str:
        lines = b"".join(self.lines)
        return f"{len(self.lines)} {base64.b64encode(lines).decode()}" if len(lines) <= MAX_INLINE else str(len(self.lines))

    def note(self, now: int, **head: object) -> None:
        """Append an entry of the server's own."""
        self.lines.append(b"%d\t%b\n" % (now, dump(head)))

    def has_had_message(self, message_id: str | None) -> bool:
        return message_id in self._message_ids

    def receive(self, request: dict[str, Any], now: int) -> dict[str, Any]:
        """Store a signal or a message, and return the fields that the reply gains."""
        value, seq = base64.b64decode(request["value"]), next(self._seqs)
        if not is_name(name := request.get("topic") or request.get("name", "")) or " " in name:
            raise Rejection(f'invalid name "{name}": use 1 to 255 bytes without spaces')
        if request.get("name") in self.signals or self.has_had_message(request.get("message_id")):
            return {"duplicate": True}
        if "topic" not in request:
            room = MAX_SIGNAL_BYTES - sum(len(signal.value) for signal in self.signals.values())
            if len(value) > min(MAX_VALUE, room) or len(self.signals) >= MAX_SIGNALS:
                raise Rejection(
                    "a job may have 5000 signals of up to 4 MiB, and 4.25 MiB in all; send fewer or smaller ones"
                )
            self.signals[request["name"]] = Input(now, seq, "signal", request["name"], value)
        elif len(value) > self._room_in_mailbox() or len(self.unread) >= MAX_UNREAD:
            problem = "a job may have 1000 unread messages of up to 4 MiB, and 17 MiB in all"
            raise Rejection(f"{problem}; send a reference, or let it receive some")
        else:
            self._message_ids.update(filter(None, [request.get("message_id")]))
            self.unread[seq] = Input(now, seq, "message", request["topic"], value)
        return {}

    def answer(self, request: dict[str, Any], now: int, *, has_ended: bool) -> dict[str, Any]:
        """Store the answer to an ask, and return the fields that the reply gains."""
        if len(value := base64.b64decode(request["value"])) > self._room_in_mailbox():
            raise Rejection("an answer holds 4 MiB, and a job's unread messages and answers 17 MiB; send a reference")
        answer = Input(now, next(self._seqs), "answer", request["ask"], value)
        return {} if self.asks.store(answer, has_ended=has_ended) else {"duplicate": True}

    def _room_in_mailbox(self) -> int:
        """Return the largest size of a further message or answer."""
        unread = [*self.unread.values(), *self.asks.unread()]
        return min(MAX_VALUE, MAX_UNREAD_BYTES - sum(len(item.value) for item in unread))

    def open_waits(self, waits: list[dict[str, Any]], now: int) -> bytes:
        """Return the error, if any."""
        if sum(not is_timer(wait) for wait in waits) > MAX_WAITS:
            return b"-ERR too large: a job may have 64 open waits for signals, topics and batches; open fewer at once"
        self.waits = [{"until": now + wait.get("timeout", math.inf)} | wait for wait in waits]
        self.asks.follow(self.waits, suspended=False)
        return b""

    def events(self, batch_end: Callable[[str], float]) -> list[dict[str, Any]]:
        """Return the earliest event of each wait, oldest first. That of a timeout may be in the future."""
        events, unread = [], dict(self.unread)
        for wait in self.waits:
            inputs = [self.signals[name] for name in wait.get("signals", ()) if name in self.signals]
            inputs += [message for message in unread.values() if message.name in wait.get("topics", ())]
            if "batch" in wait:
                event = {"type": "batch", "time": batch_end(wait["batch"])}
            elif "all" in wait and inputs:
                event = _list_event(sorted(inputs), wait["until"], unread)
            elif answer := self.asks.answer_of(wait.get("ask", "")):
                event = answer._asdict() | {"value": base64.b64encode(answer.value).decode()}
            elif inputs and (first := min(inputs)).time <= wait["until"]:
                unread.pop(first.seq, None)
                event = first._asdict() | {"value": base64.b64encode(first.value).decode()}
            else:
                event = {"type": "timeout", "time": wait["until"]}
            events.append(event | {"wait": wait["name"]})
        return sorted(events, key=lambda event: (event["time"], event.get("seq", math.inf)))

    def end_wait(self, wait: dict[str, Any], now: int) -> None:
        if wait["until"] == math.inf:
            self.waits = []  # the next run registers them again
        else:
            wait["until"] = now
            self.note(now, kind="wake", name=wait["name"], until=now)
            self.asks.follow([wait], suspended=False)
