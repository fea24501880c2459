"""The parts of a worker that need no server: hooks, the probe, signals, flags and the guard of the event loop."""

import argparse
import asyncio
import contextlib
import os
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from http.client import HTTPConnection
from pathlib import Path

import pytest

from holdfast_mq import Holdfast, Queue
from holdfast_mq._supervisor._flags import add_flags
from holdfast_mq._supervisor._reload import Sources
from holdfast_mq._transport._lease import Cause, Lease
from holdfast_mq._worker import _health
from holdfast_mq._worker._health import Health
from holdfast_mq._worker._loop import LoopGuard
from holdfast_mq.errors import InvalidError


def test_hooks_surround_the_worker_and_a_failed_stop_hook_skips_no_other(queue: Queue) -> None:
    calls: list[str] = []
    queue.task("t")(lambda: None)
    queue.on_start(lambda: calls.append("start"))
    queue.on_stop(lambda: calls.append("last"))
    queue.on_stop(lambda: 1 / 0)
    queue.on_stop(lambda: calls.append("stop"))
    with queue.worker():
        assert calls == ["start"]
    assert calls == ["start", "stop", "last"]


def test_workers_share_the_loop_of_the_process_or_use_that_of_async_with(queue: Queue) -> None:
    loops: list[asyncio.AbstractEventLoop] = []

    async def note() -> None:
        loops.append(asyncio.get_running_loop())

    async def embed() -> None:
        async with queue.worker():
            await note()

    for each in (queue, Holdfast().queue("OTHER")):
        each.task("t")(note)
        each.on_stop(each.on_start(note))
        with each.worker():
            pass
    asyncio.run(embed())
    assert loops == [loops[0]] * 4 + [loops[5]] * 3 and loops[0] is not loops[5]


def test_a_hook_that_would_not_run_is_rejected(queue: Queue) -> None:
    def lifespan() -> Iterator[None]:
        yield

    for hook, cause in [(lifespan, "yield"), (contextlib.contextmanager(lifespan), "yield"), (abs, "without arguments")]:
        with pytest.raises(InvalidError, match=cause):
            queue.on_start(hook)


def test_the_probe_combines_the_checks_of_an_address(caplog: pytest.LogCaptureFixture) -> None:
    def get(path: str) -> tuple[int, bytes]:
        with contextlib.closing(HTTPConnection("127.0.0.1", port)) as connection:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().strip()

    caplog.set_level("INFO")
    close = _health.serve("127.0.0.1:0", Health)
    port = next(int(text.rpartition(":")[2]) for text in caplog.messages if "listens" in text)
    with socket.create_connection(("127.0.0.1", port)):  # a silent client delays no other
        close_second = _health.serve("127.0.0.1:0", lambda: Health("no leader"))
        assert (get("/readyz"), get("/livez?verbose"), get("/")[0]) == ((503, b"no leader"), (200, b"ok"), 404)
        close_second()
        assert get("/readyz") == (200, b"ok")
    for address, cause in [(f"127.0.0.1:{port}", "cannot listen"), ("8080", "HOST:PORT"), (":99999", "HOST:PORT")]:
        with pytest.raises(InvalidError, match=cause):
            _health.serve(address, Health)
    close()


SIGNALLED = """
import atexit, signal, sys, threading
from concurrent.futures import ThreadPoolExecutor
from holdfast_mq._worker import _signals

_signals.REPEAT_TIME, _signals.HANDLED_EXIT_TIME = 3600, 0
signal.signal(signal.SIGTERM, lambda *_: sys.exit(print("handler")))
atexit.register(print, "atexit")
forever = threading.Event().wait
exec(sys.argv[1])
with _signals.StopSignals(lambda: print("stop"), lambda: print("hurry")):
    signal.raise_signal(signal.SIGTERM)
    signal.raise_signal(signal.SIGTERM)
    print("drained")
signal.raise_signal(signal.SIGTERM)
print("after")
"""


@pytest.mark.parametrize(
    "linger",
    [
        "threading.Thread(target=forever).start()",
        "t = threading.Thread(target=ThreadPoolExecutor().submit, args=[forever], daemon=True); t.start(); t.join()",
    ],
)
def test_a_signal_ends_the_process_after_the_drain_and_the_code_of_the_application(linger: str) -> None:
    env = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}
    result = subprocess.run([sys.executable, "-c", SIGNALLED, linger], env=env, capture_output=True, text=True, timeout=120)
    assert (result.returncode, result.stdout.split()) == (0, ["stop", "drained", "handler", "after", "atexit"])
    assert "threads still run" in result.stderr


def test_a_blocked_loop_harms_only_the_job_that_blocks_it() -> None:
    returned: list[Lease] = []
    guard, blocking, release = LoopGuard("Q", returned.extend), threading.Event(), threading.Event()
    long, short, culprit, unstarted = leases = [Lease(("q.t", b"$JS.ACK.Q.w.1.7.1.0.0", {}, b""), 0) for _ in range(4)]

    async def run(lease: Lease) -> bool:
        if not guard.enter(lease):
            return False
        if lease is culprit:
            blocking.set()
            release.wait(120)
        await asyncio.to_thread(release.wait, 120)
        await guard.leave(lease)
        return True

    for lease, timeout in zip(leases, [3600, 5, 5, 3600], strict=True):
        lease.timeout = timeout
        guard.expect(lease)
    runs = [asyncio.run_coroutine_threadsafe(run(lease), guard.loop) for lease in leases]
    assert blocking.wait(120)
    times = {}
    for tenths in range(210):
        culprit.abandoned = tenths >= 200
        guard.check(tenths / 10)
        assert bool(guard.hung) == culprit.abandoned
        while returned:
            returned[-1].outcome = b"returned"
            times[returned.pop()] = tenths / 10
    capacity = guard.capacity()
    release.set()
    assert (times, capacity) == ({unstarted: 1.1, short: 4.6, long: 20}, 0)
    assert [run.result(120) for run in runs] == [True, True, True, False]
    guard.check(21)
    assert (guard.hung, guard.capacity()) == (None, 1)


def test_the_threads_of_a_cancelled_handler_keep_its_run_open_and_starve_no_other() -> None:
    guard, release = LoopGuard("Q", print), threading.Event()

    async def run(lease: Lease, cancelled: threading.Event) -> None:
        guard.enter(lease)
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.to_thread(lambda: (lease.stop(Cause.TIMEOUT), release.wait(120)))
        cancelled.set()
        await guard.leave(lease)

    runs = []
    for _ in range(40):  # more than the threads of a default executor
        lease, cancelled = Lease(("q.t", b"", {}, b""), 0), threading.Event()
        lease.timeout = 1
        guard.expect(lease)
        runs.append(asyncio.run_coroutine_threadsafe(run(lease, cancelled), guard.loop))
        assert cancelled.wait(60)
    assert not any(run.done() for run in runs)
    release.set()
    for each in runs:
        each.result(120)


def test_flags_reject_values_that_would_be_misread(capsys: pytest.CaptureFixture[str]) -> None:
    add_flags(parser := argparse.ArgumentParser())
    for text, size in [("512MiB", 512 << 20), ("1.5Gi", 3 << 29), ("2GB", 2 << 30), ("200 m", 200_000_000)]:
        assert parser.parse_args(["--max-memory", text]).max_memory == size
    for flags, cause in [
        ("--max-memory 200000", "a unit"),
        ("--max-jobs 0", "at least 1"),
        ("--burst --reload", "not allowed"),
    ]:
        with pytest.raises(SystemExit):
            parser.parse_args(flags.split())
        assert cause in capsys.readouterr().err


def test_reload_sees_only_the_sources_of_the_application(tmp_path: Path) -> None:
    for name in ("read.py", "edited.py", "removed.py"):
        (tmp_path / name).touch()
    sources = Sources([str(tmp_path)])
    (tmp_path / "read.py").read_text()
    (tmp_path / "removed.py").unlink()
    for name in ("edited.py", "shop/new.py", "notes.txt", ".#edited.py", ".git/a.py", "env/pyvenv.cfg", "env/lib/a.py"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text("pass")
    assert sources.poll() == [str(tmp_path / name) for name in ("edited.py", "removed.py", "shop/new.py")]


def test_the_probe_of_a_failed_worker_does_not_stay_live(queue: Queue) -> None:
    queue.task("t")(lambda: None)
    queue.on_start(lambda: 1 / 0)
    with pytest.raises(ZeroDivisionError), queue.worker(health_listen="127.0.0.1:0", keep_health_port=True):
        pass
    assert not _health._listeners
