"""The pytest plugin."""

from collections.abc import Iterator

import pytest

from .testing import TestClient


@pytest.fixture
def holdfast() -> Iterator[TestClient]:
    """Keep the jobs of every Holdfast client in memory. `enqueued(task)` lists them, and `drain()` runs them."""
    with TestClient() as client:
        yield client
