package scenarios_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest/testseed"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// asWorker returns the headers of a delivery as nats.go reads them.
func asWorker(t *testing.T, job sent) nats.Header {
	t.Helper()
	if job.Header == "" {
		return nats.Header{}
	}
	h, err := nats.DecodeHeadersMsg([]byte(job.Header))
	if err != nil {
		t.Fatalf("nats.go cannot read %q: %v", job.Header, err)
	}
	return h
}

// randomBlock returns a header block in which each part is usually well-formed.
func randomBlock(rnd *rand.Rand, serial int) string {
	pick := func(usual string, others ...string) string {
		if rnd.IntN(12) > 0 {
			return usual
		}
		return others[rnd.IntN(len(others))]
	}
	names := []string{
		"Holdfast-Tenant", "holdfast-tenant", "Holdfast-Key", "HOLDFAST-KEY", "Holdfast-Id", "Nats-Msg-Id", "Nats-Msg-Id",
		"Nats-Other", "Trace", "Trace", pick("Other", "Holdfast-Progress", "Nats-Pin-Id", "Holdfast-Dead-Reason"),
	}
	end := func() string { return pick("\r\n", "\n", "\r", "\r\r\n", "\n\r\n", "\r\n\r\n", "\n\n", "") }
	block := pick("NATS/1.0", "NATS/1.0 409 Gone", "NATS/1.1", "") + end()
	for range rnd.IntN(5) {
		block += pick("", " ", "\t", "\x00") + names[rnd.IntN(len(names))] + pick(": ", ":", ":\t", " : ", ":  ", "") +
			pick("", "\v", "\u00a0", "\xff") + fmt.Sprint("v", serial, rnd.IntN(2)) + pick("", " ", "\t", "\ufeff", ":x") + end()
	}
	return block + end()
}

func TestServerAndWorkerAgreeOnTheHeadersOfAnAcceptedJob(t *testing.T) {
	t.Parallel()
	rnd := rand.New(rand.NewPCG(testseed.Pick(t), 0))
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		const blocks = 1500
		accepted, reserved := 0, regexp.MustCompile(`(?i)^\s*(holdfast|nats)-`)
		for i := range blocks {
			block := randomBlock(rnd, i)
			var ack jsapi.PubAck
			if err := json.Unmarshal([]byte(n.Reply(n.Publish("s.a", block, "x")).Body), &ack); err != nil || ack.Seq == 0 {
				continue
			}
			accepted++
			job := n.WantJobs(ack.Seq)[0]
			info := must[jsapi.JobInfoResponse](n, "JOB.INFO.S", jsapi.JobRef{Seq: ack.Seq})
			server := map[string]string{
				"Holdfast-Tenant": info.Tenant, "Holdfast-Key": info.Key, jsapi.HdrJobID: info.ID,
				jsapi.HdrJobProgress: info.Progress, jsapi.HdrDeadReason: "", jsapi.HdrPinID: "",
			}
			server["holdfast-tenant"], server["HOLDFAST-KEY"] = info.Tenant, info.Key
			for _, name := range []string{jsapi.HdrMsgID, "Nats-Other"} {
				value, _ := jsapi.HeaderGet([]byte(block), name)
				server[name] = string(value)
			}
			delivered := asWorker(t, job)
			for _, h := range []nats.Header{asWorker(t, sent{Header: block}), delivered} {
				for name, values := range h {
					want, known := server[name]
					if !known { // two lines that ran together
						value, _ := jsapi.HeaderGet([]byte(block), name)
						want = string(value)
					}
					if reserved.MatchString(name) && slices.ContainsFunc(values, func(v string) bool { return v != want }) {
						t.Fatalf("%q: nats.go reads %s as %q, and the server as %q", block, name, values, want)
					}
				}
			}
			for _, name := range []string{"Holdfast-Tenant", "Holdfast-Key", jsapi.HdrJobID, jsapi.HdrMsgID, "Nats-Other"} {
				if got := delivered.Get(name); got != server[name] {
					t.Fatalf("%q: the worker gets %s %q, and the server has %q", block, name, got, server[name])
				}
			}
			n.confirm(job, "+ACK", "")
		}
		if accepted < blocks/5 || accepted > blocks*4/5 {
			t.Errorf("%d of %d blocks were accepted; the generator tests too little", accepted, blocks)
		}
	})
}

// misread are header blocks that a stock client reads differently from the server, by a part of their error.
var misread = map[string][]string{
	"line break":       {header("A", "b\nHoldfast-Tenant: globex\nHoldfast-Progress: paid"), header("A", "b\rc")},
	"invalid name":     {header(" Holdfast-Progress", "paid"), header("A\nHoldfast-Progress", "paid"), header("Größe", "1")},
	"no colon":         {header("A", "b") + "Holdfast-Key: hidden\r\n\r\n", "NATS/1.0\r\nA\r\n\r\n"},
	"malformed header": {"NATS/1.0\nHoldfast-Progress: paid\r\n\r\n", "NATS/1.0\r\nA: b\r\n", "NATS/1.0A: b\r\n\r\n"},
	"white space":      {header("Holdfast-Key", "k\u00a0"), header("Holdfast-Key", "k "), header(jsapi.HdrMsgID, "\tm")},
	"UTF-8":            {header("Holdfast-Key", "k\xff")},
	"is repeated":      {header(jsapi.HdrMsgID, "a", jsapi.HdrMsgID, "b")},
	"a status":         {header("Status", "409")},
	"set by the":       {header(jsapi.HdrPinID, "a")},
}

func TestJobQueueRejectsHeadersThatWorkersWouldMisread(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(m{"allow_atomic": true}, nil)
		for text, blocks := range misread {
			for _, block := range blocks {
				n.WantError(n.Publish("s.a", block, "x"), jsapi.CodeBadRequest, text)
			}
		}
		n.WantError(n.Publish("s.a", header("Status", "paid"), ""), jsapi.CodeBadRequest, "a status")
		atomic := header(jsapi.HdrBatchID, "b", jsapi.HdrBatchSeq, "1", jsapi.HdrBatchCommit, "1", "A", "b\nHoldfast-Key: k")
		n.WantError(n.Publish("s.a", atomic, "x"), jsapi.CodeBadRequest, "line break")
		if got := n.PublishJob("s.a", "Status", "paid", "A", " b\xff ", "A", "c", jsapi.HdrMsgID, "\xff\v").Seq; got != 1 {
			t.Errorf("the first valid job has the sequence %d", got)
		}
	})
}

// uncheckedJob stores a job without any check of its headers, as earlier releases did for some.
type uncheckedJob struct {
	plan.OpBase
	t               *testing.T
	queue           record.StreamID
	subject, header string
}

func (o *uncheckedJob) Plan(p *plan.Planner) uint64 {
	s, err := p.Open(o.queue)
	if err != nil {
		o.t.Error(err)
		return 0
	}
	s.Store(o.subject, []byte(o.header), []byte("x"), "")
	return p.OpenEnvelope()
}

func (o *uncheckedJob) Done(*plan.Planner) {}

func (o *uncheckedJob) Fail(bool) { o.t.Error("the job was not stored") }

func TestStoredJobCannotMisleadItsWorker(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		pair := deadPair{n}
		n.CreateJobQueue(nil, m{jsapi.MetaDeadLetter: "D", jsapi.MetaTenantToken: "2"})
		pair.setTarget("CREATE", nil)
		n.CreateConsumer("W", nil)
		row, _ := n.Directory().Row("A", "S")
		old := &uncheckedJob{t: t, queue: row.ID, subject: "s.acme", header: header(
			"A", "b\nHoldfast-Tenant: globex\nHoldfast-Progress: paid", " Holdfast-Progress", "paid",
			"Holdfast-Key", "k\u00a0", "Status", "409", jsapi.HdrPinID, "p")}
		n.Engine().Post(func() { n.Engine().Submit(old) })
		wait()
		job := n.WantJobs(1)[0]
		want := nats.Header{
			"A": {"b\ufffdHoldfast-Tenant: globex\ufffdHoldfast-Progress: paid"}, "Holdfast-Key": {"k\ufffd"},
			"Holdfast-Tenant": {"acme"}, "Holdfast-From-Subject": {"true"},
		}
		if diff := cmp.Diff(want, asWorker(t, job)); diff != "" {
			t.Errorf("the delivery (-want +got):\n%s", diff)
		}
		n.confirm(job, "+TERM a\nHoldfast-Tenant: globex", "")
		letter := asWorker(t, sent{Header: string(pair.messages("D")[0].Header)})
		if letter.Get("Holdfast-Tenant")+letter.Get(jsapi.HdrJobProgress) != "" {
			t.Errorf("the new letter has the headers %v", letter)
		}
	})
}

func TestDeliveryNamesTheTenantAndKeyOfItsSubject(t *testing.T) {
	t.Parallel()
	fromSubject := m{jsapi.MetaTenantToken: "2", jsapi.MetaKeyFrom: "subject"}
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, fromSubject)
		n.CreateConsumer("W", nil)
		block := ""
		for i, subject := range []string{"s.acme.a", "s.acme.b", "s.globex.a"} {
			n.Publish(subject, block, "x") // with the headers of the job before
			job := n.WantJobs(uint64(i + 1))[0]
			want := nats.Header{
				"Holdfast-Tenant": {strings.Split(subject, ".")[1]}, "Holdfast-Key": {subject}, "Holdfast-From-Subject": {"true"},
			}
			if diff := cmp.Diff(want, asWorker(t, job)); diff != "" {
				t.Errorf("%s (-want +got):\n%s", subject, diff)
			}
			block = job.Header
		}
		n.PublishJob("s.acme.c", "Holdfast-Tenant", "acme", "Holdfast-Key", "s.acme.c")
		n.WantError(n.Publish("s.acme.d", header("Holdfast-Tenant", "globex"), "x"), jsapi.CodeBadRequest, "not accepted")
		n.WantError(n.Publish("s.acme.d", header("Holdfast-Key", "k"), "x"), jsapi.CodeBadRequest, "not accepted")
	})
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		n.PublishJob("s.a", "holdfast-tenant", "acme")
		job := n.WantJobs(1)[0]
		n.Publish("s.b", job.Header, "x")
		if h := asWorker(t, n.WantJobs(2)[0]); asWorker(t, job).Get("Holdfast-Tenant") != "acme" || h.Get("Holdfast-Tenant") != "acme" {
			t.Errorf("delivered %q, and its copy with %v", job.Header, h)
		}
	})
}

func TestImportRejectsAJobThatWorkersWouldMisread(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.WantError(n.SendImport(importBatch(0, oldMessage(1, 0, "A", "b\nHoldfast-Tenant: globex"))),
			jsapi.CodeBadRequest, "message 1 cannot become a job")
	})
}
