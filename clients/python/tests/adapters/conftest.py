import os
from collections.abc import Iterator

import pytest
from agent_harness import Harness
from mock_model import MockModel

from holdfast_mq import Queue
from holdfast_mq.testing import TestClient

os.environ["OPENAI_AGENTS_DISABLE_TRACING"] = "1"
os.environ["PYDANTIC_AI_REQUIRE_CONFORMANCE_EXTRAS"] = "1"  # or it would skip a case whose package is missing


@pytest.fixture(scope="session")
def mock_server() -> Iterator[MockModel]:
    with MockModel() as server:
        yield server


@pytest.fixture
def mock(mock_server: MockModel) -> MockModel:
    mock_server.reset()
    return mock_server


@pytest.fixture
def h(queue: Queue, memory: TestClient) -> Harness:
    return Harness(queue, memory)
