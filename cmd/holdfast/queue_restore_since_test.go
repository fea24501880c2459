package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/engine/move"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// These tests cover what happens to a queue between its backup and its restore.

const (
	isDuplicate = `"duplicate": true`
	isUnknown   = `"err_code":10037`
)

func startShop(t *testing.T) restoreTest {
	r := startRestoreTest(t, "")
	r.shop.call("DECLARE", `{"failure_tasks":{"trip":{"task":"refund"}}}`, `"created":true`)
	return r
}

// enqueue adds a job whose ID and payload are its task.
func (r restoreTest) enqueue(task, want string, headers ...string) {
	r.t.Helper()
	r.shop.send("shop."+task, task, want, append(headers, jsapi.HdrJobID, task)...)
}

// end runs the next job, which has a task.
func (r restoreTest) end(task, reply string) {
	r.t.Helper()
	r.shop.send(r.shop.take("workers", task, ""), reply, "")
}

func (r restoreTest) wantCounts(jobs, letters uint64) {
	r.t.Helper()
	poll.Until(r.t, func() error {
		gotJobs, gotLetters := r.shop.stream("SHOP").CachedInfo().State.Msgs, r.shop.stream("SHOP_DEAD").CachedInfo().State.Msgs
		if gotJobs != jobs || gotLetters != letters {
			return fmt.Errorf("got %d jobs and %d letters, want %d and %d", gotJobs, gotLetters, jobs, letters)
		}
		return nil
	})
}

func (r restoreTest) wantID(id, want string) {
	r.t.Helper()
	r.shop.call("INFO", fmt.Sprintf(`{"id":%q}`, id), want)
}

func (r restoreTest) tenant(args string, texts ...string) {
	r.t.Helper()
	wantRun(r.t, shell.ExitOK, append(strings.Fields("tenant "+args), "--server", r.url), texts...)
}

// restoreWhile restores a backup, and calls f once the command waits for a reason.
func (r restoreTest) restoreWhile(args, reason string, f func()) {
	r.t.Helper()
	waited := false
	env := shell.Env{Context: r.t.Context(), Stdout: io.Discard}
	env.Args = strings.Fields("queue restore SHOP --no-skip-ended " + args + " --admin " + r.admin)
	env.Stderr = writerFunc(func(line []byte) (int, error) {
		r.t.Logf("%s", line)
		if bytes.Contains(line, []byte(reason)) && !waited {
			waited = true
			f()
		}
		return len(line), nil
	})
	if code := run(&env); code != shell.ExitOK || !waited {
		r.t.Fatalf("exit code %d; has waited: %t", code, waited)
	}
}

func TestARestoreKeepsTheRecordsAndLettersOfTheQueueThatItReplaces(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ mistake, flags string }{
		"a purge":                  {"purge", ""},
		"a purge, kept sequences":  {"purge", " --keep-sequences"},
		"a delete":                 {"rm --permanent", ""},
		"a delete, kept sequences": {"rm --permanent", " --keep-sequences"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := startShop(t)
			for _, task := range []string{"old", "oldDead", "waiting"} {
				r.enqueue(task, `"seq":`)
			}
			r.end("old", "+ACK first")
			r.end("oldDead", "+TERM")
			r.wantCounts(1, 1)
			file := r.backUp()

			r.want(shell.ExitOK, c.mistake+" SHOP --force")
			r.shop.call("DECLARE", "", `"consumer":"workers"`)
			for _, task := range []string{"later", "another", "laterDead"} { // after a delete, they have the sequences 1 to 3
				r.enqueue(task, `"seq":`)
			}
			r.end("later", "+ACK second")
			r.end("another", "+ACK third")
			r.shop.send(r.shop.take("workers", "laterDead", ""), "+TERM", "", jsapi.HdrJobCheckpoint, "aGFsZg==")

			r.restore(shell.ExitOK, file+" --replace-empty"+c.flags, `Restored queue "SHOP"`)
			r.restore(shell.ExitOK, file+" --replace-empty"+c.flags, "An earlier command has restored")
			for range 2 { // the second time, the restored queue is replaced
				r.wantCounts(1, 2)
				for id, result := range map[string]string{"old": "Zmlyc3Q=", "later": "c2Vjb25k", "another": "dGhpcmQ="} {
					r.enqueue(id, isDuplicate)
					r.wantID(id, result)
				}
				r.wantID("waiting", `"seq":3,`)
				r.wantID("laterDead", `"state":"dead"`)
				r.want(shell.ExitOK, "purge SHOP --filter shop.waiting --force")
				r.restore(shell.ExitOK, file+" --replace-empty"+c.flags, `Restored queue "SHOP"`)
			}
			r.want(shell.ExitOK, "resume SHOP")
			r.end("waiting", "+ACK")
			r.enqueue("waiting", isDuplicate)
			r.want(shell.ExitOK, "redrive SHOP", "Moved 2 dead")
			r.end("oldDead", "+ACK")
			r.shop.take("workers", "laterDead", "aGFsZg==")
		})
	}
}

func TestARestoreKeepsTheIDsWhoseRecordsWereRemovedEarly(t *testing.T) {
	t.Parallel()
	for _, mistake := range []string{"purge", "rm --permanent"} {
		t.Run(mistake, func(t *testing.T) {
			t.Parallel()
			r := startShop(t)
			r.want(shell.ExitOK, "edit SHOP --history-max-msgs 1")
			run := func(task string, headers ...string) {
				r.enqueue(task, `"seq":`, headers...)
				r.end(task, "+ACK")
			}
			run("old")
			run("erased")
			run("ofTenant", jsapi.HdrJobTenant, "gone")
			run("filler")
			file := r.backUp()

			r.shop.call("ERASE", `{"id":"erased"}`, `"state":"done"`)
			r.tenant("erase SHOP gone --force")
			r.want(shell.ExitOK, mistake+" SHOP --force")
			r.shop.call("DECLARE", "", `"consumer":"workers"`)
			r.want(shell.ExitOK, "edit SHOP --history-max-msgs 1")
			for _, task := range []string{"later", "last"} {
				run(task)
			}

			r.restore(shell.ExitOK, file+" --replace-empty", `Restored queue "SHOP"`)
			r.wantCounts(0, 0)
			for _, id := range []string{"old", "filler", "later", "last"} {
				r.enqueue(id, isDuplicate)
			}
			r.enqueue("erased", `"seq":`)
			r.enqueue("ofTenant", `"seq":`, jsapi.HdrJobTenant, "gone")
			r.wantCounts(2, 0)
		})
	}
}

func TestARestoreCopiesALongHistoryAndReopensItsJobs(t *testing.T) {
	t.Parallel()
	const each = 600 // more than two steps of the copy, and of the catch-up
	r := startShop(t)
	add := func(prefix string) {
		for n := range each {
			r.shop.send("shop.pay", "", `"seq":`, jsapi.HdrJobID, fmt.Sprint(prefix, n))
		}
	}
	finish := func() {
		for range each {
			r.end("pay", "+ACK")
		}
	}
	add("before")
	finish()
	add("during")
	file := r.backUp()
	r.want(shell.ExitOK, "purge SHOP --history --force")
	finish()
	r.restore(shell.ExitOK, file+" --replace-empty")
	r.wantCounts(each, 0)
	if records := r.shop.stream("SHOP_HISTORY").CachedInfo().State.Msgs; records != each {
		t.Errorf("the history has %d records, want one for each job that had ended before the backup", records)
	}
	for n := range each {
		r.shop.send("shop.pay", "", isDuplicate, jsapi.HdrJobID, fmt.Sprint("before", n))
		r.shop.send("shop.pay", "", isDuplicate, jsapi.HdrJobID, fmt.Sprint("during", n))
	}
	r.wantID("during0", `"state":"ready"`)
}

func TestABackupIgnoresARestoreThatWaitsForItsQueue(t *testing.T) {
	t.Parallel()
	r := startShop(t)
	r.enqueue("old", `"seq":1`)
	file := r.backUp()
	r.end("old", "+TERM")
	r.beforeCommit(func(*move.RestoreStep) bool {
		r.enqueue("late", `"seq":2`)
		return false
	}).restoreWhile(file+" --replace-empty", "has jobs or schedules", func() {
		r.wantStored(3) // the letter and the record are copied by now
		r.want(shell.ExitOK, "redrive SHOP", "Moved 1 dead")
		r.end("late", "+ACK")
		r.end("old", "+ACK")
	})
	r.wantCounts(1, 1) // the job of the backup, and the letter that was copied before its redrive
	r.enqueue("late", isDuplicate)
}

// heldPublish enqueues a job, and returns how long that took.
func (r restoreTest) heldPublish(task string) time.Duration {
	began := time.Now()
	r.enqueue(task, `"seq":`)
	return time.Since(began)
}

func TestARestoreDelaysProducersOnlyWhileThatHelps(t *testing.T) {
	t.Parallel()
	const round = 1500 * time.Millisecond
	r := startShop(t)
	file := r.backUp()
	r.enqueue("stuck", `"seq":1`)
	r.restoreWhile(file+" --replace-empty", "producers are slowed", func() { // the command is as silent as a killed one
		if took := r.heldPublish("held"); took < round/10 {
			t.Errorf("a publish has passed after %v, although the restore waits", took)
		}
		r.restore(shell.ExitFailed, file+" --replace-empty --timeout 500ms", "nothing was restored", "raise --timeout")
		if took := r.heldPublish("free"); took > round/2 {
			t.Errorf("a publish has waited for %v, although the queue does not shrink", took)
		}
		for _, task := range []string{"stuck", "held", "free"} {
			r.end(task, "+ACK")
		}
	})
	r.enqueue("held", isDuplicate)
}

// plantCustomers gives two tenants a record, a dead letter, a waiting job, a schedule and a limit.
func (r restoreTest) plantCustomers() {
	for _, tenant := range []string{"leaves", "stays"} {
		for task, reply := range map[string]string{"done": "+ACK", "dead": "+TERM"} {
			r.enqueue(task, `"seq":`, jsapi.HdrJobTenant, tenant)
			r.end(task, reply)
		}
		r.enqueue("waits", `"seq":`, jsapi.HdrJobTenant, tenant, jsapi.HdrJobDelay, "1h")
		r.shop.call("SCHEDULE", fmt.Sprintf(`{"name":%q,"pattern":"0 8 29 2 *","subject":"shop.digest","headers":{%q:%[1]q}}`,
			tenant, jsapi.HdrJobTenant), `"changed":true`)
		r.tenant("edit SHOP " + tenant + " --max-running 3")
	}
	r.wantCounts(4, 2)
}

func (c shopClient) wantCustomer(tenant string, want ...string) {
	for i, id := range []string{"done", "dead", "waits"} {
		c.call("INFO", fmt.Sprintf(`{"id":%q,"tenant":%q}`, id, tenant), want[min(i, len(want)-1)])
	}
}

func TestARestoreOmitsTheRemovedJobsThatWereErased(t *testing.T) {
	t.Parallel()
	r := startShop(t)
	for _, tenant := range []string{"leaves", "stays"} {
		r.enqueue("later", `"seq":`, jsapi.HdrJobDelay, "1h", jsapi.HdrJobTenant, tenant)
	}
	r.want(shell.ExitOK, "purge SHOP --force")
	file := r.backUp()
	r.tenant("erase SHOP leaves --force", "1 job")
	r.want(shell.ExitOK, "rm SHOP --force --permanent")
	r.restore(shell.ExitOK, file)
	r.want(shell.ExitOK, "undo SHOP 1", "Resumed 1.", "Omitted 1: it was erased")
}

func TestARestoreFreesTheMessageIDsOfErasedTenants(t *testing.T) {
	t.Parallel()
	r := startShop(t)
	send := func(tenant, want string) {
		r.enqueue("digest", want, jsapi.HdrJobTenant, tenant, jsapi.HdrJobUnique, "ada", jsapi.HdrJobMessage, "chat 1",
			jsapi.HdrJobID, "event")
	}
	send("returns", `"seq":1`)
	r.tenant("erase SHOP returns --force")
	for _, tenant := range []string{"returns", "leaves", "stays"} {
		send(tenant, `"seq":`)
	}
	file := r.backUp()
	r.tenant("erase SHOP leaves --force")
	r.want(shell.ExitOK, "rm SHOP --force --permanent")
	r.restore(shell.ExitOK, file)
	r.wantCounts(2, 0)
	send("returns", `"duplicate": true`)
	send("stays", `"duplicate": true`)
	send("leaves", `"seq":`)
	r.wantCounts(3, 0)
}

func TestARestoreOmitsWhatWasErased(t *testing.T) {
	t.Parallel()
	r := startShop(t)
	r.plantCustomers()
	for _, task := range []string{"bySeq", "purgedBySeq", "purgedByID"} {
		r.enqueue(task, `"seq":`, jsapi.HdrJobDelay, "1h")
	}
	r.enqueue("purged", `"seq":12`, jsapi.HdrJobDelay, "1h", jsapi.HdrJobTenant, "emptied")
	file := r.backUp()
	r.tenant("erase SHOP leaves --force")
	r.shop.call("ERASE", `{"seq":9}`, "shop.bySeq")
	r.want(shell.ExitOK, "purge SHOP --force --everything --permanent")
	r.tenant("erase SHOP emptied --force", "Found no")
	r.shop.call("ERASE", `{"seq":10}`, isUnknown)
	r.shop.call("ERASE", `{"id":"purgedByID"}`, isUnknown)
	r.enqueue("returns", `"seq":`, jsapi.HdrJobTenant, "leaves")
	r.end("returns", "+ACK")
	r.tenant("pause SHOP stays")

	const listed = "Jobs and schedules  6 (3-4, 9-12)"
	r.restore(shell.ExitOK, file+" --dry-run", listed, "only the restore counts")
	r.restore(shell.ExitOK, file+" --replace-empty", "--include-erased", listed, "Dead letters        1\n  History records     2")
	r.wantCounts(2, 1)
	r.shop.wantCustomer("leaves", isUnknown)
	r.shop.wantCustomer("stays", `"state":"done"`, `"state":"dead"`, `"state":"delayed"`)
	r.tenant("info SHOP stays --json", `"paused": true`, `"max_running": 3`)
	r.shop.call("LIST", `{"view":"tenants","tenant":"leaves"}`, `{"tenant":"leaves","running":0`)
	r.shop.call("INFO", `{"id":"returns","tenant":"leaves"}`, `"state":"done"`)

	r.want(shell.ExitOK, "rm SHOP --force --permanent")
	r.restore(shell.ExitOK, file, listed)
	r.wantCounts(2, 1)
	r.tenant("info SHOP stays --json", `"max_running": 3`)

	// An erasure that was undone stays so in the later backups.
	for _, flags := range []string{" --include-erased", ""} {
		r.want(shell.ExitOK, "rm SHOP --force --permanent")
		r.restore(shell.ExitOK, file+flags)
		r.wantCounts(8, 2)
		r.tenant("info SHOP leaves --json", `"max_running": 3`)
		file = r.backUp()
	}
}

func TestAnExportAppliesTheLaterErasures(t *testing.T) {
	t.Parallel()
	r, lineOf := startTrailTest(t)
	place := t.TempDir()
	archiver := startArchiver(t, place, r.admin)
	archiver.await("up to date")
	r.shop.call("DECLARE", "", `"created":true`)
	r.plantCustomers()
	r.want(shell.ExitOK, "purge SHOP --force")
	r.tenant("erase SHOP leaves --force")
	archiver.stop()

	at := fmt.Sprint("--at ", lineOf("purge")["restore_at"])
	file := wantExport(t, shell.ExitOK, place, at, `queue "SHOP"`, "tenants: 1, jobs: 0", "erasures up to")
	other := startRestoreTest(t, "")
	other.restore(shell.ExitOK, file, "Jobs and schedules  2 (3-4)")
	for _, shop := range []shopClient{restoreShop(t, file, 1), other.shop} {
		shop.wantCustomer("leaves", isUnknown)
		shop.wantCustomer("stays", `"state":"done"`, `"state":"dead"`, `"state":"delayed"`)
	}
	kept := restoreShop(t, wantExport(t, shell.ExitOK, place, at+" --include-erased"), 1)
	kept.wantCustomer("leaves", `"state":"done"`, `"state":"dead"`, `"state":"delayed"`)
	wantExport(t, shell.ExitUsage, place, "--include-erased", "needs --at")
}

func TestAnExportAppliesTheErasuresOfTheRestoredCluster(t *testing.T) {
	t.Parallel()
	r, _ := startTrailTest(t)
	place := t.TempDir()
	archiver := startArchiver(t, place, r.admin)
	archiver.await("up to date")
	r.shop.call("DECLARE", "", `"created":true`)
	r.plantCustomers()
	archiver.stop()
	lost := "--cluster " + value(os.ReadDir(place))(t)[0].Name()

	dir := t.TempDir()
	file := wantExport(t, shell.ExitOK, place, "")
	wantRun(t, shell.ExitOK, []string{"restore", file, "--data-dir", filepath.Join(dir, "a"), "--node-id", "a"})
	restored := backupCluster(t, testcluster.Options{Dir: dir, Configure: func(c *node.Config) { c.Groups = 1 }}, "a")
	r.must(restored.Start(t.Context()))
	archiver = startArchiver(t, place, restored.Nodes[0].Config().AdminListen)
	archiver.await("up to date")
	wantRun(t, shell.ExitOK, []string{"tenant", "erase", "SHOP", "leaves", "--force", "--server", restored.Nodes[0].URL()})
	archiver.stop()

	shop := restoreShop(t, wantExport(t, shell.ExitOK, place, lost, "tenants: 1, jobs: 0"), 1)
	shop.wantCustomer("leaves", isUnknown)
	shop.wantCustomer("stays", `"state":"done"`, `"state":"dead"`, `"state":"delayed"`)
	kept := restoreShop(t, wantExport(t, shell.ExitOK, place, lost+" --include-erased"), 1)
	kept.wantCustomer("leaves", `"state":"done"`, `"state":"dead"`, `"state":"delayed"`)
}

func TestAnExportReachesAPurgeThatFollowsARestore(t *testing.T) {
	t.Parallel()
	r, lineOf := startTrailTest(t)
	place := t.TempDir()
	r.shop.call("DECLARE", "", `"created":true`)
	file := r.backUp()
	archiver := startArchiver(t, place, r.admin, "--interval", "30s")
	archiver.await("up to date")
	r.restore(shell.ExitOK, file+" --replace-empty")
	r.enqueue("pay", `"seq":`)
	r.want(shell.ExitOK, "purge SHOP --force")
	archiver.stop()
	file = wantExport(t, shell.ExitOK, place, fmt.Sprint("--at ", lineOf("purge")["restore_at"]))
	r.restore(shell.ExitOK, file+" --dry-run", "Jobs and schedules  1")
}
