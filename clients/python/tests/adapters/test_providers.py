"""Compares an agent with and without Holdfast, for each provider's real client and each scripted reply."""

import asyncio
from collections.abc import Iterator
from typing import Any

import agents
import anthropic
import pydantic_ai
import pytest
from agent_harness import Harness
from mock_providers import ERROR_TEXT, TEXT, MockProviders, Scripted
from pydantic_ai.models.anthropic import AnthropicModel
from pydantic_ai.models.openai import OpenAIChatModel, OpenAIResponsesModel
from pydantic_ai.providers.anthropic import AnthropicProvider
from pydantic_ai.providers.openai import OpenAIProvider
from support_desk import client_of, tls_context

from holdfast_mq import StepFailedError
from holdfast_mq.agents.openai import run
from holdfast_mq.agents.pydantic_ai import Durable

MODELS = ["pydantic chat", "pydantic responses", "pydantic anthropic", "agents chat", "agents responses"]
SCRIPTS = {
    "text": Scripted(),
    "tool call": Scripted(calls_tool=True),
    "limit of tokens": Scripted(reason="length"),
    "own finish reason": Scripted(reason="eos"),
    "no usage": Scripted(has_usage=False),
    "stream ends early": Scripted(stream="cut", calls_tool=True),
    "stream is aborted": Scripted(stream="aborted"),
    "stream lacks usage": Scripted(stream="no usage", calls_tool=True),
    "stream is rejected": Scripted(stream="rejected"),
    "status 400": Scripted(status=400, error_type="invalid_request_error"),
    "status 429": Scripted(status=429, error_type="rate_limit_error"),
    "event with a rejection": Scripted(status=400, error_type="invalid_request_error", stream="error"),
    "event with a rate limit": Scripted(status=429, error_type="rate_limit_error", stream="error"),
    "event with an unknown rejection": Scripted(status=422, stream="error"),
    "event with an unknown outage": Scripted(status=503, stream="error"),
}


@pytest.fixture(scope="module")
def providers() -> Iterator[MockProviders]:
    with MockProviders() as server:
        yield server


async def look() -> str:
    return "seen"


def pydantic_model(api: str, url: str) -> Any:
    if api != "anthropic":
        kind = OpenAIChatModel if api == "chat" else OpenAIResponsesModel
        return kind("m", provider=OpenAIProvider(openai_client=client_of(url)))
    http = anthropic.DefaultAsyncHttpxClient(trust_env=False, verify=tls_context())
    client = anthropic.AsyncAnthropic(base_url=url, api_key="none", max_retries=0, http_client=http)
    return AnthropicModel("m", provider=AnthropicProvider(anthropic_client=client), settings={"max_tokens": 99})


async def result_of(model: str, url: str, durable: dict[str, Any] | None) -> dict[str, Any]:
    framework, api = model.split()
    if framework == "pydantic":
        capabilities = [] if durable is None else [Durable(**durable)]
        agent = pydantic_ai.Agent(pydantic_model(api, url), name="a", tools=[look], capabilities=capabilities)
        result = await agent.run("Go")
        usage: Any = result.usage
        facts = [result.output, result.response.finish_reason, usage.cache_read_tokens]
    else:
        kind = agents.OpenAIChatCompletionsModel if api == "chat" else agents.OpenAIResponsesModel
        member = agents.Agent("a", model=kind("m", client_of(url)), tools=[agents.function_tool(look)])
        ended = await (agents.Runner.run(member, "Go") if durable is None else run(member, "Go", **durable))
        usage = ended.context_wrapper.usage
        facts = [ended.final_output, ended.last_response_id, usage.input_tokens_details.cached_tokens]
    return {"result": facts, "requests": usage.requests, "tokens": [usage.input_tokens, usage.output_tokens]}


async def outcome_of(model: str, url: str, durable: dict[str, Any] | None = None) -> dict[str, Any]:
    """The error of a step stands for that of the Agents SDK."""
    try:
        return await result_of(model, url, durable)
    except Exception as error:
        fields = error.fields if isinstance(error, StepFailedError) else vars(error)
        message = ERROR_TEXT if ERROR_TEXT in f"{error} {fields.get('body')}" else str(error).rpartition("Error: ")[2]
        kind = type(error).__name__ if model.startswith("pydantic") else None
        return {"error": kind, "message": message, "status": fields.get("status_code")}


@pytest.mark.parametrize("topic", [None, "token"])
@pytest.mark.parametrize("name", SCRIPTS)
@pytest.mark.parametrize("model", MODELS)
def test_the_outcome_is_the_same_with_and_without_holdfast(
    h: Harness, providers: MockProviders, model: str, name: str, topic: str | None
) -> None:
    script, providers.script, providers.bodies = SCRIPTS[name], SCRIPTS[name], []
    expected = asyncio.run(outcome_of(model, providers.url))
    if script.status != 200:
        assert (expected["message"], expected["status"]) == (ERROR_TEXT, script.status)
    elif not script.reason:
        assert expected["result"][0] == TEXT
    plain_bodies, providers.bodies = providers.bodies, []

    assert h.run(lambda: outcome_of(model, providers.url, {"topic": topic}), max_attempts=2) == expected

    is_transient = script.status in (429, 503)
    assert len(h.steps("retrying")) == is_transient
    assert h.text() == (TEXT * expected.get("requests", 0) if topic else "")
    assert providers.bodies[0]["stream"] if topic else providers.bodies == plain_bodies * (1 + is_transient)


@pytest.mark.parametrize("topic", [None, "token"])
@pytest.mark.parametrize(("code", "tries"), [("server_error", 2), ("rate_limit_exceeded", 2), ("invalid_prompt", 1)])
@pytest.mark.parametrize("model", [model for model in MODELS if "anthropic" not in model])
def test_an_error_with_the_status_200_keeps_its_message_and_its_class_of_retry(
    h: Harness, providers: MockProviders, model: str, code: str, tries: int, topic: str | None
) -> None:
    providers.script, providers.bodies = Scripted(error_type=code), []
    outcome = h.run(lambda: outcome_of(model, providers.url, {"topic": topic}), max_attempts=2)
    assert (outcome["message"], 1 + len(h.steps("retrying"))) == (ERROR_TEXT, tries)


@pytest.mark.parametrize(
    ("script", "calls"),
    [
        (Scripted(), "ssss"),
        (Scripted(has_usage=False), "spsss"),
        (Scripted(reason="eos"), "spsss"),
        (Scripted(stream="cut"), "spsppp"),
        (Scripted(stream="no usage"), "spsppp"),
        (Scripted(stream="required", has_usage=False), "spssss"),
    ],
)
@pytest.mark.parametrize("model", ["pydantic chat", "agents chat"])
def test_a_task_stops_paying_twice_for_streams_that_are_never_usable(
    h: Harness, providers: MockProviders, caplog: pytest.LogCaptureFixture, model: str, script: Scripted, calls: str
) -> None:
    providers.script, providers.bodies = script, []

    async def main() -> None:
        for _ in range(4):
            await result_of(model, providers.url, {"topic": "token"})

    h.run(main)
    assert ("".join("s" if body.get("stream") else "p" for body in providers.bodies), h.text()) == (calls, TEXT * 4)
    assert caplog.text.count("is repeated without a stream") == ("p" in calls)
