package main

import (
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func (q queueTest) dial(options ...nats.Option) *nats.Conn {
	q.t.Helper()
	nc, err := nats.Connect(q.url, options...)
	q.must(err)
	q.t.Cleanup(nc.Close)
	return nc
}

// declareQueue sends JOB.DECLARE. It may be called from any goroutine.
func declareQueue(t *testing.T, nc *nats.Conn, queue, body string) (reply jsapi.DeclareResponse) {
	t.Helper()
	msg, err := nc.Request("$JS.API.JOB.DECLARE."+queue, []byte(body), time.Minute)
	if err == nil {
		err = json.Unmarshal(msg.Data, &reply)
	}
	if err != nil {
		t.Errorf("declaring %s: %v", queue, err)
	}
	return reply
}

func TestConcurrentDeclaresNeedOnlyTheirOwnSubject(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, `authorization { users = [{user: app, password: secret, permissions: {
		publish: ["$JS.API.JOB.DECLARE.ORDERS", "orders.>", "$JS.API.CONSUMER.MSG.NEXT.ORDERS.workers"]}}] }`)
	var created atomic.Int32
	var all sync.WaitGroup
	for range 10 {
		nc := q.dial(nats.UserInfo("app", "secret"))
		all.Go(func() {
			got := declareQueue(t, nc, "ORDERS", `{"tenant_token":2}`)
			if got.Created {
				created.Add(1)
			}
			want := jsapi.DeclareResponse{
				Response: jsapi.NewResponse(jsapi.VerbJobDeclare), Created: got.Created, Subjects: []string{"orders.*.>"},
				TenantToken: 2, History: true, Workflows: true, Consumer: "workers", AckWait: 30 * time.Second,
			}
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("reply (-want +got):\n%s", diff)
			}
			for _, subject := range []string{"orders.acme.ship", "$JS.API.CONSUMER.MSG.NEXT.ORDERS.workers"} {
				if msg, err := nc.Request(subject, nil, time.Minute); err != nil || strings.Contains(string(msg.Data), "error") {
					t.Errorf("request on %s: %v, %v", subject, msg, err)
				}
			}
		})
	}
	all.Wait()
	if created.Load() != 1 {
		t.Errorf("%d replies report the creation, want 1", created.Load())
	}
	_, err := q.dial(nats.UserInfo("app", "secret")).Request("orders.ship", nil, time.Minute)
	if !errors.Is(err, nats.ErrNoResponders) {
		t.Errorf("a job without a tenant: %v", err)
	}
}

func TestDeclareKeepsAnExistingQueue(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, "")
	nc := q.dial()
	q.want(0, "add A --no-history --consumer mine --subjects jobs.a --ack-wait 5s")
	got := declareQueue(t, nc, "A", `{"tenant_token":2}`)
	want := jsapi.DeclareResponse{
		Response: got.Response, Subjects: []string{"jobs.a"}, Workflows: true, Consumer: "mine", AckWait: 5 * time.Second,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("reply (-want +got):\n%s", diff)
	}

	declareQueue(t, nc, "B", "")
	q.want(0, "add B --max-deliver 30 --retry-max 6h", "B_DEAD exists", "B_HISTORY exists")
	js, err := nc.JetStream()
	q.must(err)
	q.must(js.DeleteStream("B_DEAD"))
	q.must(js.DeleteStream("B_HISTORY"))
	q.must(js.DeleteConsumer("B", "workers"))
	if got := declareQueue(t, nc, "B", ""); got.Error != nil || !got.Created || got.History {
		t.Errorf("after the consumer and the history were deleted: %+v", got)
	}
	for name := range js.StreamNames() {
		if strings.HasPrefix(name, "B_") || name == "A_HISTORY" {
			t.Errorf("stream %s was created", name)
		}
	}
}

func TestDeclareCompletesOrRejects(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, "")
	nc := q.dial()
	q.want(0, "add LEFT --max-bytes 1MiB")
	q.want(0, "rm LEFT --keep-dead-letters --force --permanent")
	if got := declareQueue(t, nc, "LEFT", "{}"); got.Error != nil || !got.History {
		t.Errorf("with the dead letters of an earlier queue: %+v", got)
	}
	js, err := nc.JetStream()
	q.must(err)
	_, err = js.AddStream(&nats.StreamConfig{Name: "X_DEAD", Subjects: []string{"taken.a"}})
	q.must(err)
	for _, c := range []struct{ queue, body, want string }{
		{"X_DEAD", "", "is not a job queue"},
		{"X", "", `stream "X_DEAD" exists and does not belong to "X"`},
		{"TAKEN", "", "overlap"},
		{"Y", `{"tenant_token":1}`, "2 or more"},
		{"Y", `{"tenant_token":17}`, "from 1 to 16"},
		{"Y", `{"typo":1}`, "typo"},
		{"*", "", "not a queue name"},
		{strings.Repeat("Y", 248), "", "up to 247 bytes"},
	} {
		if got := declareQueue(t, nc, c.queue, c.body); got.Error == nil || !strings.Contains(got.Error.Description, c.want) {
			t.Errorf("%.10s %s: error %v, want %q", c.queue, c.body, got.Error, c.want)
		}
	}
	for name := range js.StreamNames() {
		if name != "X_DEAD" && !strings.HasPrefix(name, "LEFT") {
			t.Errorf("stream %s was left behind", name)
		}
	}
}

func TestRetryForSetsTheAttemptsAndCommandsShowTheDuration(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, "")
	q.want(0, "add A --max-deliver 10 --retry-max 1h", "attempts 10", "retries last about 6m23s, at most 8m31s")
	q.want(0, "edit A --retry-for 3d", "--max-deliver 10 -> 108")
	q.want(0, "add A --retry-for 3d", "retries last about 3d")
	q.want(0, "edit A --retry-base 0")
	q.want(shell.ExitFailed, "edit A --retry-for 1h", "needs waits between attempts")
	q.want(shell.ExitUsage, "add B --retry-for 1h --max-deliver 3", "can't be used together")
	declareQueue(t, q.dial(), "B", "")
	q.want(0, "info B", "retries last about 2d22h")
}

func TestScheduleCommands(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, "")
	schedule := func(code int, command string, texts ...string) {
		t.Helper()
		q.wantOf("schedule", code, command, texts...)
	}
	q.want(0, "add MAIL")
	const add = `add MAIL digest @yearly "all" --time-zone Europe/Berlin -H Holdfast-Priority:7 -H List:a,b`
	schedule(0, add, "is stored", "mail.digest", "Next", "Then", "-12-31T23:00:00Z")
	schedule(0, add, "is unchanged")
	schedule(shell.ExitUsage, add+" -H List", "NAME:VALUE")
	schedule(shell.ExitFailed, "add MAIL other @yearly --subject post.a", "is not in queue MAIL")
	schedule(shell.ExitFailed, "add POST digest @yearly", `no queue "POST"`)
	schedule(0, "run MAIL digest", "has enqueued job 2")
	schedule(shell.ExitFailed, "run MAIL digest", "job 2 of the schedule is still stored")
	q.want(0, "peek MAIL --seq 2", `"all"`, "a,b")
	schedule(0, "pause MAIL digest", "is paused")
	schedule(0, "ls", "MAIL digest @yearly Europe/Berlin mail.digest", "paused")
	schedule(0, "resume MAIL digest", "is active", "Then")
	q.want(0, "schedules", "$JS.SCHEDULE.digest @yearly Europe/Berlin mail.digest")
	schedule(0, "rm MAIL digest", "is deleted")
	schedule(shell.ExitFailed, "rm MAIL digest", `no schedule "digest"`)
	schedule(0, "ls MAIL", "no schedules")

	q.want(0, "add BUSY")
	if code, _, stderr := try(t, "schedule", "add", "BUSY", "tick", "@every 1s", "--server", q.url); code != 0 {
		t.Fatal(stderr)
	}
	poll.For(t, "a skipped firing is listed", func() bool {
		return strings.Contains(q.wantOf("schedule", 0, "ls BUSY", "SKIPPED"), "job 2 had not finished")
	})
}

func TestEditKeepsConcurrentChanges(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, "")
	q.want(0, "add M")
	flags := []string{
		"--rate 5/s", "--max-deliver 3", "--retry-max 2d", "--max-msgs 70", "--max-priority 6",
		"--history-max-age 1m", "--history-max-msgs 9",
	}
	var edits sync.WaitGroup
	for _, flag := range flags {
		edits.Go(func() { q.want(0, "edit M "+flag) })
	}
	edits.Wait()
	q.want(0, "edit M "+strings.Join(flags, " "), "already has these settings")
}

func TestServiceCommands(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, "")
	q.want(shell.ExitFailed, "service add M thumbs small", `no queue "M"`)
	q.want(0, "add M")
	q.publish("m.small", "m.large", "m.mail")
	q.want(shell.ExitFailed, "add M --consumer thumbs", "holdfast queue service add M thumbs TASK")
	q.want(0, "service add M thumbs small large", "takes the jobs on m.large, m.small")
	q.want(0, "edit M --consumer thumbs --max-deliver 3")
	q.want(0, "edit M --consumer workers --max-deliver 4")
	q.want(0, "info M", "Consumer thumbs Subjects m.large, m.small Jobs 2 ready", "Consumer workers Jobs 1 ready")
	q.want(shell.ExitFailed, "service rm M workers", "is no service")

	nc := q.dial()
	job, err := nc.Request("$JS.API.CONSUMER.MSG.NEXT.M.thumbs", nil, time.Minute)
	q.must(err)
	paused, err := nc.SubscribeSync(jsapi.SubjectConsumerPause + "M.thumbs")
	q.must(err)
	q.must(nc.Flush())
	var worker sync.WaitGroup
	worker.Go(func() {
		if _, err := paused.NextMsg(time.Minute); err != nil || job.AckSync() != nil {
			t.Errorf("the running job could not finish: %v", err)
		}
	})
	q.want(0, "service rm M thumbs", "Removed service thumbs")
	worker.Wait()
	q.want(0, "info M", "Consumer workers Jobs 2 ready")
}

func TestQueueAddHasTheSettingsOfADeclaredQueue(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	_, err := j.js.Conn().RequestWithContext(j.ctx, "$JS.API.JOB.DECLARE.R", nil)
	j.must(err)
	for _, queue := range []string{"Q", "R"} {
		j.want(shell.ExitOK, "add "+queue+" --max-deliver 30 --retry-max 6h --key-priority", "attempts 30")
	}
	j.want(shell.ExitOK, "add S --max-deliver 10 --retry-max 1h", "at most 8m")
}
