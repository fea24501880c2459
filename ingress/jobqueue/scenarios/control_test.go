package scenarios_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func (n *node) jobCall(verb string, req any) *jsapi.JobInfo {
	n.T.Helper()
	return must[jsapi.JobInfoResponse](n, "JOB."+verb+".S", req).JobInfo
}

func (n *node) sendJobCall(verb, body string) string {
	return n.Send("$JS.API.JOB."+verb+".S", "", body)
}

// wantHeld checks the state of a job and why it is not running.
func (n *node) wantHeld(seq uint64, state jsapi.JobState, by jsapi.JobHold) *jsapi.JobInfo {
	n.T.Helper()
	info := n.jobCall("INFO", m{"seq": seq})
	if info.State != state || info.HeldBy != by {
		n.T.Fatalf("job %d is %s and held by %q, want %s and %q", seq, info.State, info.HeldBy, state, by)
	}
	return info
}

// wantReplyState checks the state in the reply to a JOB request.
func (n *node) wantReplyState(inbox string, state jsapi.JobState) *jsapi.JobInfo {
	n.T.Helper()
	var got jsapi.JobInfoResponse
	if body := n.Reply(inbox).Body; json.Unmarshal([]byte(body), &got) != nil || got.JobInfo == nil || got.State != state {
		n.T.Fatalf("answered %s, want the state %s", body, state)
	}
	return got.JobInfo
}

// wantListed follows the pages of a list, and checks its jobs and the number of pages.
func (n *node) wantListed(req jsapi.JobListRequest, pages int, want ...uint64) {
	n.T.Helper()
	var got []uint64
	for more := true; more; pages-- {
		page := must[jsapi.JobListResponse](n, "JOB.LIST.S", req)
		for i := range page.Jobs {
			got = append(got, page.Jobs[i].Seq)
			if page.Jobs[i].Data != nil {
				n.T.Fatalf("job %d is listed with its data", page.Jobs[i].Seq)
			}
		}
		req.From, more = page.Next, page.Next != 0
	}
	if !slices.Equal(got, want) || pages != 0 {
		n.T.Fatalf("%+v listed %v on %d pages more than expected, want %v", req, got, -pages, want)
	}
}

func TestJobInfoDescribesAJob(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", m{"max_deliver": 5})
		published, payload := time.Now(), strings.Repeat("p", jsapi.MaxJobData+1)
		n.Publish("s.a", header(jsapi.HdrJobTenant, "acme", jsapi.HdrJobKey, "k", jsapi.HdrJobPriority, "7", jsapi.HdrMsgID, "order-1",
			jsapi.HdrTraceParent, "00-1-2-01"), payload)
		pass(time.Second)
		job := n.WantJobs(1)[0]
		n.Send(job.Reply, header(jsapi.HdrJobWorker, "mailer-3"), "+WPI 2h")
		want := &jsapi.JobInfo{
			Seq: 1, MsgID: "order-1", Subject: "s.a", Tenant: "acme", Key: "k", Priority: 7, State: jsapi.JobRunning,
			Consumer: "W", Published: published, Started: time.Now(), LeaseEnd: time.Now().Add(2 * time.Hour),
			Worker: "mailer-3", Attempts: 1, MaxAttempts: 5, TraceParent: "00-1-2-01",
			Data: []byte(payload[:jsapi.MaxJobData]), Size: len(payload),
		}
		if diff := cmp.Diff(want, n.jobCall("INFO", m{"seq": 1})); diff != "" {
			t.Errorf("running job (-want +got):\n%s", diff)
		}
		n.confirm(job, "-NAK 1h", "")
		if got := n.wantHeld(1, jsapi.JobDelayed, jsapi.HeldByTime); !got.Due.Equal(time.Now().Add(time.Hour)) ||
			got.Attempts != 1 || got.Worker != "" {
			t.Errorf("retrying job: %+v", got)
		}
		n.jobCall("RUN", m{"seq": 1})
		n.confirm(n.WantJobs(1)[0], "-NAK 0s", "")
		n.CreateConsumer("W", m{"max_deliver": 3})
		n.confirm(n.WantJobs(1)[0], "-NAK", "")
		if got := n.wantHeld(1, jsapi.JobDead, ""); got.Attempts != 3 || got.Reason != "nak" || len(got.Errors) != 1 {
			t.Errorf("dead job: %+v", got)
		}
	})
}

func TestJobInfoSaysWhatHoldsAJob(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.PublishJob("s.a", jsapi.HdrJobKey, "k")
		n.PublishJob("s.a", jsapi.HdrJobKey, "k", jsapi.HdrJobDelay, "1h")
		n.PublishJob("s.a", jsapi.HdrJobDelay, "1h")
		n.PublishJob("s.a")
		n.wantHeld(1, jsapi.JobReady, jsapi.HeldByNoConsumer)
		n.wantHeld(3, jsapi.JobDelayed, jsapi.HeldByNoConsumer)
		n.CreateConsumer("W", nil)
		n.wantHeld(4, jsapi.JobReady, jsapi.HeldByNoWorker)
		n.wantHeld(3, jsapi.JobDelayed, jsapi.HeldByTime)
		if got := n.wantHeld(2, jsapi.JobBlocked, jsapi.HeldByKey); got.Holder != 1 {
			t.Errorf("the holder of the key is %d", got.Holder)
		}
		limits := m{jsapi.MetaTenantMaxRunning: "1", jsapi.MetaRate: "1/1m"}
		n.CreateConsumer("W", m{"max_ack_pending": 1, "metadata": limits})
		n.Fetch(1)
		n.wantHeld(1, jsapi.JobRunning, "")
		must[jsapi.PauseResponse](n, "CONSUMER.PAUSE.S.W", m{"pause_until": time.Now().Add(time.Second)})
		n.wantHeld(4, jsapi.JobReady, jsapi.HeldByPaused)
		pass(time.Second)
		n.wantHeld(4, jsapi.JobReady, jsapi.HeldByMaxAckPending)
		for _, limit := range []struct {
			key  string
			hold jsapi.JobHold
		}{{jsapi.MetaTenantMaxRunning, jsapi.HeldByTenantMaxRunning}, {jsapi.MetaRate, jsapi.HeldByRate}, {"", jsapi.HeldByBacklog}} {
			n.CreateConsumer("W", m{"metadata": limits})
			n.wantHeld(4, jsapi.JobReady, limit.hold)
			delete(limits, limit.key)
		}
	})
}

func TestJobInfoNamesTheKeyHolderInAnotherConsumer(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("V", m{"filter_subject": "s.b"})
		n.CreateConsumer("W", m{"filter_subject": "s.a"})
		n.PublishJob("s.b", jsapi.HdrJobKey, "k")
		n.PublishJob("s.a", jsapi.HdrJobKey, "k")
		n.PublishJob("s.c")
		if got := n.wantHeld(2, jsapi.JobBlocked, jsapi.HeldByKey); got.Holder != 1 || got.Consumer != "W" {
			t.Errorf("parked job: %+v", got)
		}
		n.wantListed(jsapi.JobListRequest{State: jsapi.JobBlocked}, 1, 2)
		n.wantListed(jsapi.JobListRequest{State: jsapi.JobReady}, 1, 1, 3)
	})
}

func TestJobWaitEndsWithTheJob(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", m{"ack_wait": 10 * time.Second, "max_deliver": 1})
		waits := []string{""}
		for range 6 {
			waits = append(waits, n.sendJobCall("INFO", fmt.Sprintf(`{"seq":%d,"wait":"30s"}`, n.PublishJob("s.a").Seq)))
		}
		running := n.Fetch(3)
		n.Term.Hold()
		n.Ack(running[0].Reply, "+ACK")
		n.WantNoReply(waits[1], "the ack is not committed")
		n.Term.Reject(record.ErrRefused)
		n.Term.Release()
		if got := n.wantReplyState(waits[1], jsapi.JobDone); got.Attempts != 1 || got.Ended.IsZero() || got.Subject != "s.a" {
			t.Errorf("finished job: %+v", got)
		}
		n.Ack(running[1].Reply, "-NAK")
		n.wantReplyState(waits[2], jsapi.JobDead)
		must[jsapi.SuccessResponse](n, "STREAM.MSG.DELETE.S", m{"seq": 4})
		n.wantReplyState(waits[4], jsapi.JobCancelled)
		n.wantReplyState(n.sendJobCall("INFO", `{"seq":2,"wait":"30s"}`), jsapi.JobDead)
		n.WantNoReply(waits[3], "the job runs")
		pass(11 * time.Second)
		n.wantReplyState(waits[3], jsapi.JobDead)
		pass(19*time.Second - time.Millisecond)
		n.WantNoReply(waits[5], "its time is not up")
		pass(time.Millisecond)
		n.wantReplyState(waits[5], jsapi.JobReady)

		wait := n.sendJobCall("INFO", `{"seq":6,"wait":"30s"}`)
		must[jsapi.PurgeResponse](n, "STREAM.PURGE.S", nil)
		n.WantError(wait, jsapi.CodeNoMessageFound, "job 6 has left the queue")
		n.PublishJob("s.a")
		wait = n.sendJobCall("INFO", `{"seq":7,"wait":"30s"}`)
		pass(10 * time.Second)
		n.withoutLeader(0)
		n.WantError(wait, jsapi.CodeClusterNotAvail, "")
		wait = n.sendJobCall("INFO", `{"seq":7,"wait":"30s"}`)
		must[jsapi.SuccessResponse](n, "STREAM.DELETE.S", nil)
		n.WantError(wait, jsapi.CodeStreamNotFound, "")
	})
}

func TestJobWaitsAreLimited(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{Plan: plan.Config{Budget: 1 << 20}}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		n.PublishJob("s.a")
		n.PublishJob("s.a")
		for range jsapi.MaxJobWaits {
			n.Hub.Client.Inject(Msg{Subject: "$JS.API.JOB.INFO.S", Reply: "_INBOX.waits", Data: []byte(`{"seq":1,"wait":"30s"}`)})
			wait()
		}
		many := slices.Repeat([]int{1}, 256)
		n.WantNoReply(n.awaitOutcomes(many...), "memory is left")
		for range 100 {
			n.awaitOutcomes(many...)
		}
		for range 100 {
			n.sendJobCall("INFO", `{"seq":1,"wait":"1s"}`)
		}
		n.WantError(n.awaitOutcomes(many...), jsapi.CodeStreamTooManyRequests, "too many requests are waiting")
		n.WantError(n.sendJobCall("INFO", `{"seq":2,"wait":"1s"}`), jsapi.CodeStreamTooManyRequests, "--memory")
		n.wantHeld(2, jsapi.JobReady, jsapi.HeldByNoWorker)
		n.WantNoReply("_INBOX.waits", "the job is stored")
		n.confirm(n.Fetch(1)[0], "+ACK", "")
		replies := n.Hub.Leaf.To("_INBOX.waits")
		if len(replies) != jsapi.MaxJobWaits || slices.ContainsFunc(replies, func(s sent) bool { return !strings.Contains(s.Body, `"done"`) }) {
			t.Fatalf("%d replies, or not all are done", len(replies))
		}
		n.WantNoReply(n.sendJobCall("INFO", `{"seq":2,"wait":"1s"}`), "there is room to wait")
	})
}

func TestJobListFindsRareStatesOnItsFirstPage(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		const backlog = 5000
		n.CreateJobQueue(m{"allow_msg_schedules": true}, nil)
		n.CreateConsumer("W", m{"max_deliver": 1})
		n.Burst(backlog, func(int) (string, string) { return "s.bulk", "" })
		dead := n.PublishJob("s.a", jsapi.HdrJobPriority, "9").Seq
		running := n.PublishJob("s.a", jsapi.HdrJobPriority, "9", jsapi.HdrJobTenant, "acme", jsapi.HdrJobKey, "k").Seq
		blocked := n.PublishJob("s.b", jsapi.HdrJobTenant, "acme", jsapi.HdrJobKey, "k").Seq
		delayed := n.PublishJob("s.b", jsapi.HdrJobDelay, "1h", jsapi.HdrJobKey, "k", jsapi.HdrMsgID, "order-1").Seq
		schedule := n.PublishJob("s.cron", jsapi.HdrSchedule, "@hourly", jsapi.HdrScheduleTarget, "s.a").Seq
		n.confirm(n.Fetch(2)[0], "-NAK", "")
		for state, seq := range map[jsapi.JobState]uint64{
			jsapi.JobDead: dead, jsapi.JobRunning: running, jsapi.JobBlocked: blocked, jsapi.JobDelayed: delayed,
			jsapi.JobSchedule: schedule,
		} {
			n.wantListed(jsapi.JobListRequest{State: state}, 1, seq)
			n.wantListed(jsapi.JobListRequest{State: state, From: seq + 1}, 1)
		}
		const scan = backlog/jsapi.MaxJobListScan + 1
		n.wantListed(jsapi.JobListRequest{Tenant: "acme"}, scan, running, blocked)
		n.wantListed(jsapi.JobListRequest{Key: "k"}, scan, running, blocked, delayed)
		n.wantListed(jsapi.JobListRequest{ID: "order-1"}, scan, delayed)
		n.wantListed(jsapi.JobListRequest{Filter: "*.b", Limit: 1}, scan+2, blocked, delayed)
		n.wantListed(jsapi.JobListRequest{State: jsapi.JobReady, From: backlog - 2, Limit: 2}, 2, backlog-2, backlog-1, backlog)
		if page := must[jsapi.JobListResponse](n, "JOB.LIST.S", nil); len(page.Jobs) != 25 || page.Next != 26 {
			n.T.Errorf("the first page has %d jobs and continues at %d", len(page.Jobs), page.Next)
		}
	})
}

func TestSchedulesShowTheirFirings(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(m{"allow_msg_schedules": true, "allow_msg_ttl": true}, nil)
		start := time.Now()
		n.PublishJob("s.old", jsapi.HdrSchedule, "0 9 * * *", jsapi.HdrScheduleTimeZone, "Europe/Berlin", jsapi.HdrScheduleTarget, "s.a")
		n.Burst(5000, func(int) (string, string) { return "s.bulk", header(jsapi.HdrTTL, "1h") }) // timers before its own
		const rowSchedule = 13
		n.damage(func(s *plan.Stream) { s.JobRows(0).DeleteRange([]byte{rowSchedule}, []byte{rowSchedule + 1}) })
		n.wantJobRows(0) // as in release 0.2.0
		every := n.PublishJob("s.new", jsapi.HdrSchedule, "@every 1m", jsapi.HdrScheduleTarget, "s.b").Seq
		n.wantListed(jsapi.JobListRequest{State: jsapi.JobSchedule, Limit: 1}, 2, 1, every)
		if got := n.wantHeld(1, jsapi.JobSchedule, ""); got.Pattern != "0 9 * * *" || got.TimeZone != "Europe/Berlin" ||
			got.Target != "s.a" || !got.Due.Equal(start.Truncate(24*time.Hour).Add(8*time.Hour)) || !got.LastFired.IsZero() {
			t.Errorf("schedule that has not fired: %+v", got)
		}
		pass(150 * time.Second)
		n.withoutLeader(0)
		if got := n.wantHeld(every, jsapi.JobSchedule, ""); got.LastFired.Sub(start).Round(time.Second) != 2*time.Minute ||
			got.Due.Sub(start).Round(time.Second) != 3*time.Minute {
			t.Errorf("schedule that has fired twice: %+v", got)
		}
		n.WantError(n.sendJobCall("RUN", `{"seq":1}`), jsapi.CodeBadRequest, "is a schedule")
		if got := n.jobCall("CANCEL", m{"seq": every}); got.State != jsapi.JobCancelled {
			t.Errorf("cancelled schedule: %+v", got)
		}
		n.wantListed(jsapi.JobListRequest{State: jsapi.JobSchedule}, 1, 1)
		n.wantJobRows(0)
	})
}

func TestCancelStopsTheWorkerAndKeepsItsKey(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		n.PublishJob("s.a", jsapi.HdrJobKey, "k")
		n.PublishJob("s.a", jsapi.HdrJobKey, "k")
		n.PublishJob("s.a")
		running := n.WantJobs(1, 3)
		var inbox string
		n.Replan(func() { inbox = n.sendJobCall("CANCEL", `{"seq":1}`) })
		if got := n.wantReplyState(inbox, jsapi.JobCancelled); got.Attempts != 1 || got.Ended.IsZero() || got.Started.IsZero() {
			t.Errorf("cancelled job: %+v", got)
		}
		n.WantError(n.sendJobCall("CANCEL", `{"seq":1}`), jsapi.CodeNoMessageFound, "keeps no history")
		must[jsapi.SuccessResponse](n, "STREAM.MSG.DELETE.S", m{"seq": 3})
		n.confirm(running[1], "+WPI", "")
		n.withoutLeader(0)
		n.confirm(running[0], "+WPI 5m", jsapi.ReplyErrCancelled)
		pass(4 * time.Minute)
		n.WantJobs()
		if got := n.wantHeld(2, jsapi.JobBlocked, jsapi.HeldByKey); got.Holder != 1 {
			t.Errorf("the holder of the key is %d", got.Holder)
		}
		n.confirm(running[0], "-NAK", "")
		n.confirm(n.WantJobs(2)[0], "+ACK", "")
		n.wantJobRows(1)
	})
}

func TestRunMovesWaitingJobs(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		n.PublishJob("s.a", jsapi.HdrJobDelay, "1h")
		n.PublishJob("s.a")
		n.PublishJob("s.a", jsapi.HdrJobKey, "k")
		n.PublishJob("s.a", jsapi.HdrJobKey, "k", jsapi.HdrJobDelay, "1h")
		n.PublishJob("s.a", jsapi.HdrJobKey, "k")
		at := time.Now().Add(10 * time.Second)
		if got := n.jobCall("RUN", m{"seq": 2, "at": at}); got.State != jsapi.JobDelayed || !got.Due.Equal(at) {
			t.Errorf("postponed job: %+v", got)
		}
		if got := n.jobCall("RUN", m{"seq": 4}); got.State != jsapi.JobBlocked {
			t.Errorf("job behind a key: %+v", got)
		}
		n.jobCall("RUN", m{"seq": 5, "delay": "20s"})
		first := n.WantJobs(3)[0]
		pull := n.Pull("W", `{"batch":1}`)
		n.Replan(func() { n.sendJobCall("RUN", `{"seq":1}`) })
		if got := n.Deliveries(pull); fmt.Sprint(n.Seqs(got)) != "[1]" {
			t.Fatalf("the waiting pull got %v", n.Seqs(got))
		}
		n.confirm(n.Deliveries(pull)[0], "+ACK", "")
		n.withoutLeader(0)
		n.confirm(first, "+ACK", "")
		n.confirm(n.WantJobs(4)[0], "+ACK", "")
		for _, seq := range []uint64{2, 5} {
			pass(10*time.Second - time.Millisecond)
			n.WantJobs()
			pass(time.Millisecond)
			n.confirm(n.WantJobs(seq)[0], "+ACK", "")
		}
		pass(2 * time.Hour)
		n.WantJobs()
		n.wantJobRows(1)
	})
}

func TestSnoozesUseNoAttemptAndTimeoutsOutlastHeartbeats(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", m{"max_deliver": 1, "ack_wait": 5 * time.Second})
		n.PublishJob("s.a", jsapi.HdrJobMaxAttempts, "3", jsapi.HdrJobTimeout, "12s")
		deliver := func(attempt uint64) sent {
			job := n.WantJobs(1)[0]
			if r, _ := jsapi.ParseAckReply(job.Reply); r.Delivered != attempt {
				t.Fatalf("delivery count %d, want %d", r.Delivered, attempt)
			}
			return job
		}
		for range 50 {
			job := deliver(1)
			n.confirm(job, "+SNOOZE 1m", "")
			n.confirm(job, "+SNOOZE 0s", jsapi.ReplyErrLeaseLost)
			pass(time.Minute - time.Millisecond)
			n.WantJobs()
			pass(time.Millisecond)
		}
		n.confirm(deliver(1), "-NAK 0s", "")
		n.confirm(deliver(2), "-NAK 0s", "")
		job := deliver(3)
		for body, want := range map[string]string{
			"+SNOOZE": jsapi.ReplyErrBadDuration, "+SNOOZE -1s": jsapi.ReplyErrBadDuration,
			"+SNOOZE 367d": jsapi.ReplyErrBadDuration, "+DONE": jsapi.ReplyErrUnknown, "ack": jsapi.ReplyErrUnknown,
		} {
			n.confirm(job, body, want)
		}
		for range 3 {
			pass(3 * time.Second)
			n.withoutLeader(0)
			n.confirm(job, "+WPI 1h", "")
		}
		for range 5 { // it never stops
			pass(3 * time.Second)
			n.wantHeld(1, jsapi.JobRunning, "")
			n.confirm(job, "+WPI", jsapi.ReplyErrLeaseLost)
		}
		pass(3*time.Second + time.Millisecond)
		if got := n.wantHeld(1, jsapi.JobDead, ""); got.Reason != jsapi.JobReasonTimeout || got.Attempts != 3 || got.MaxAttempts != 3 {
			t.Errorf("job that timed out: %+v", got)
		}
	})
}

func TestConsumerInfoShowsSinceWhenAJobIsReady(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(m{"allow_msg_schedules": true}, nil)
		n.CreateConsumer("W", nil)
		want := func(since time.Time) {
			t.Helper()
			if got := n.ConsumerInfo("W").ReadySince; got.Sub(since).Abs() > time.Microsecond {
				t.Fatalf("ready since %v, want %v", got, since)
			}
		}
		start := time.Now()
		n.PublishJob("s.cron", jsapi.HdrSchedule, "@daily", jsapi.HdrScheduleTarget, "s.a")
		n.PublishJob("s.a", jsapi.HdrJobDelay, "10s", jsapi.HdrJobKey, "k", jsapi.HdrJobPriority, "0")
		n.PublishJob("s.a", jsapi.HdrJobKey, "k")
		want(time.Time{})
		pass(15 * time.Second)
		n.PublishJob("s.a", jsapi.HdrJobTenant, "acme")
		want(start.Add(10 * time.Second))
		n.Fetch(1)
		want(start.Add(10 * time.Second))
		n.Fetch(1)
		want(time.Time{})
	})
}

func TestBadJobRequestsAreRejected(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.WantError(n.sendJobCall("LIST", ""), jsapi.CodeStreamNotFound, "")
		must[jsapi.StreamCreateResponse](n, "STREAM.CREATE.P", m{"name": "P"})
		n.WantError(n.Send("$JS.API.JOB.LIST.P", "", ""), jsapi.CodeBadRequest, `"P" is not a job queue`)
		n.CreateJobQueue(m{"deny_delete": true, "allow_msg_ttl": true, "max_age": 48 * time.Hour}, nil)
		n.CreateConsumer("W", m{"filter_subject": "s.a", "max_deliver": 1})
		for range 3 {
			n.PublishJob("s.a")
		}
		running := n.Fetch(3)
		n.confirm(running[0], "+ACK", "")
		n.confirm(running[1], "-NAK", "")
		n.PublishJob("s.b")
		n.PublishJob("s.a", jsapi.HdrTTL, "1h")
		n.PublishJob("s.a")
		for _, tt := range []struct {
			verb, body string
			code       jsapi.ErrCode
			text       string
		}{
			{"INFO", `{"seq":`, jsapi.CodeInvalidJSON, ""},
			{"INFO", `{"sequence":1}`, jsapi.CodeInvalidJSON, "sequence"},
			{"LIST", `running`, jsapi.CodeInvalidJSON, ""},
			{"CANCEL", `{"seq":3,"wait":"1s"}`, jsapi.CodeInvalidJSON, "wait"},
			{"INFO", ``, jsapi.CodeBadRequest, `either by "seq"`},
			{"CANCEL", `{"seq":3,"id":"a"}`, jsapi.CodeBadRequest, `either by "seq"`},
			{"RUN", `{"seq":3,"tenant":"a"}`, jsapi.CodeBadRequest, `either by "seq"`},
			{"INFO", `{"id":"` + strings.Repeat("x", 256) + `"}`, jsapi.CodeBadRequest, "at most 255 bytes"},
			{"INFO", `{"id":"a"}`, jsapi.CodeBadRequest, "needs a queue with history"},
			{"INFO", `{"seq":3,"wait":"31s"}`, jsapi.CodeBadRequest, "from 0s to 30s"},
			{"INFO", `{"seq":3,"wait":"soon"}`, jsapi.CodeBadRequest, `invalid "wait"`},
			{"INFO", `{"seq":1}`, jsapi.CodeNoMessageFound, "job 1 has left the queue"},
			{"RUN", `{"seq":7}`, jsapi.CodeNoMessageFound, "last sequence is 6"},
			{"LIST", `{"state":"done"}`, jsapi.CodeBadRequest, "in the history stream"},
			{"LIST", `{"filter":"s..a"}`, jsapi.CodeBadRequest, `invalid "filter"`},
			{"LIST", `{"limit":257}`, jsapi.CodeBadRequest, "from 1 to 256"},
			{"CANCEL", `{"seq":3}`, jsapi.CodeStreamMsgDeleteFailed, "deny_delete"},
			{"RUN", `{"seq":2}`, jsapi.CodeBadRequest, "is dead"},
			{"RUN", `{"seq":3}`, jsapi.CodeBadRequest, "is running"},
			{"RUN", `{"seq":4}`, jsapi.CodeConsumerNotFound, "no consumer"},
			{"RUN", `{"seq":5,"delay":"2h"}`, jsapi.CodeBadRequest, "by its Nats-TTL"},
			{"RUN", `{"seq":6,"delay":"3d"}`, jsapi.CodeBadRequest, "by the queue's max_age"},
			{"RUN", `{"seq":6,"delay":"-1s"}`, jsapi.CodeBadRequest, `invalid "delay"`},
			{"RUN", `{"seq":6,"at":"9999-01-01T00:00:00Z"}`, jsapi.CodeBadRequest, "at most 366 days"},
			{"RUN", `{"seq":6,"delay":"1s","at":"2000-01-01T00:00:00Z"}`, jsapi.CodeBadRequest, "cannot be combined"},
		} {
			n.WantError(n.sendJobCall(tt.verb, tt.body), tt.code, tt.text)
		}
		n.WantCounts(jsapi.JobCounts{Ready: 2, Running: 1, Dead: 1})
	})
}

func TestOnlyJobReadsAreRepeatedAfterAnElection(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n1 *node) {
		n1.CreateJobQueue(nil, nil)
		n1.CreateConsumer("W", nil)
		n1.PublishJob("s.a", jsapi.HdrJobDelay, "1h")
		n2 := n1.addNode("n2", Config{})
		n1.Crash()
		info, list := n2.sendJobCall("INFO", `{"seq":1}`), n2.sendJobCall("LIST", "")
		changes := []string{n2.sendJobCall("CANCEL", `{"seq":1}`), n2.sendJobCall("RUN", `{"seq":1}`)}
		pass(2 * time.Second)
		n2.WantNoReply(info, "there is no leader")
		n2.TakeOver(n1.Node)
		pass(time.Second)
		n2.wantReplyState(info, jsapi.JobDelayed)
		if body := n2.Reply(list).Body; !strings.Contains(body, `"jobs":[{"seq":1,`) {
			n2.T.Errorf("the list is %s", body)
		}
		for _, inbox := range changes {
			n2.WantError(inbox, jsapi.CodeClusterNotAvail, "may or may not have been executed")
		}
		n2.wantHeld(1, jsapi.JobDelayed, jsapi.HeldByTime)
	})
}

func TestJobRequestsFindJobsAndRecordsByID(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a", jsapi.HdrJobID, "a", jsapi.HdrJobTenant, "acme", jsapi.HdrJobDelay, "1h")
		n.PublishJob("s.a", jsapi.HdrJobID, "a", jsapi.HdrJobDelay, "1h")
		inbox := n.sendJobCall("INFO", `{"id":"a","tenant":"acme","wait":"30s"}`)
		n.jobCall("RUN", m{"id": "a", "tenant": "acme"})
		n.replyWith(n.WantJobs(1)[0], "+ACK 42", "", jsapi.HdrJobWorker, "mailer-3")
		got := n.wantReplyState(inbox, jsapi.JobDone)
		if diff := cmp.Diff(&n.records()[0], got); diff != "" || string(got.Result) != "42" || got.Worker != "mailer-3" {
			t.Errorf("the wait ended with %+v; against the record:\n%s", got, diff)
		}
		if got := n.jobCall("CANCEL", m{"seq": 1}); got.State != jsapi.JobDone {
			t.Errorf("cancelling a job that is done: %+v", got)
		}
		n.WantError(n.sendJobCall("RUN", `{"seq":1}`), jsapi.CodeBadRequest, "has ended as done")
		if diff := cmp.Diff(n.jobCall("CANCEL", m{"id": "a"}), n.jobCall("CANCEL", m{"id": "a"})); diff != "" {
			t.Errorf("repeating a cancel (-first +second):\n%s", diff)
		}
		n.WantError(n.sendJobCall("INFO", `{"id":"a","tenant":"other"}`), jsapi.CodeNoMessageFound, `of tenant "other"`)
		n.wantRecords("1 done 42", "2 cancelled")
	})
}

func TestAJobThatSnoozesFailsAndTimesOutKeepsItsProgress(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a", jsapi.HdrJobTimeout, "2s")
		progress := ""
		for i, reply := range append(slices.Repeat([]string{"+SNOOZE 0s"}, 50), "-NAK one", "-NAK two", "+WPI 1h") {
			job := n.WantJobs(1)[0]
			if progressOf(job) != progress {
				t.Fatalf("delivery %d has the progress %q, want %q", i, progressOf(job), progress)
			}
			progress = fmt.Sprint("row ", i)
			n.replyWith(job, reply, "", jsapi.HdrJobProgress, progress)
		}
		pass(33 * time.Second)
		got := n.wantHeld(1, jsapi.JobDead, "")
		if fmt.Sprint(errorsOf(got)) != "[nak one nak two timeout]" || got.Attempts != 3 || got.DeadSeq != 1 || got.Progress != progress {
			t.Errorf("record %+v", got)
		}
		if reason, _ := jsapi.HeaderGet(deadPair{n}.messages("D")[0].Header, jsapi.HdrDeadReason); string(reason) != "timeout" {
			t.Errorf("the letter has the reason %q", reason)
		}
	})
}
