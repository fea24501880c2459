package clients

import (
	"os/exec"
	"path/filepath"
	"strings"
)

// results uses the result backend, and compares the outcomes of tasks with their jobs. Tasks are acknowledged early, as
// by default.
func (x celeryTest) results() {
	t := x.t
	x = x.on(startCluster(t, 1)).with(`SETTINGS={"task_acks_late": false, "task_acks_on_failure": true}`)
	kill, _ := x.worker("w", "-c", "2", "--without-mingle")
	succeed(t, x.python(`
note.apply_async(["retried", 2], task_id="retried")
note.apply_async(["expired"], task_id="expired", expires=-1)
note.apply_async(["later"], task_id="later", countdown=3600)
divide.apply_async([1, 0], task_id="failed")
app.send_task("missing", task_id="missing")
results()
hold.apply_async(["slow"], task_id="slow", time_limit=0.5)`))
	x.holdfast(t, "job", "cancel", "CELERY", "later")
	x.awaitOutput(t, "job info CELERY retried", "done")
	x.awaitOutput(t, "job info CELERY 1", "cancelled", "Retry in")
	x.awaitOutput(t, "job info CELERY expired", "cancelled")
	x.awaitOutput(t, "job info CELERY missing", "dead", "NotRegistered")
	x.awaitOutput(t, "job info CELERY slow", "dead", "TimeLimitExceeded")
	x.awaitOutput(t, "job info CELERY failed", "dead", "ZeroDivisionError", "return a // b")
	check(t, kill())
}

// resultsOfRelease reads the results that the library of 0.5.0 has stored in its fixture, and finishes its chord.
func (x celeryTest) resultsOfRelease() {
	t, dir := x.t, x.t.TempDir()
	succeed(t, exec.CommandContext(bounded(t), filepath.Join(binDir, "holdfast"), "restore",
		"../internal/upgrade/testdata/c63cfddc.backup", "--data-dir", filepath.Join(dir, "n1"), "--node-id", "n1"))
	x = x.on(startClusterIn(t, dir, 1, "--groups", "2", "--copies", "3"))
	program, err := filepath.Abs("stored_results.py")
	check(t, err)
	const want = `größe.1 SUCCESS {'cents': 1200} None
failed FAILURE KeyError('no rooms') line 7
started STARTED None None
total [10, 11]
`
	if got := succeed(t, x.tool(t, "python", program, "read")); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

// sharing has a worker with one slot and several queues, whose names collide with others.
func (x celeryTest) sharing() {
	t := x.t
	x = x.on(startCluster(t, 1)).with(`SETTINGS={"broker_transport_options": {"queue_prefix": "shop-"}}`)
	x.holdfast(t, "queue", "add", "SHOP-A", "--max-attempts", "1")
	x.holdfast(t, "job", "add", "SHOP-A", "django", `{"args":[],"kwargs":{}}`)
	_, stop := x.worker("w", "-P", "threads", "-c", "1", "--prefetch-multiplier", "1",
		"-Q", "a,b,c,a.history", "--without-mingle")
	x.await("w.log", "Celery shares the queue SHOP-A", `history or dead letters of "SHOP-A"`)
	succeed(t, x.python(`
hold.apply_async(["busy"], queue="a")
until(lambda: "start busy" in Path("runs").read_text())
for queue in "bc": note.apply_async([queue], queue=queue)
unreported.apply_async(queue="a", task_id="unreported")
exhaust.apply_async(queue="a", task_id="exhaust")`))
	x.awaitOutput(t, "job info SHOP-B 1", "ready")
	x.awaitOutput(t, "job info SHOP-C 1", "ready")
	x.write(t, "w", "")
	x.await("runs", "end b\n", "end c\n")
	x.awaitOutput(t, "job info SHOP-A unreported", "dead", "fails too")
	x.awaitOutput(t, "job info SHOP-A exhaust", "dead", "MemoryError: no more")
	check(t, stop())
	x.awaitOutput(t, "job ls SHOP-A", "shop-a.django")
}

// fullQuota runs stored tasks after another producer has used up the quota.
func (x celeryTest) fullQuota() {
	t := x.t
	x = x.on(startClusterIn(t, t.TempDir(), 1, "--nats-config", "suite/testdata/quota.conf"))
	succeed(t, x.python("fill_quota()"))
	_, stop := x.worker("w", "-c", "2", "--without-mingle")
	succeed(t, x.python("outcomes_at_a_full_quota()"))
	x.holdfast(t, "job", "run", "CELERY", "first")
	succeed(t, x.python(`assert len(app.AsyncResult("first").get()) == 300_000`))
	x.holdfast(t, "job", "run", "CELERY", "second")
	x.await("w.log", "the task second waits for space")
	x.holdfast(t, "queue", "purge", "FILLER", "--force")
	succeed(t, x.python(`assert len(app.AsyncResult("second").get()) == 300_000`))
	check(t, stop())
}

func (x celeryTest) largeChord() {
	t := x.t
	x = x.on(startCluster(t, 3))
	joined := make(chan error, 1)
	caller := x.python("large_chord()")
	caller.Stderr = t.Output()
	go func() { joined <- caller.Run() }()
	x.await("runs", "sent")
	_, stop := x.worker("w", "-c", "4", "--without-mingle")
	leader, err := x.Leader(bounded(t), streamGroup)
	check(t, err)
	x.await("runs", "a third")
	check(t, leader.Kill())
	check(t, receive(t, joined))
	x.await("runs", "total 1999000")
	awaitEmpty(t, cluster{url: x.URLs()}, "CELERY")
	check(t, stop())
	if runs := x.read("runs"); strings.Count(runs, "total") != 1 {
		t.Errorf("the callback did not run once:\n%s", runs)
	}
}
