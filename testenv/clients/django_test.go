package clients

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

const djangoTasks = `

@task(takes_context=True, priority=100)
async def flaky(context, failures):
    if context.attempt <= failures:
        raise KeyError(f"attempt {context.attempt}")
    return context.attempt


import asyncio, os, threading
from asgiref.sync import sync_to_async

loops = []

async def open_pool():
    loops.append(asyncio.get_running_loop())

def close_pool():
    print("closing the pool")

@task
async def pooled():
    assert loops == [asyncio.get_running_loop()]
    assert (await sync_to_async(threading.current_thread)()).name.startswith("holdfast-DEFAULT"), "the thread of the ORM"
    return os.getpid()

from django.tasks.signals import task_finished

def announce(task_result, **_):
    with open(task_result.id, "w") as file:
        file.write(task_result.status)

task_finished.connect(announce)

@task(takes_context=True)
def padded(context, size):
    return [context.task_result.enqueued_at.timestamp(), "x" * size if size else float("nan")]
`

const djangoPrelude = `
import contextlib, datetime, time
from django.db import connection, transaction
from django.tasks.exceptions import TaskResultDoesNotExist
from django.utils import timezone
from shop.tasks import flaky, greet, padded, pooled

def finished(result):
    while not result.is_finished:
        time.sleep(0.05)
        result.refresh()
    return result

def exists(result_id):
    with contextlib.suppress(TaskResultDoesNotExist):
        return bool(greet.get_result(result_id))
    return False

with contextlib.suppress(KeyError), transaction.atomic():
    rolled_back = greet.enqueue("rolled back")
    raise KeyError
with transaction.atomic():
    committed = greet.enqueue("committed")
assert exists(committed.id) and not exists(rolled_back.id) and not exists("nonsense")
`

const djangoResults = `
assert finished(committed).return_value == "Hello, committed"
assert committed.enqueued_at <= committed.started_at <= committed.finished_at and committed.attempts == 1, committed

failed = finished(flaky.enqueue(failures=1))
[error] = failed.errors
assert failed.status == "FAILED" and error.exception_class is KeyError and "shop/tasks.py" in error.traceback, failed
assert (fetched := flaky.get_result(failed.id)).kwargs == {"failures": 1} and fetched.task.priority == 100, fetched

from holdfast_mq.errors import ResultLostError
for size, is_lost in (5_000_000, True), (0, True), (70_000, False):
    result = finished(padded.enqueue(size))
    assert result.status == open(result.id).read() == "SUCCESSFUL", result.errors
    try:
        assert result.return_value and not is_lost, size
    except ResultLostError:
        assert is_lost, size
assert abs(result.return_value[0] - result.enqueued_at.timestamp()) < 0.002, result.enqueued_at

tomorrow = timezone.now() + datetime.timedelta(days=1)
later = greet.get_result(greet.using(run_after=tomorrow, priority=-1).enqueue("later").id)
assert later.status == "READY" and later.task.run_after == tomorrow, later
print(later.id)
`

const djangoHooks = `
TASKS["default"]["OPTIONS"].update(on_start="shop.tasks.open_pool", on_stop=["shop.tasks.close_pool"])
`

const djangoSupervisor = `
import os, subprocess, sys
from django.core.management import call_command

results = [pooled.enqueue() for _ in range(5)]
newer = [greet.enqueue("Ada", title="Dr"), flaky.enqueue(0, "more")]
subprocess.run([sys.executable, "manage.py", "holdfast_work", "--burst", "--max-jobs", "4"], check=True)
assert len({finished(result).return_value for result in results}) > 1, results
for result in newer:
    result.refresh()
    assert result.status == "READY" and not result.errors, result

result = pooled.enqueue()
call_command("holdfast_work", burst=True)
assert finished(result).return_value == os.getpid()

from holdfast_mq import Holdfast
from holdfast_mq.django import HoldfastBackend
result = HoldfastBackend("default", {"OPTIONS": {"queue_prefix": "web_"}}).enqueue(greet, ["Ada"], {})
assert Holdfast().queue("WEB_DEFAULT").handle(result.id).info().state == "ready"
`

// djangoUnsent commits tasks in a process that dies at once, and in one that cannot reach the server.
const djangoUnsent = `
import os, socket, subprocess, sys
from holdfast_mq.django import HoldfastBackend
from holdfast_mq.django.models import UnsentTask

crash = """
import os
from django.db import transaction
from shop.tasks import greet
with transaction.atomic():
    transaction.on_commit(lambda: os._exit(0))
    print(greet.enqueue("crash").id, flush=True)
"""
crashed = subprocess.check_output([sys.executable, "manage.py", "shell", "-v0", "-c", crash], text=True).strip()
assert finished(greet.get_result(crashed)).return_value == "Hello, crash"

with socket.socket() as closed:
    closed.bind(("127.0.0.1", 0))
    options = {"url": "127.0.0.1:%d" % closed.getsockname()[1], "request_timeout": 0.2}
    cut_off = HoldfastBackend("default", {"OPTIONS": options})
    with transaction.atomic():
        results = [cut_off.enqueue(greet, [str(n)], {}) for n in range(101)]
        assert greet.get_result(results[0].id).args == ["0"]
for n, result in enumerate(results):
    assert finished(greet.get_result(result.id)).return_value == f"Hello, {n}"
while UnsentTask.objects.exists():
    time.sleep(0.05)
subprocess.run([sys.executable, "manage.py", "makemigrations", "--check"], check=True)
`

const djangoOutbox = `
with connection.cursor() as cursor:
    cursor.execute("SELECT count(*) FROM holdfast_outbox")
    assert cursor.fetchone() == (1,)
assert greet.get_result(committed.id).args == ["committed"]
retried = finished(flaky.enqueue(2))
assert retried.return_value == 3 and len(retried.errors) == 2, retried
assert finished(flaky.enqueue(3)).status == "FAILED"
print(committed.id)
`

// TestDjangoGuide follows the page in a new project.
func TestDjangoGuide(t *testing.T) {
	t.Parallel()
	venv := newVenv(t, cmp.Or(os.Getenv("PYTHON"), "python3"), "django", "psycopg[binary]")
	p := pythonProject{cluster: startCluster(t, 1), dir: t.TempDir(), venv: venv}
	page, err := os.ReadFile("../../docs/guide/django.md")
	check(t, err)
	blocks := map[string]string{}
	for _, block := range regexp.MustCompile("(?s)```python\n# (.*?)\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		blocks[block[1]] = block[2]
	}
	succeed(t, p.tool(t, "django-admin", "startproject", "shop", "."))
	generated, err := os.ReadFile(filepath.Join(p.dir, "shop", "settings.py"))
	check(t, err)
	settings := string(generated) + blocks["shop/settings.py"] + djangoHooks
	p.write(t, "shop/settings.py", settings)
	p.write(t, "shop/tasks.py", blocks["shop/tasks.py"]+djangoTasks)
	p.write(t, "shop/urls.py", blocks["shop/urls.py"])
	succeed(t, p.tool(t, "python", "manage.py", "migrate"))
	work := strings.Fields(commandsOf(t, "docs/guide/django.md", "Enqueue from a view"))
	shell := func(code string) string {
		return strings.TrimSpace(succeed(t, p.tool(t, "python", "manage.py", "shell", "-v0", "-c", djangoPrelude+code)))
	}

	probe := fmt.Sprintf("127.0.0.1:%d", reservePort(t))
	stop := p.background(t, p.tool(t, work[0], append(work[1:], "--health-listen", probe)...))
	awaitHealth(t, probe+"/readyz", "200 ok")
	site := fmt.Sprintf("127.0.0.1:%d", reservePort(t))
	p.background(t, p.tool(t, "python", "manage.py", "runserver", "--noreload", site))
	id := awaitJSON(t, site+"/greet/Ada", "id", "default:")
	awaitJSON(t, site+"/results/"+id, "value", "Hello, Ada")
	checkOrder(t, p.holdfast(t, "job", "info", "DEFAULT", id), "default.shop.tasks.greet", `["Ada"]`)
	p.awaitOutput(t, "job info DEFAULT --json "+shell(djangoResults), `"delayed"`, `"priority": 3`)
	shell(djangoUnsent)
	check(t, stop())
	checkOrder(t, shell(djangoSupervisor), "reached --max-jobs 4", "closing the pool")

	settings += blocks["shop/settings.py, with PostgreSQL"]
	p.write(t, "shop/settings.py", settings)
	failWith(t, p.tool(t, work[0], work[1:]...), "outbox needs PostgreSQL")
	db := startPostgres(t)
	c, err := pgx.ParseConfig(db.URL())
	check(t, err)
	p.write(t, "shop/settings.py", settings+fmt.Sprintf(`TASKS["default"]["OPTIONS"].update(max_attempts=3, backoff="100ms")
DATABASES["default"] = dict(ENGINE="django.db.backends.postgresql", HOST=%q, PORT=%d, NAME=%q, USER=%q, PASSWORD=%q)`,
		c.Host, c.Port, c.Database, c.User, c.Password))
	succeed(t, p.tool(t, "python", "manage.py", "migrate"))
	stop = p.background(t, p.tool(t, work[0], work[1:]...))
	id = shell(djangoOutbox)
	p.start(t, []string{"HOLDFAST_POSTGRES=" + db.URL()}, "outbox")
	p.awaitOutput(t, "job info DEFAULT --json "+id, `"done"`)
	awaitJSON(t, site+"/results/"+id, "value", "Hello, committed")
	check(t, stop())
	p.testNativeTasks(t)
}

// awaitJSON repeats a request until a member of the reply starts with a text, and returns that member.
func awaitJSON(t *testing.T, address, member, prefix string) string {
	t.Helper()
	var reply map[string]string
	ctx := bounded(t)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address, http.NoBody)
	check(t, err)
	check(t, process.Until(ctx, func() error {
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		body, err := io.ReadAll(response.Body)
		check(t, cmp.Or(err, response.Body.Close()))
		if err := json.Unmarshal(body, &reply); err != nil {
			t.Fatalf("%s replied %.2000s", address, body)
		}
		if !strings.HasPrefix(reply[member], prefix) {
			return fmt.Errorf("%s replied %s", address, body)
		}
		return nil
	}))
	return reply[member]
}
