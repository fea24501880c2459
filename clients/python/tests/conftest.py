import importlib.util
import io
import logging
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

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


@pytest.fixture(scope="session")
def releases(tmp_path_factory: pytest.TempPathFactory) -> list[Any]:
    """Return the libraries of 0.4.0 and 0.5.0, from the git history."""
    libraries, log = [], logging.getLogger("holdfast_mq")
    filters = list(log.filters)
    for commit in ("57e384f0", "c63cfddc"):
        name, directory = f"holdfast_mq_{commit}", tmp_path_factory.mktemp(commit)
        command = ["git", "archive", f"{commit}:clients/python/src/holdfast_mq"]
        archive = subprocess.run(command, cwd=Path(__file__).parents[3], stdout=subprocess.PIPE)
        assert not archive.returncode, "if this clone is shallow, run `git fetch --unshallow`"
        with tarfile.open(fileobj=io.BytesIO(archive.stdout)) as files:
            for member in files:
                if "/" not in member.name and (file := files.extractfile(member)):
                    (directory / member.name).write_bytes(file.read())
        spec = importlib.util.spec_from_file_location(name, directory / "__init__.py")
        assert spec and spec.loader
        sys.modules[name] = importlib.util.module_from_spec(spec)
        spec.loader.exec_module(sys.modules[name])
        importlib.import_module(f"{name}.testing")
        libraries.append(sys.modules[name])
    log.filters = filters  # each copy adds its own
    return libraries
