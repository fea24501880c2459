package upgrade

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// A historySet describes a job queue with a history. It has records of every outcome, jobs with errors and progress, and
// batches with waiters. Each job's payload is its ID.
type historySet struct {
	Name    string
	Running string    // ack subject of the running job
	Forgets time.Time // when the batches that have ended are forgotten
}

const tenant = "acme"

// jobFacts is the part of a job's info that the tests compare.
type jobFacts struct {
	State            jsapi.JobState
	Attempts         uint64
	Result, Progress string
	Reason           string
	Errors, WaitsFor []string
}

// writeHistory creates a history set.
func writeHistory(t *testing.T, js jetstream.JetStream, name string) historySet {
	set, q := historySet{Name: name, Forgets: time.Now().Add(longestDelay)}, queue{t, js, name}
	q.createWithHistory()

	q.add("report", "Holdfast-Batch", "video")
	q.reply(q.take("report", 1), "-NAK smtp is down")
	q.reply(q.take("report", 2), "+ACK 42 €")
	q.add("cancelled", "Holdfast-Delay", "forever")
	q.control("CANCEL", `"id":"cancelled"`, new(jsapi.JobInfo))

	q.add("broken", "Holdfast-Batch", "failing", "Holdfast-Max-Attempts", "1")
	q.add("dependent", "Holdfast-After", "failing")
	q.reply(q.take("broken", 1), "-NAK bad input")
	q.letter(2)

	q.add("encode", "Holdfast-Batch", "video")
	q.add("notify", "Holdfast-After", "video")
	q.reply(q.take("encode", 1), "-NAK out of memory")
	set.Running = q.take("encode", 2)
	q.replyWithProgress(set.Running, "+WPI", "frame 5000")

	q.add("refund")
	refund := q.take("refund", 1)
	q.add("approval", "Holdfast-Batch", "approved", "Holdfast-Delay", "forever")
	q.replyWithProgress(refund, "+WAIT approved", "pay")

	set.checkUnchanged(q)
	return set
}

// checkUnchanged expects the jobs and batches to be as writeHistory left them.
func (s *historySet) checkUnchanged(q queue) {
	q.t.Helper()
	for id, want := range map[string]jobFacts{
		"report":    {State: "done", Attempts: 2, Result: "42 €", Errors: []string{"smtp is down"}},
		"cancelled": {State: "cancelled"},
		"broken":    {State: "dead", Attempts: 1, Reason: "nak", Errors: []string{"bad input"}},
		"encode":    {State: "running", Attempts: 2, Progress: "frame 5000", Errors: []string{"out of memory"}},
		"notify":    {State: "waiting", WaitsFor: []string{"video"}},
		"refund":    {State: "waiting", Progress: "pay", WaitsFor: []string{"approved"}},
		"approval":  {State: "delayed"},
		"dependent": {State: "dead", Reason: "dependency"},
	} {
		q.awaitJob(id, &want)
	}
	var got jsapi.BatchInfo
	q.control("INFO", `"batch":"video"`, &got)
	if got.Pending != 1 || got.Done != 1 || got.Failed != 0 || got.Waiters != 1 || !got.Closed {
		q.t.Errorf("%s has the batch %+v, want a closed one with a pending member, a done one and a waiter", q.name, got)
	}
}

// check expects the IDs to be remembered, and each workflow to continue from the state that it was left in.
func (s *historySet) check(t *testing.T, js jetstream.JetStream) {
	q := queue{t, js, s.Name}
	s.checkUnchanged(q)
	for id, seq := range map[string]uint64{"report": 1, "cancelled": 2, "encode": 5} {
		if ack := q.add(id); !ack.Duplicate || ack.Sequence != seq {
			t.Errorf("publishing the ID %s to %s again: %+v, want a duplicate of sequence %d", id, q.name, ack, seq)
		}
	}

	q.reply(s.Running, "+ACK video.mp4")
	q.awaitJob("encode", &jobFacts{
		State: "done", Attempts: 2, Result: "video.mp4", Progress: "frame 5000", Errors: []string{"out of memory"},
	})
	q.reply(q.take("notify", 1), "+ACK")

	q.control("FINISH", `"id":"approval"`, new(jsapi.JobInfo))
	q.reply(q.take("refund", 1), "+ACK paid")
	q.awaitJob("refund", &jobFacts{State: "done", Attempts: 1, Result: "paid", Progress: "pay"})

	if time.Now().Before(s.Forgets) {
		_, err := js.Conn().RequestWithContext(bounded(t), "$JS.API.STREAM.REDRIVE."+q.name, nil)
		must(t, err)
		q.awaitJob("dependent", &jobFacts{State: "waiting", WaitsFor: []string{"failing"}})
		q.reply(q.take("broken", 1), "+ACK")
		q.reply(q.take("dependent", 1), "+ACK")
	}
	q.awaitCounts(jobCounts{})
}

func (q queue) createWithHistory() {
	q.t.Helper()
	q.create(jetstream.StreamConfig{
		Metadata: map[string]string{"holdfast.history": q.name + "_HISTORY", "holdfast.batch_keep": longestDelay.String()},
	}, "holdfast.rate", "1000/1s", "holdfast.tenant_rate", "1000/1s")
	q.createDeadLetters()
	_, err := q.js.CreateStream(bounded(q.t), jetstream.StreamConfig{
		Name: q.name + "_HISTORY", Metadata: map[string]string{"holdfast.history_for": q.name},
	})
	must(q.t, err)
}

// add publishes a job with an ID.
func (q queue) add(id string, headers ...string) *jetstream.PubAck {
	q.t.Helper()
	return q.publish(id, append(headers, "Holdfast-Id", id, "Holdfast-Tenant", tenant)...)
}

func (q queue) replyWithProgress(subject, text, progress string) {
	q.t.Helper()
	q.send(&nats.Msg{Subject: subject, Data: []byte(text), Header: nats.Header{"Holdfast-Progress": {progress}}})
}

// control sends a JOB request with the given JSON members, and decodes its reply.
func (q queue) control(verb, members string, into any) {
	q.t.Helper()
	request(q.t, q.js, "$JS.API.JOB."+verb+"."+q.name, fmt.Appendf(nil, `{"tenant":%q,%s}`, tenant, members), into)
}

func (q queue) awaitJob(id string, want *jobFacts) {
	q.t.Helper()
	poll.Until(q.t, func() error {
		var info jsapi.JobInfo
		q.control("INFO", fmt.Sprintf(`"id":%q`, id), &info)
		got := &jobFacts{info.State, info.Attempts, string(info.Result), info.Progress, info.Reason, nil, info.WaitingFor}
		for _, e := range info.Errors {
			if e.Reason == "nak" {
				got.Errors = append(got.Errors, e.Text)
			}
		}
		if diff := cmp.Diff(want, got); diff != "" {
			return fmt.Errorf("job %s of %s (-want +got):\n%s", id, q.name, diff)
		}
		return nil
	})
}

// request sends an API request, fails at an error in the reply, and decodes any other.
func request(t *testing.T, js jetstream.JetStream, subject string, body []byte, into any) {
	t.Helper()
	m, err := js.Conn().RequestWithContext(bounded(t), subject, body)
	must(t, err)
	if len(m.Data) == 0 {
		return
	}
	var reply jsapi.Response
	must(t, json.Unmarshal(m.Data, &reply))
	if reply.Error != nil {
		t.Fatalf("%s: %v", subject, reply.Error)
	}
	must(t, json.Unmarshal(m.Data, into))
}
