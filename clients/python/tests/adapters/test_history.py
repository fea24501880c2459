"""A chat passes the history of a Pydantic AI agent to its next round."""

import pytest
from pydantic_ai import Agent, BinaryContent, ModelMessage, ModelMessagesTypeAdapter
from pydantic_ai.models.test import TestModel

from holdfast_mq import Holdfast, Job
from holdfast_mq.agents.pydantic_ai import Durable
from holdfast_mq.testing import TestClient

IMAGE = BinaryContent(bytes(range(256)) * 1200, media_type="image/png")


def screenshot() -> BinaryContent:
    return IMAGE


def test_a_history_keeps_its_images(caplog: pytest.LogCaptureFixture) -> None:
    agent = Agent(TestModel(custom_output_text="A logo"), name="chat", tools=[screenshot], capabilities=[Durable()])
    queue = Holdfast().queue("Q")
    histories: list[bytes] = []

    @queue.workflow("chat")
    async def chat(job: Job, history: list[ModelMessage]) -> list[ModelMessage]:
        if history:
            return history
        result = await agent.run(["What is this?", IMAGE])
        histories.append(result.all_messages_json())
        await job.arestart(result.all_messages())

    with TestClient() as client:
        handle = chat.enqueue([])
        client.drain()
        assert [ModelMessagesTypeAdapter.dump_json(handle.result())] == histories
    assert len(histories[0]) > 2 * len(IMAGE.base64)
    assert caplog.messages == []
