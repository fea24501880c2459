"""Stands in for a provider's model. It calls the tool `refund` for each prompt, and then repeats the tool's result."""

import asyncio
import re
from collections.abc import AsyncIterator

from pydantic_ai import ModelMessage, ToolReturnPart
from pydantic_ai.models.function import AgentInfo, DeltaToolCall, DeltaToolCalls, FunctionModel


async def reply(messages: list[ModelMessage], _: AgentInfo) -> AsyncIterator[str | DeltaToolCalls]:
    results = [part for part in messages[-1].parts if isinstance(part, ToolReturnPart)]
    text = results[0].model_response_str() if results else "I will refund order 17. "
    for token in re.findall(r"\S+\s*", text):
        await asyncio.sleep(0.1)
        yield token
    if not results:
        yield {1: DeltaToolCall("refund", '{"order": 17}', tool_call_id=f"call_{len(messages)}")}


model = FunctionModel(stream_function=reply)
