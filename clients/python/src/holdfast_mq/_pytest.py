"""The pytest plugin."""

from collections.abc import Iterator

import pytest

from .testing import TestClient, TestNode


@pytest.fixture
def holdfast() -> Iterator[TestClient]:
    """Keep the jobs of every Holdfast client in memory. `enqueued(task)` lists them, and `drain()` runs them."""
    with TestClient() as client:
        yield client


@pytest.fixture
def holdfast_node() -> Iterator[TestNode]:
    """Connect every Holdfast client to a real, empty node. Run its jobs in a block of `with queue.worker()`."""
    with TestNode() as node:
        yield node
