package main

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestQueueHistoryFromCreationToDeletion(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	j.add("q.a", "Nats-TTL:1h")
	j.reply(j.take(), "+ACK")
	j.want(shell.ExitOK, "add Q", "Q_HISTORY exists max age 1d, records 1000000")
	j.want(shell.ExitFailed, "add Q --history-max-age 2d", "exists with --history-max-age 1d, not 2d")
	j.want(shell.ExitFailed, "add Q --no-history", "cannot be turned off")
	j.want(shell.ExitOK, "edit Q --history-max-age 1m --history-max-msgs 5", "Q_HISTORY --history-max-age 1d -> 1m")
	j.want(shell.ExitFailed, "edit Q --history-max-bytes 10", "1 record", "--force")
	j.want(shell.ExitFailed, "edit Q --history-stream OTHER", "cannot be replaced")
	j.want(shell.ExitOK, "purge Q --force")
	j.want(shell.ExitOK, "info Q", "History 1 record in Q_HISTORY, max age 1m, records 5")
	j.want(shell.ExitOK, "ls", "OLDEST READY HISTORY WAITING Q 0 0 0 0 0 0 q.> - 1 0")
	for _, verb := range []string{"info", "rm -f", "add", "dead"} {
		j.want(shell.ExitFailed, verb+" Q_HISTORY", `is a history stream; give the name of its queue, "Q"`)
	}

	j.must(j.js.DeleteStream(j.ctx, "Q_HISTORY"))
	j.want(shell.ExitOK, "info Q", "records are dropped")
	j.want(shell.ExitOK, "add Q", "Q_HISTORY created")
	j.want(shell.ExitOK, "rm Q -f --permanent", "Deleted Q and Q_DEAD and Q_HISTORY")

	j.want(shell.ExitOK, "add Q")
	j.must(j.js.DeleteStream(j.ctx, "Q"))
	j.want(shell.ExitOK, "ls", "There are no job queues", "No queue uses Q_HISTORY, which holds 0 records of Q")
	j.want(shell.ExitOK, "rm Q -f --keep-dead-letters", "Deleted Q_HISTORY.")
}

func TestOnlyEditGivesAnExistingQueueAHistory(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "--no-history")
	j.add("q.a")
	j.want(shell.ExitOK, "add Q --json", `"history": null`, `"allow_msg_ttl": false`)
	j.want(shell.ExitFailed, "add Q --history-max-age 1h", "exists without a history")
	j.want(shell.ExitOK, "edit Q --history", "Q_HISTORY --history missing -> created")
	j.want(shell.ExitOK, "edit Q --history", "already has these settings")
	j.reply(j.take(), "+ACK result")
	j.job(shell.ExitOK, "info Q 1", "Result result")

	_, err := j.js.CreateStream(j.ctx, jetstream.StreamConfig{Name: "R_HISTORY"})
	j.must(err)
	j.want(shell.ExitOK, "add R", "warning: the queue works, but has no history", "--history-stream")
	j.want(shell.ExitOK, "edit R --history-stream R_LOG", "R_LOG --history missing -> created")
}

func TestQueueSchedulesShowsLastAndNextFiring(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "--schedules")
	j.want(shell.ExitOK, "add PLAIN")
	j.want(shell.ExitOK, "schedules", "no schedules")
	j.add("q.digest", "Nats-Schedule:0 8 29 2 *", "Nats-Schedule-Target:q.send", "Nats-Schedule-Time-Zone:Asia/Tokyo")
	j.add("q.tick", "Nats-Schedule:@every 1s", "Nats-Schedule-Target:q.send")
	j.take()
	j.want(shell.ExitOK, "schedules", "Q 1 q.digest 0 8 29 2 * Asia/Tokyo q.send", "-02-28T23:00:00Z (in ", "@every 1s UTC")
	var listed []jsapi.JobInfo
	j.must(json.Unmarshal([]byte(j.want(shell.ExitOK, "schedules Q --json")), &listed))
	if len(listed) != 2 || listed[1].LastFired.IsZero() || !listed[1].Due.After(listed[1].LastFired) {
		t.Errorf("schedules: %+v", listed)
	}
	j.job(shell.ExitFailed, "wait Q 1", "is a schedule")
}

func TestDeadLettersAreCountedFilteredAndRedriven(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	const letters = 600 // more than two ranges of a scan
	for i := range letters {
		_, err := j.js.PublishAsync(fmt.Sprint("q.", i/100), nil)
		j.must(err)
	}
	<-j.js.PublishAsyncComplete()
	workers, err := j.js.Consumer(j.ctx, "Q", "workers")
	j.must(err)
	batch, err := workers.Fetch(letters, jetstream.FetchMaxWait(time.Minute))
	j.must(err)
	i := 0
	for job := range batch.Messages() {
		j.must(job.TermWithReason([]string{"bounced", "bounced", "spam\u202e"}[i%3]))
		i++
	}
	j.await("Q", "600 in Q_DEAD")
	j.add("q.late", "holdfast-tenant:acme", "Holdfast-Max-Attempts:1")
	j.reply(j.take(), "-NAK smtp timeout")
	j.await("Q", "601 in Q_DEAD")

	wantLetters := func(flags string, want ...uint64) {
		t.Helper()
		var found []struct{ Seq uint64 }
		j.must(json.Unmarshal([]byte(j.want(shell.ExitOK, "dead Q --json "+flags)), &found))
		if !slices.EqualFunc(found, want, func(m struct{ Seq uint64 }, seq uint64) bool { return m.Seq == seq }) {
			t.Errorf("dead %s: %v, want %v", flags, found, want)
		}
	}
	j.want(shell.ExitOK, "dead Q", `400 term bounced 200 term spam\u202e 1 nak smtp timeout Dead letter 601`,
		"continue with --order newest --from 591")
	j.want(shell.ExitOK, "dead Q --from 7 --limit 1", "Dead letter 7", "continue with --from 8")
	wantLetters("--limit 2", 1, 2)
	wantLetters("--order newest --from 591 --limit 2", 591, 590)
	wantLetters("--tenant acme --since 1h", 601)
	wantLetters("--until 1h")

	j.want(shell.ExitOK, "cancel Q --dead -f --filter q.2")
	j.want(shell.ExitOK, "dead Q --count --json", `"total": 501`)
	wantLetters("--order newest --from 301 --limit 2", 301, 200)
	j.want(shell.ExitOK, "dead Q --count --json --filter q.3", `"total": 100`)

	j.want(shell.ExitUsage, "redrive Q --tenant=", "is empty")
	j.want(shell.ExitUsage, "redrive Q --seq 1 --reason nak", "cannot be combined")
	j.want(shell.ExitOK, "redrive Q --until 1h", "Moved 0 dead letters")
	j.want(shell.ExitOK, "redrive Q --reason nak", "Moved 1 dead letter", "Dead letter 601 is now job 602")
	j.want(shell.ExitOK, "redrive Q --error spam --filter q.0 --limit 30", "Moved 30 dead letters")
	j.want(shell.ExitOK, "dead Q --count --filter q.0", "67 term bounced 3 term spam")
}

func TestAHistoryTakesTheQueuesSizeLimitOnlyIfTheAccountRequiresOne(t *testing.T) {
	t.Parallel()
	const strict = `accounts { A { jetstream { max_bytes_required: true }, users: [{user: a, password: a}] } }
no_auth_user: a`
	startQueueTest(t, "").want(shell.ExitOK, "add Q --max-bytes 1MiB", "records 1000000, bytes unlimited")
	q := startQueueTest(t, strict)
	q.want(shell.ExitOK, "add Q --max-bytes 1MiB")
	q.want(shell.ExitOK, "info Q", "records 1000000, bytes 1")
}

// A worker declares a deleted queue again at once, so a later delete would take a stream from the new queue.
func TestRemovingAQueueDeletesItsOtherStreamsFirst(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	deletes, err := j.js.Conn().SubscribeSync("$JS.API.STREAM.DELETE.*")
	j.must(err)
	j.must(j.js.Conn().Flush())
	j.want(shell.ExitOK, "rm Q -f --permanent")
	for _, stream := range []string{"Q_HISTORY", "Q_DEAD", "Q"} {
		request, err := deletes.NextMsgWithContext(j.ctx)
		j.must(err)
		if want := "$JS.API.STREAM.DELETE." + stream; request.Subject != want {
			t.Errorf("the request went to %s, want %s", request.Subject, want)
		}
	}
}

func TestRemovingAQueueWithJobsOrWorkersNeedsPermanent(t *testing.T) {
	t.Parallel()
	r := startShop(t)
	r.shop.call("SCHEDULE", `{"name":"digest","pattern":"0 8 29 2 *","subject":"shop.digest"}`, `"changed":true`)
	r.enqueue("pay", `"seq":2`)
	r.want(shell.ExitFailed, "rm SHOP --force", "has 1 job,", "holdfast queue purge SHOP", "--permanent")
	r.end("pay", "+ACK")

	conn := r.shop.js.Conn()
	pull := value(conn.SubscribeSync(conn.NewInbox()))(t)
	r.must(conn.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.SHOP.workers", pull.Subject, []byte(`{"batch":1}`)))
	r.shop.call("WORKERS", "", `"free":1`)
	r.want(shell.ExitFailed, "rm SHOP --force", "1 connected worker", "--permanent")
	r.must(pull.Unsubscribe())
	r.shop.call("WORKERS", "", `"workers":[]`)

	_, err := r.runWith("rm SHOP", func(p *natsclient.Process) {
		p.Terminal = readerFunc(func(answer []byte) (int, error) {
			r.enqueue("late", `"seq":3`)
			return copy(answer, "y\n"), nil
		})
	})
	if err == nil {
		t.Fatal("a job that arrived during the prompt was deleted")
	}
	r.end("late", "+ACK")
	r.want(shell.ExitOK, "rm SHOP --force", "Deleted SHOP")
}
