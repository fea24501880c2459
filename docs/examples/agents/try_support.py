"""Tests the agent without a server or a provider. Importing `support` needs HOLDFAST_LINK_SECRET."""

from holdfast_mq.testing import TestClient
from pydantic_ai.models.test import TestModel
from support import agent, queue, support

with TestClient() as client, agent.override(model=TestModel()):
    job = support.enqueue("Refund my last order.")
    client.advance("1m")
    next(queue.asks()).answer(True)
    client.drain()
    assert "is refunded" in job.result()
