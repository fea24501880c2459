"""The cases of testenv/clients/celery_cases_test.go. Each has a node of its own, and starts the workers that it needs."""

# mypy: disable-error-code="untyped-decorator"

import contextlib
import functools
import json
import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest import mock

from celery import Celery, chord, group
from celery_app import app, crash, divide, fails, hold, note, record, rejected, repeat, total, until
from kombu.exceptions import OperationalError

from holdfast_mq.celery._broker import Link


@app.task(name="early", acks_late=False, ignore_result=False, track_started=True)
def early(name: str) -> str:
    hold(name)
    return name


@app.task(name="hesitate", bind=True, ignore_result=False)
def hesitate(self: Any, name: str) -> None:
    hold(name)
    raise self.retry(countdown=3600)


@app.task(
    name="confirm",
    bind=True,
    ignore_result=False,
    max_retries=None,
    autoretry_for=(KeyError,),
    retry_on_worker_lost=True,
    default_retry_delay=0.1,
)
def confirm(self: Any, name: str, left: int = 2, padding: str = "") -> int:
    """Retry in the way that the name asks for."""
    record("start", name)
    again = {"args": [name, left - 1, padding], "countdown": 0.2}
    if name == "auto" and not self.request.retries:
        raise KeyError(name)
    if name == "killed" and not self.request.retries:
        crash()
    if not left or name in ("auto", "killed"):
        record("end", name)
        return len(padding)
    if name == "replace":
        raise self.replace(confirm.s(name, left - 1).set(headers=self.request.headers))
    if name == "quiet":
        self.retry(throw=False, **again)
        return -1
    raise self.retry(exc=ValueError(f"{left} left"), **again | {"countdown": 0 if name == "often" else 0.2})


@app.task(name="retry_and_hold", bind=True, acks_late=False)
def retry_and_hold(self: Any) -> None:
    if self.request.retries:
        record("end", "retried")
    else:
        self.retry(countdown=3600, throw=False)
        hold("first")


@app.task(name="repaired", ignore_result=False)
def repaired(name: str) -> int:
    """Fail until there is a file with this name."""
    record("start", name)
    Path(name).stat()
    return 1


@app.task(name="complain")
def complain(request: Any, error: Exception, traceback: object) -> None:
    record("failed", request.id)


@app.task(name="poll", bind=True, acks_late=False, ignore_result=False)
def poll(self: Any, left: int) -> None:
    """Send itself twice, and then retry once, which fails."""
    record("start", f"{left}.{self.request.retries}")
    if left and not self.request.retries:
        for _ in range(2):
            poll.apply_async([left - 1], headers=self.request.headers)
        raise self.retry(countdown=0)
    raise ValueError(left)


@app.task(name="leak", ignore_result=False)
def leak() -> None:
    raise ValueError("postgres://shop:hunterhunter@db/orders", {"code": 7, "password": "hunterhunter"}, "sk_42")


@contextlib.contextmanager
def worker(*flags: str) -> Iterator[subprocess.Popen[bytes]]:
    """Run a worker, whose `hold` tasks wait for the file `release`."""
    command = [sys.executable, "-m", "celery", "-q", "-A", "celery_cases", "worker", "--without-mingle", *flags]
    with subprocess.Popen(command, env={**os.environ, "WORKER": "release"}) as process:
        try:
            yield process
        except BaseException:
            process.kill()
            raise
        process.terminate()


def runs(event: str) -> list[str]:
    """Return the names of the tasks that have recorded an event, in order."""
    return [line.split()[1] for line in Path("runs").read_text().splitlines() if line.startswith(f"{event} ")]


def holdfast(*args: str) -> str:
    return subprocess.check_output(["holdfast", *args], text=True)


def stored(queue: str = "CELERY") -> int:
    return len(json.loads(holdfast("job", "ls", queue, "--json"))["jobs"])


def elsewhere(code: str) -> None:
    """Run code in a process that has not sent any task."""
    subprocess.run([sys.executable, "-c", f"from celery_cases import *; {code}"], check=True)


def priorities() -> None:
    rejected("0 to 9, not 10", priority=10)
    app.amqp.queues.add("capped", max_priority=5)
    for priority in (1, 5, 200):
        note.apply_async([priority, 1], queue="capped", priority=priority)
    with worker("-P", "solo", "-Q", "capped"):
        until(lambda: len(runs("end")) == 3)
    assert runs("start")[:2] == ["5", "200"], runs("start")


def cancelled_results() -> None:
    """No worker runs, so only the jobs show what has become of the tasks."""
    places: dict[str, Any] = {"plain": {}, "adhoc": {"queue": "adhoc"}, "tenant": {"headers": {"holdfast_tenant": "acme"}}}
    results = [divide.apply_async([1, 1], task_id=name, **options) for name, options in places.items()]
    assert [result.state for result in results] == ["PENDING"] * 3
    holdfast("job", "cancel", "CELERY", "1")
    holdfast("job", "cancel", "CELERY", "2")
    holdfast("job", "cancel", "ADHOC", "1")
    elsewhere(f"assert [app.AsyncResult(name).state for name in {list(places)}] == ['REVOKED'] * 3")
    fails(results[0], "TaskRevokedError", 0.01)
    results[1].forget()
    assert app.AsyncResult("adhoc").state == "PENDING"
    expiring = Celery(backend="holdfast://", set_as_current=False, changes={"result_expires": 1})
    until(lambda: expiring.AsyncResult("plain").state == "PENDING")

    other = Celery(set_as_current=False, changes={"broker_transport_options": {"queue_prefix": "shop-"}})
    other.send_task("divide", task_id="foreign")
    holdfast("job", "cancel", "SHOP-CELERY", "foreign")
    assert app.AsyncResult("foreign").state == "PENDING"

    canvases = {
        "head": divide.s(1, 1).set(task_id="head") | divide.s(1),
        "member": group(divide.s(1, 1).set(task_id="member")),
        "part": chord([divide.s(1, 1).set(task_id="part"), divide.s(1, 1)], repeat.s(1)),
    }
    for name, canvas in canvases.items():
        result = canvas.delay()
        cancel = threading.Timer(0.1, holdfast, ["job", "cancel", "CELERY", name])
        cancel.start()
        fails(result, "TaskRevokedError")
        cancel.join()


def lost_results() -> None:
    holdfast("queue", "add", "CELERY", "--ack-wait", "2s", "--max-attempts", "2")
    holdfast("queue", "add", "ONCE", "--ack-wait", "2s", "--max-attempts", "1")
    results = [early.delay("early"), hold.apply_async(["late"], queue="once", ignore_result=False)]
    with worker("-P", "threads", "-c", "2", "-Q", "celery,once") as victim:
        until(lambda: len(runs("start")) == 2 and "without acks_late" in holdfast("job", "info", "CELERY", "1"))
        victim.kill()
    with worker("-P", "threads", "-c", "3", "-Q", "celery,once"):
        for result in results:
            fails(result, "WorkerLostError")
        holdfast("queue", "redrive", "CELERY")
        running = early.apply_async(["running"], task_id="running")
        until(lambda: len(runs("start")) == 4)
        holdfast("job", "cancel", "CELERY", "running")
        assert running.state == "STARTED"
        Path("release").touch()
        assert app.AsyncResult(results[0].id).get(timeout=60) == "early"
        assert running.get(timeout=60) == "running"


def duplicate_results() -> None:
    def unique(name: str, task_id: str, number: int = 0) -> Any:
        return divide.s(number, 1).set(task_id=task_id, headers={"holdfast_unique": name})

    results = [unique("a", name, number).delay() for number, name in enumerate(["first", "second", "first"], 1)]
    assert results[1].state == "PENDING"
    results.append(unique("a", "pickled").apply_async(serializer="pickle"))
    fails((unique("a", "head") | divide.s(1)).delay(), "head is a duplicate of first")
    joined = chord([unique("a", "part"), divide.s(1, 1)])(repeat.s(1))
    dropped = [unique("b", name).delay() for name in ("cancelled", "dropped")][1]
    holdfast("job", "cancel", "CELERY", "cancelled")
    fails(dropped, "TaskRevokedError")
    elsewhere(
        "app.conf.result_backend = 'cache+memory://'; "
        "fails(divide.apply_async([0, 1], headers={'holdfast_unique': 'a'}), 'is a duplicate of first')"
    )
    with worker("-P", "solo"):
        assert app.ResultSet(results[:2]).get(timeout=60) == [1, 1]
        assert [result.get(timeout=60) for result in results[2:]] == [1, 1]
        fails(app.AsyncResult(joined.id), "part is a duplicate of first")
    for name, original in ("ping", "pong"), ("pong", "ping"):  # as after both IDs were used twice
        app.backend.store_duplicate(name, original, 0)
    fails(app.AsyncResult("ping"), "TimeoutError", 0.01)
    elsewhere("assert app.AsyncResult('second').result == app.AsyncResult('second').get(timeout=0.01) == 1")


def revokes() -> None:
    """No worker runs while another process revokes the tasks."""
    later = divide.s(1, 1).set(countdown=3600)
    later.apply_async(task_id="plain")
    later.apply_async(task_id="adhoc", queue="adhoc")
    later.apply_async(task_id="tenant", headers={"holdfast_tenant": "acme"})
    later.apply_async(task_id="command")
    later.apply_async(task_id="kept")
    for name in ("spring", "spring-2"):
        stamped = later.clone().set(task_id=name)
        stamped.stamp(campaign=name)
        stamped.delay()
    joined = chord([repeat.s("x" * 5000, 1).set(task_id="large"), divide.s(1, 1)])(repeat.s(1))
    chained = (later.clone().set(task_id="head") | divide.s(1)).delay()
    elsewhere(
        "app.control.revoke(['plain', 'adhoc', 'tenant', 'unknown', 'large', 'head']); "
        "app.control.revoke_by_stamped_headers({'campaign': 'spring'})"
    )
    subprocess.run([sys.executable, "-m", "celery", "-A", "celery_cases", "control", "-t", "0.1", "revoke", "command"])
    assert (stored(), stored("ADHOC")) == (3, 0)
    assert [app.AsyncResult(name).state for name in ("kept", "spring-2", "spring")] == ["PENDING", "PENDING", "REVOKED"]
    fails(app.AsyncResult(chained.id), "TaskRevokedError")
    with worker("-P", "solo"):
        fails(app.AsyncResult(joined.id), "ChordError")

    holdfast("queue", "add", "BARE", "--no-history")
    later.apply_async(queue="bare").revoke()
    assert stored("BARE") == 0


def revokes_of_running_tasks() -> None:
    """Workers forget these revokes: the first is killed, and the second only has to store its retries."""
    holdfast("queue", "add", "CELERY", "--ack-wait", "2s")
    interrupted = hold.apply_async(["interrupted"], ignore_result=False)
    with worker("-P", "solo") as victim:
        until(lambda: runs("start"))
        victim.kill()
    interrupted.revoke()
    with worker("-c", "3"):
        results = [hesitate.delay("plain"), hesitate.apply_async(["keyed"], headers={"holdfast_key": "k"})]
        finishing = early.delay("finishing")
        until(lambda: len(runs("start")) == 4)
        app.ResultSet([*results, finishing]).revoke()
        Path("release").touch()
        for result in [interrupted, *results]:
            fails(result, "TaskRevokedError")
        assert finishing.get(timeout=60) == "finishing"
    assert stored() == 0 and runs("start").count("interrupted") == 1


def permissions() -> None:
    """The users are those of testdata/celery.conf. `old` lacks the subjects for jobs, and `new` has those of the guide."""
    url = os.environ["CELERY_BROKER_URL"]
    for name in ("first", "second"):
        divide.apply_async([1, 1], task_id=name)
    app.backend.mark_as_done("creates the stream", None)
    holdfast("job", "cancel", "CELERY", "first")
    os.environ["CELERY_BROKER_URL"] = url.replace("//", "//old:old@")
    elsewhere("assert app.AsyncResult('first').state == 'PENDING'; revoke_is_denied()")
    os.environ["CELERY_BROKER_URL"] = url.replace("//", "//new:new@")
    elsewhere("assert app.AsyncResult('first').state == 'REVOKED'; app.control.revoke(['unknown', 'second'])")
    assert stored() == 0


def revoke_is_denied() -> None:
    try:
        app.control.revoke("second")
    except OperationalError as error:
        assert "allow this user to publish to $JS.API.JOB.INFO.CELERY" in str(error), error
    else:
        raise AssertionError("the revoke has cancelled nothing, and has not failed")


def keyed_retries(pool: str, acks_late: bool) -> None:
    """Each key has a task that retries, and then one that must not pass it. `often` exceeds the queue's attempts."""
    holdfast("queue", "add", "CELERY", "--max-attempts", "3")
    os.environ["SETTINGS"] = json.dumps({"task_acks_late": acks_late, "worker_lost_wait": 0.1})
    padding = "ü\n" * 80_000
    cases: dict[str, list[Any]] = {"plain": [], "auto": [], "quiet": [], "replace": [], "often": [5], "large": [2, padding]}
    if pool == "prefork":
        cases["killed"] = []
    for name, args in cases.items():
        headers = {"holdfast_key": name, "holdfast_tenant": "acme"}
        confirm.apply_async([name, *args], task_id=name, headers=headers)
        note.apply_async([f"{name}-shipped"], headers=headers)
    with worker("-P", pool, "-c", "2"):
        until(lambda: len(runs("end")) == 2 * len(cases))
    for name in cases:
        assert [run for run in runs("end") if run.startswith(name)] == [name, f"{name}-shipped"], runs("end")
    assert (runs("start").count("plain"), runs("start").count("often")) == (3, 6), runs("start")
    assert app.AsyncResult("large").get(timeout=60) == len(padding)
    info = holdfast("job", "info", "CELERY", "1")
    assert all(text in info for text in ("done", "ValueError: 2 left", "ValueError: 1 left")), info
    assert stored() == 0


def keyed_retry_of_a_lost_worker() -> None:
    holdfast("queue", "add", "CELERY", "--ack-wait", "2s")
    retry_and_hold.apply_async(headers={"holdfast_key": "k"})
    note.apply_async(["shipped"], headers={"holdfast_key": "k"})
    with worker("-P", "solo") as victim:
        until(lambda: runs("start"))
        victim.kill()
    with worker("-P", "solo"):
        until(lambda: "the retry waits" in holdfast("job", "info", "CELERY", "1"))
        assert runs("start") == ["first"]
        holdfast("job", "run", "CELERY", "1")
        until(lambda: len(runs("end")) == 2)
    assert runs("end") == ["retried", "shipped"]


def redriven_chords() -> None:
    """Each chord has two members that fail. The one that has reported the failure is repaired first."""

    def members(name: str) -> list[Any]:
        return [divide.s(40, 1), *(repaired.s(f"{name}{n}").set(task_id=f"{name}{n}") for n in (1, 2))]

    def redrive(task_id: str) -> None:
        Path(task_id).touch()
        until(lambda: task_id in holdfast("queue", "dead", "CELERY", "--json"))
        holdfast("queue", "redrive", "CELERY", "--id", task_id)
        until(lambda: app.AsyncResult(task_id).successful())

    plain = chord(members("a"))(repeat.s(1).set(task_id="plain").on_error(complain.s()))
    chord(members("b"))(group(total.s().set(task_id="grouped"), total.s()))
    with worker("-P", "solo"):
        fails(app.AsyncResult(plain.id), "ChordError")
        fails(app.AsyncResult("grouped"), "FileNotFoundError")
        for task_id in ("a2", "a1", "b2", "b1"):
            redrive(task_id)
        until(lambda: app.AsyncResult(plain.id).successful() and len(runs("total")) == 2)
        assert app.AsyncResult(plain.id).result == [40, 1, 1]
        assert (runs("total"), runs("failed")) == (["42", "42"], ["plain"])

        frozen = chord([repaired.s("c"), repaired.s("a1")], repeat.s(1))
        callback_id = frozen.freeze().id
        frozen.delay()
        fails(app.AsyncResult(callback_id), "ChordError")
        until(lambda: stored() == 0)
        frozen.body.link_error(complain.s())
        frozen.delay()
        until(lambda: runs("failed") == ["plain", callback_id])


def repeated_member() -> None:
    """A worker is lost between the callback and the chord's end. The server soon forgets the IDs of publishes."""
    holdfast("queue", "add", "CELERY")
    with app.connection_for_write() as connection:
        ask = functools.partial(connection.default_channel._stream_request, "celery")
        ask("UPDATE", ask("INFO", {})["config"] | {"duplicate_window": 100_000_000})
    callback = group(total.s(), total.s())
    callback.freeze()
    app.backend.set_chord_size("chord", 1)
    request = SimpleNamespace(id="member", group="chord", group_index=0, chord=json.loads(json.dumps(callback)))
    store = Link.store

    def store_and_die(*args: Any) -> None:
        store(*args)
        raise SystemExit

    with mock.patch.object(Link, "store", store_and_die), contextlib.suppress(SystemExit):
        app.backend.on_chord_part_return(request, "SUCCESS", 42)
    with worker("-P", "solo"):
        until(lambda: runs("total"))
        app.backend.on_chord_part_return(request, "SUCCESS", 42)
        until(lambda: stored() == 0)
    assert runs("total") == ["42", "42"]


def purged_results() -> None:
    """A removal reads as cancelled to every process. A permanent purge of the whole queue leaves no records."""
    elsewhere("divide.apply_async([1, 1], task_id='kept')")
    holdfast("queue", "purge", "CELERY", "--force")
    assert app.AsyncResult("kept").state == "REVOKED"
    app.AsyncResult("kept").forget()
    assert app.AsyncResult("kept").state == "PENDING"
    elsewhere("divide.apply_async([1, 1], task_id='seen')")
    assert app.AsyncResult("seen").state == "PENDING"
    sent, removed = divide.delay(1, 1), divide.apply_async([1, 1], queue="removed")
    ignored = note.delay("ignored")
    holdfast("queue", "purge", "CELERY", "--force", "--everything", "--permanent")
    holdfast("queue", "rm", "REMOVED", "--force", "--permanent")
    for task_id in ("seen", sent.id, removed.id):
        assert app.AsyncResult(task_id).state == "REVOKED", task_id
        fails(app.AsyncResult(task_id), "purged")
    sent.forget()
    holdfast("queue", "add", "BARE", "--no-history")
    bare = divide.apply_async([1, 1], queue="bare")
    holdfast("job", "cancel", "BARE", "1")
    assert [app.AsyncResult(result.id).state for result in (sent, ignored, bare)] == ["PENDING"] * 3


def unique_tasks() -> None:
    """Tasks are acknowledged early, as by default."""
    holdfast("queue", "add", "CELERY", "--ack-wait", "2s")
    result = early.apply_async(["killed"], headers={"holdfast_unique": "u"})
    with worker("-P", "solo") as victim:
        until(lambda: runs("start") and "without acks_late" in holdfast("job", "info", "CELERY", "1"))
        victim.kill()
    with worker("-P", "solo"):
        fails(result, "WorkerLostError")
        for headers in ({}, {"holdfast_key": "k"}):
            Path("runs").write_text("")
            fails(poll.apply_async([2], headers={"holdfast_unique": "u", **headers}), "ValueError")
            until(lambda: stored() == 0)
            assert sorted(runs("start")) == ["0.0", "1.0", "1.1", "2.0", "2.1"], runs("start")


def secrets() -> None:
    os.environ["SETTINGS"] = json.dumps({"broker_transport_options": {"secret_patterns": [r"sk_\d+"]}})
    result = leak.delay()
    joined = chord([leak.s()])(repeat.s(1))
    with worker("-P", "solo", "-f", "log"):
        error = result.get(timeout=60, propagate=False)
        fails(app.AsyncResult(joined.id), "shop:***@db")
    assert type(error) is ValueError, error
    assert "postgres://shop:***@db/orders" in result.traceback and "hunterhunter" not in result.traceback
    assert repr(error) == repr(ValueError("postgres://shop:***@db/orders", {"code": 7, "password": "***"}, "***"))
    assert "hunterhunter" not in holdfast("job", "info", "CELERY", result.id, "--json")

    settings = {"result_serializer": "pickle", "result_accept_content": ["pickle"]}
    backend = Celery(backend="holdfast://", set_as_current=False, changes=settings).backend
    backend.mark_as_failure("pickled", ValueError(OSError("password=hunter2")))
    assert b"hunter2" not in backend.get(backend.get_key_for_task("pickled"))
    assert type(backend.get_result("pickled")) is ValueError
