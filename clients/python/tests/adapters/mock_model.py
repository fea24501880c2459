"""A model on loopback that speaks OpenAI's Chat Completions and Responses. Its reply depends only on the request."""

import json
import re
import threading
import time
from collections import defaultdict
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, NamedTuple

RETRY_AFTER = 2
BROKEN_TEXT = "This text is withdrawn."


class Turn(NamedTuple):
    text: str
    calls: tuple[tuple[str, dict[str, Any]], ...] = ()
    """The name and the arguments of each tool call."""
    ids: tuple[str, ...] = ()
    """The IDs of the calls, unless they are the usual ones."""


class Request(NamedTuple):
    prompt: str
    turn: int
    body: dict[str, Any]
    time: float


class MockModel(ThreadingHTTPServer):
    """The last prompt that is a key of `scripts` chooses the turns of a conversation.

    `faults` has the first replies to a prompt's turn: a status, "broken" for a connection that ends during the stream,
    "cut" for a stream that ends cleanly but early, or an event.
    """

    request_queue_size = 128

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}/v1"
        self.reset()

    def reset(self) -> None:
        self.scripts: dict[str, list[Turn]] = {}
        self.faults: dict[tuple[str, int], list[Any]] = defaultdict(list)
        self.requests: list[Request] = []

    def __enter__(self) -> MockModel:
        threading.Thread(target=self.serve_forever, args=[0.01], daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def handle_error(self, *_: object) -> None:
        """The clients of these tests vanish in the middle of requests."""

    def distinct_requests(self) -> dict[tuple[str, int], set[str]]:
        bodies = defaultdict(set)
        for request in self.requests:
            body = {name: value for name, value in request.body.items() if name not in ("stream", "stream_options")}
            bodies[request.prompt, request.turn].add(json.dumps(body, sort_keys=True))
        return bodies


class _Handler(BaseHTTPRequestHandler):
    server: MockModel

    def log_message(self, *_: object) -> None:
        pass

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["content-length"])))
        is_chat = "messages" in body
        items = body["messages" if is_chat else "input"]
        start = max(i for i, item in enumerate(items) if item.get("role") == "user" and self._is_prompt(item["content"]))
        prompt = items[start]["content"]
        number = len(set(re.findall(rf"(?:call|said)_{prompt}_(\d+)_", json.dumps(items[start:]))))
        self.server.requests.append(Request(prompt, number, body, time.monotonic()))
        faults = self.server.faults[prompt, number]
        fault = faults.pop(0) if faults else None
        if isinstance(fault, int):
            self._send_json(fault, {"error": {"message": "the mock rejects this", "code": "mock"}})
            return
        turn = Turn(BROKEN_TEXT) if fault else self.server.scripts[prompt][number]
        calls = [(f"call_{prompt}_{number}_{i}", name, json.dumps(args)) for i, (name, args) in enumerate(turn.calls)]
        if turn.ids:  # the text then counts the turns
            calls = [(id, name, args) for id, (_, name, args) in zip(turn.ids, calls, strict=True)]
            turn = turn._replace(text=f"said_{prompt}_{number}_")
        words = re.findall(r"\S+\s*", turn.text)
        events = list(_chat_events(words, calls) if is_chat else _response_events(f"{prompt}_{number}", words, calls))
        if not body.get("stream"):
            self._send_json(200, _completion(turn.text, calls) if is_chat else events[-1]["response"])
            return
        if fault:
            events = events[: len(words)] + ([fault] if isinstance(fault, dict) else [])
        self._send_events(events, is_broken=fault == "broken")

    def _is_prompt(self, content: object) -> bool:
        return isinstance(content, str) and content in self.server.scripts

    def _send_json(self, status: int, body: object) -> None:
        self.send_response(status)
        self.send_header("content-type", "application/json")
        if status == 429:
            self.send_header("retry-after", str(RETRY_AFTER))
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def _send_events(self, events: list[Any], *, is_broken: bool) -> None:
        data = b"".join(b"data: %b\n\n" % json.dumps(event).encode() for event in events)
        self.send_response(200)
        self.send_header("content-type", "text/event-stream")
        self.send_header("content-length", str(len(data) + is_broken))
        self.end_headers()
        self.wfile.write(data)


_Calls = list[tuple[str, str, str]]
_CHAT = {"id": "chat", "created": 1, "model": "mock"}
_CHAT_USAGE = {"prompt_tokens": 3, "completion_tokens": 2, "total_tokens": 5}


def _chat_calls(calls: _Calls) -> list[dict[str, Any]]:
    return [
        {"index": index, "id": id, "type": "function", "function": {"name": name, "arguments": arguments}}
        for index, (id, name, arguments) in enumerate(calls)
    ]


def _completion(text: str, calls: _Calls) -> dict[str, Any]:
    message = {"role": "assistant", "content": text or None, "tool_calls": _chat_calls(calls) or None}
    choice = {"index": 0, "message": message, "finish_reason": "tool_calls" if calls else "stop"}
    return _CHAT | {"object": "chat.completion", "choices": [choice], "usage": _CHAT_USAGE}


def _chat_events(words: list[str], calls: _Calls) -> Iterator[dict[str, Any]]:
    def chunk(delta: object, reason: str | None = None) -> dict[str, Any]:
        return _CHAT | {
            "object": "chat.completion.chunk",
            "choices": [{"index": 0, "delta": delta, "finish_reason": reason}],
        }

    yield from (chunk({"role": "assistant", "content": word}) for word in words)
    yield from (chunk({"tool_calls": [call]}) for call in _chat_calls(calls))
    yield chunk({}, "tool_calls" if calls else "stop") | {"usage": _CHAT_USAGE}


def _response_events(id: str, words: list[str], calls: _Calls) -> Iterator[dict[str, Any]]:
    place = {"item_id": f"msg_{id}", "output_index": 1, "content_index": 0, "sequence_number": 0, "logprobs": []}
    yield from ({"type": "response.output_text.delta", "delta": word} | place for word in words)
    output: list[Any] = [{"type": "reasoning", "id": f"rs_{id}", "summary": [], "encrypted_content": "x", "new_field": 1}]
    if words:
        content = [{"type": "output_text", "text": "".join(words), "annotations": []}]
        output += [{"type": "message", "id": f"msg_{id}", "role": "assistant", "status": "completed", "content": content}]
    output += [{"type": "function_call", "id": f"fc_{c}", "call_id": c, "name": n, "arguments": a} for c, n, a in calls]
    usage: dict[str, Any] = {"input_tokens": 3, "output_tokens": 2, "total_tokens": 5}
    usage |= {"input_tokens_details": {"cached_tokens": 1}, "output_tokens_details": {"reasoning_tokens": 1}}
    response = {"id": f"resp_{id}", "object": "response", "status": "completed", "output": output, "usage": usage}
    yield {"type": "response.completed", "sequence_number": 1, "response": response}
