"""A server on loopback that gives the same scripted reply in the protocols of OpenAI and of Anthropic."""

import json
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler
from typing import Any, NamedTuple

from mock_model import MockModel

TEXT = "Do not pay."
ERROR_TEXT = "The provider says no."

Json = dict[str, Any]


class Scripted(NamedTuple):
    calls_tool: bool = False
    """Whether the first turn calls the tool `look`."""
    reason: str | None = None
    has_usage: bool = True
    status: int = 200
    error_type: str | None = None
    """With the status 200, the error is the body of each reply."""
    stream: str = ""
    """How streams differ from other replies: "error" as an event, "cut", "aborted", "no usage", "rejected" or "required"."""
    words: tuple[str, ...] = ("Do", " not", " pay.")


def _chat(reply: Scripted, request: Json) -> tuple[Json, list[Json]]:
    call = {"index": 0, "id": "c1", "type": "function", "function": {"name": "look", "arguments": "{}"}}
    message = {"role": "assistant", "tool_calls": [call] if reply.calls_tool else None}
    end = {"index": 0, "finish_reason": reply.reason or ("tool_calls" if reply.calls_tool else "stop")}
    usage = {"prompt_tokens": 7, "completion_tokens": 3, "total_tokens": 10, "prompt_tokens_details": {"cached_tokens": 2}}
    head, tail = {"id": "r1", "model": "m", "created": 1}, {"usage": usage if reply.has_usage else None}
    whole = {"object": "chat.completion", "choices": [end | {"message": message | {"content": "".join(reply.words)}}]}
    chunks: list[Json] = [{"choices": [{"index": 0, "delta": {"content": word}}]} for word in reply.words]
    chunks.append({"choices": [end | {"delta": message}]})
    if request.get("stream_options", {}).get("include_usage"):
        chunks.append({"choices": []} | tail)
    return head | whole | tail, [head | {"object": "chat.completion.chunk"} | chunk for chunk in chunks]


def _responses(reply: Scripted, _: Json) -> tuple[Json, list[Json]]:
    content = [{"type": "output_text", "text": "".join(reply.words), "annotations": []}]
    call = {"type": "function_call", "id": "f1", "call_id": "c1", "name": "look", "arguments": "{}", "status": "completed"}
    output = [{"type": "message", "id": "m1", "role": "assistant", "status": "completed", "content": content}]
    output += [call] * reply.calls_tool
    usage: Json = {"input_tokens": 7, "output_tokens": 3, "total_tokens": 10}
    usage |= {"input_tokens_details": {"cached_tokens": 2}, "output_tokens_details": {"reasoning_tokens": 0}}
    head: Json = {"id": "r1", "object": "response", "model": "m", "created_at": 1, "output": []}
    whole = head | {"status": "completed", "output": output, "usage": usage if reply.has_usage else None}
    if reply.reason:
        reason = "max_output_tokens" if reply.reason == "length" else reply.reason
        whole |= {"status": "incomplete", "incomplete_details": {"reason": reason}}
    if reply.error_type:
        whole = head | {"status": "failed", "error": {"code": reply.error_type, "message": ERROR_TEXT}}
    place = {"item_id": "m1", "output_index": 0, "content_index": 0, "logprobs": []}
    events = [{"type": "response.created", "response": head | {"status": "in_progress"}}]
    events += [{"type": "response.output_text.delta", "delta": word} | place for word in reply.words]
    for stage in ("added", "done") * reply.calls_tool:
        events.append({"type": f"response.output_item.{stage}", "output_index": 1, "item": call})
    events.append({"type": f"response.{whole['status']}", "response": whole})
    return whole, [event | {"sequence_number": number} for number, event in enumerate(events)]


def _messages(reply: Scripted, _: Json) -> tuple[Json, list[Json]]:
    calls = [{"type": "tool_use", "id": "c1", "name": "look", "input": {}}] * reply.calls_tool
    reason = "max_tokens" if reply.reason == "length" else reply.reason or ("tool_use" if calls else "end_turn")
    usage = {"input_tokens": 7 * reply.has_usage, "output_tokens": 3 * reply.has_usage}
    head = {"type": "message", "id": "r1", "model": "m", "role": "assistant", "content": [], "usage": usage}
    events: list[Json] = [{"type": "message_start", "message": head}]
    events.append({"type": "content_block_start", "index": 0, "content_block": {"type": "text", "text": ""}})
    events += [{"type": "content_block_delta", "index": 0, "delta": {"type": "text_delta", "text": w}} for w in reply.words]
    events.append({"type": "content_block_stop", "index": 0})
    for call in calls:
        events.append({"type": "content_block_start", "index": 1, "content_block": call})
        events.append({"type": "content_block_stop", "index": 1})
    events += [{"type": "message_delta", "delta": {"stop_reason": reason}, "usage": usage}, {"type": "message_stop"}]
    return head | {"content": [{"type": "text", "text": "".join(reply.words)}, *calls], "stop_reason": reason}, events


_PROTOCOLS: dict[str, Callable[[Scripted, Json], tuple[Json, list[Json]]]] = {
    "completions": _chat,
    "responses": _responses,
    "messages": _messages,
}


def _error(message: str, kind: str | None) -> Json:
    return {"type": "error", "error": {"message": message, "type": kind, "code": kind}}


def _reply_to(request: Json, protocol: str, script: Scripted) -> tuple[int, Json | list[Json]]:
    streams, error = bool(request.get("stream")), _error(ERROR_TEXT, script.error_type)
    if script.status != 200 and not (streams and script.stream == "error"):
        return script.status, error
    if script.stream == ("rejected" if streams else "required"):
        return 400, _error("Unsupported value of 'stream'.", "invalid_request_error")
    reply = script._replace(calls_tool=script.calls_tool and '"c1"' not in json.dumps(request))
    if streams and script.stream == "aborted":
        reply = reply._replace(words=("Do",), reason="abort")
    if streams and script.stream == "no usage":
        reply = reply._replace(has_usage=False)
    whole, events = _PROTOCOLS[protocol](reply, request)
    has_error = script.status != 200 or (script.error_type and protocol != "responses")
    if not streams:
        return 200, error if has_error else whole
    start = events[: 1 + next(index for index, event in enumerate(events) if '"Do"' in json.dumps(event))]
    return 200, [*start, error] if has_error else start if script.stream == "cut" else events


class MockProviders(MockModel):
    def __init__(self) -> None:
        super().__init__()
        self.RequestHandlerClass = _Handler
        self.script = Scripted()
        self.bodies: list[Json] = []


class _Handler(BaseHTTPRequestHandler):
    server: MockProviders

    def log_message(self, *_: object) -> None:
        pass

    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["content-length"])))
        self.server.bodies.append(request)
        status, body = _reply_to(request, self.path.partition("?")[0].rpartition("/")[2], self.server.script)
        self.send_response(status)
        self.send_header("content-type", "text/event-stream" if isinstance(body, list) else "application/json")
        self.end_headers()
        if isinstance(body, list):
            text = "".join(f"event: {event.get('type', 'message')}\ndata: {json.dumps(event)}\n\n" for event in body)
        else:
            text = json.dumps(body)
        self.wfile.write(text.encode())
