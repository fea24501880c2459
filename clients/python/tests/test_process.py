"""What a worker's process inherits at its start, and what it waits for at its exit."""

import asyncio
import contextvars
import math
import os
import queue
import socket
import socketserver
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from holdfast_mq._supervisor._launch import start_environment
from holdfast_mq._worker._context import RunContexts
from holdfast_mq._worker._exit import _await_pending_work, is_idle


def looks_idle(function: Callable[[], object], innermost: str, release: Callable[[], object]) -> bool:
    thread = threading.Thread(target=function, daemon=True)
    thread.start()
    deadline = time.monotonic() + 120
    while (frame := sys._current_frames()[thread.ident]).f_code.co_name != innermost:
        assert time.monotonic() < deadline
        time.sleep(0.001)
    idle = is_idle(frame)
    release()
    thread.join()
    return idle


def test_threads_that_only_wait_for_new_work_are_idle() -> None:
    with socketserver.TCPServer(("127.0.0.1", 0), socketserver.BaseRequestHandler) as server:
        assert looks_idle(lambda: server.serve_forever(0.01), "select", server.shutdown)
    with socket.create_server(("127.0.0.1", 0)) as port:
        address = port.getsockname()
        assert looks_idle(lambda: port.accept()[0].close(), "accept", lambda: socket.create_connection(address).close())
    items: queue.Queue[None] = queue.Queue()
    assert looks_idle(items.get, "wait", lambda: items.put(None))


def test_a_timer_is_pending_work() -> None:
    timer = threading.Timer(3600, print)
    assert not looks_idle(timer.run, "wait", timer.cancel)


@pytest.mark.parametrize("has_timer", [False, True])
def test_an_event_loop_is_idle_if_it_only_has_a_server(has_timer: bool) -> None:
    loop = asyncio.new_event_loop()
    server = loop.run_until_complete(asyncio.start_server(print, "127.0.0.1", 0))
    if has_timer:
        loop.call_later(3600, print)
    assert looks_idle(loop.run_forever, "select", lambda: loop.call_soon_threadsafe(loop.stop)) != has_timer
    server.close()
    loop.close()


def test_a_wrapper_is_found_without_proc(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTHONPATH", "/app")
    monkeypatch.setattr(sys, "path", ["/agent", "/app", *sys.path, "/site-packages"])
    for directory, paths in [("/agent", ["/agent", "/app"]), ("/app", ["/app"]), ("/site-packages", ["/app"])]:
        monkeypatch.setitem(sys.modules, "sitecustomize", SimpleNamespace(__file__=f"{directory}/sitecustomize.py"))
        with patch.object(Path, "read_bytes", side_effect=FileNotFoundError):
            assert start_environment()["PYTHONPATH"].split(os.pathsep) == paths


def test_a_failure_for_lack_of_the_starting_context_names_the_variable(caplog: pytest.LogCaptureFixture) -> None:
    user, other, flask = (contextvars.ContextVar(name) for name in ("user", "other", "flask.app_ctx"))
    contexts = RunContexts()
    contextvars.Context().run(lambda: (user.set("ada"), flask.set("shop"), contexts.capture()))
    for variable in (other, user):
        with pytest.raises(LookupError) as failure:
            contexts.new().run(variable.get)
        contexts.explain(failure.value)
    contexts.explain(RuntimeError("Working outside of application context."))
    assert [text.split()[7] for text in caplog.messages if "set it in the handler" in text] == ["user,", "flask.app_ctx,"]


def test_the_exit_names_the_threads_that_it_waits_for(caplog: pytest.LogCaptureFixture) -> None:
    joined = threading.Event()

    def beat() -> None:
        while "heartbeat" not in caplog.text and time.monotonic() < deadline:
            time.sleep(0.01)
        joined.set()

    deadline = time.monotonic() + 30
    threading.Thread(target=beat, name="heartbeat").start()
    assert _await_pending_work(joined, lambda: math.inf)
    assert len(caplog.messages) == 1 and "make them daemons" in caplog.text


def test_the_import_loads_neither_the_worker_nor_nats() -> None:
    code = """
import sys
from holdfast_mq import Holdfast
names = {"nats", "http.server", "holdfast_mq._worker._engine", "holdfast_mq._workflow._rules"}
queue = Holdfast().queue("Q")
queue.workflow("t")(lambda job: None)
assert not names & sys.modules.keys(), names & sys.modules.keys()
queue.worker()  # a deploy may replace the files while it runs
assert names - sys.modules.keys() == {"http.server"}, names - sys.modules.keys()
"""
    subprocess.run([sys.executable, "-c", code], env=os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}, check=True)
