"""How a test node finds its server. The tests with a real one are in testenv/clients."""

import os
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from holdfast_mq import Holdfast, HoldfastError
from holdfast_mq._testing._node import find_binary
from holdfast_mq.testing import TestNode


@pytest.fixture(autouse=True)
def no_server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("HOLDFAST_BINARY", raising=False)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setitem(sys.modules, "holdfast_mq_server", None)


def install(directory: Path, script: str) -> Path:
    path = directory / "holdfast"
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o700)
    return path


def test_the_variable_precedes_the_package_and_the_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(HoldfastError, match="not installed; install the package holdfast-mq-server"):
        find_binary()
    on_path = install(tmp_path, "")
    assert find_binary() == str(on_path)
    monkeypatch.setitem(sys.modules, "holdfast_mq_server", SimpleNamespace(binary_path=lambda: "packaged"))
    assert find_binary() == "packaged"
    monkeypatch.setenv("HOLDFAST_BINARY", str(tmp_path / "missing"))
    with pytest.raises(HoldfastError, match=r"No such file.*missing.*HOLDFAST_BINARY"), TestNode():
        pass


@pytest.mark.parametrize(
    ("script", "message"),
    [
        ("echo 'holdfast: no space left on device' >&2; exit 1", "did not start: holdfast: no space left on device"),
        ("echo hello; read line", "printed b'hello"),
    ],
)
def test_a_failed_start_names_its_cause_and_changes_nothing(tmp_path: Path, script: str, message: str) -> None:
    install(tmp_path, script)
    variables = dict(os.environ)
    with pytest.raises(HoldfastError, match=message), TestNode():
        pass
    assert (dict(os.environ), Holdfast._redirect) == (variables, None)
