from collections.abc import Iterator

import pytest

from holdfast_mq import Holdfast, Queue
from holdfast_mq.testing import TestClient


@pytest.fixture
def memory() -> Iterator[TestClient]:
    with TestClient() as client:
        yield client


@pytest.fixture
def queue(memory: TestClient) -> Queue:
    return Holdfast().queue("Q")
