package scenarios_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/batches"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const cancelsChildren = `,"children":"cancel"`

func (n *node) failWithFields(job sent, body, fields string) {
	n.Reply(n.Send(job.Reply, header("X-Holdfast-Error-Fields", base64.StdEncoding.EncodeToString([]byte(fields))), body))
}

func TestEveryEndOfAParentCancelsItsDescendantsBeforeItsFailureJob(t *testing.T) {
	t.Parallel()
	reply := func(body string) func(*node, sent) { return func(n *node, job sent) { n.confirm(job, body, "") } }
	call := func(verb, body string) func(*node, sent) {
		return func(n *node, job sent) {
			n.confirm(job, "+SNOOZE 1h", "")
			n.Call(verb, body)
		}
	}
	for name, c := range map[string]struct {
		end       func(*node, sent)
		noFailure bool
	}{
		"term":          {end: reply("+TERM")},
		"last attempt":  {end: reply("-NAK")},
		"crash":         {end: func(*node, sent) { pass(31 * time.Second) }},
		"expiry":        {end: func(n *node, job sent) { n.confirm(job, "+SNOOZE 1h", ""); pass(2 * time.Minute) }},
		"cancel":        {end: call("JOB.CANCEL.S", `{"seq":1}`)},
		"handle cancel": {end: call("JOB.CANCEL.S", `{"seq":1,"children":true}`)},
		"bulk cancel":   {end: call("JOB.BULK.S", `{"action":"cancel","seqs":[1]}`)},
		"purge":         {end: call("STREAM.PURGE.S", `{"filter":"s.trip"}`), noFailure: true},
		"success":       {end: reply("+DONE {}"), noFailure: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, m{"allow_msg_ttl": true}, func(_ *testing.T, n *node) {
				n.declareUndo(nil)
				n.PublishJob("s.trip", jsapi.HdrTTL, "2m", jsapi.HdrJobMaxAttempts, "1")
				parent := n.wantWorkflows(1)[0]
				n.wantAnswer(parent, appending(0, cancelsChildren, "map"), "+SAVED")
				n.PublishJob("s.a", child(parent, "before", 0)...)

				// This child restarts and ends, and leaves a grandchild running.
				middle := n.wantWorkflows(2)[0]
				n.PublishJob("s.a", child(middle, "below", 0)...)
				grandchild := n.wantWorkflows(3)[0]
				n.confirm(grandchild, "+WPI 1h", "")
				n.confirm(middle, "+RESTART {}", "")
				n.confirm(n.wantWorkflows(2)[0], "+ACK", "")

				n.confirm(parent, "+RESTART {}", "")
				parent = n.wantWorkflows(1)[0]
				n.PublishJob("s.a", child(parent, "after", 0)...)
				n.PublishJob("s.a", child(parent, "after", 1, jsapi.HdrJobDelay, "1h")...)
				running := n.wantWorkflows(4)[0]
				n.confirm(running, "+WPI 1h", "")
				n.wantHeld(3, jsapi.JobRunning, "")

				c.end(n, parent)
				for _, seq := range []uint64{3, 4, 5} {
					n.wantHeld(seq, jsapi.JobCancelled, "")
				}
				for _, job := range []sent{running, grandchild} {
					n.wantWorkflows()
					if !c.noFailure {
						n.wantHeld(6, jsapi.JobWaiting, jsapi.HeldByChildren)
						n.WantError(n.sendJobCall("RUN", `{"seq":6}`), jsapi.CodeBadRequest, "descendants of job 1")
					}
					n.FailOver()
					n.confirm(job, "+WPI", jsapi.ReplyErrCancelled)
					n.confirm(job, "-NAK", "")
				}
				if !c.noFailure {
					n.confirm(n.wantWorkflows(6)[0], "+ACK", "")
				}
				n.Call("STREAM.PURGE.D", "")
				must[jsapi.DeclareResponse](n, "JOB.DECLARE.S", m{"failure_tasks": m{"trip": nil, "undo": nil}})
				n.wantBatchesForgotten()
			})
		})
	}
}

func TestACascadeTakesStepsAndOutlastsItsLeader(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		const count = 3 * batches.MaxStep
		n.declareUndo(nil)
		n.PublishJob("s.trip")
		parent := n.wantWorkflows(1)[0]
		n.wantAnswer(parent, appending(0, cancelsChildren, "map"), "+SAVED")
		n.Burst(count, func(i int) (string, string) { return "s.a", header(child(parent, "b", i, jsapi.HdrJobDelay, "1h")...) })
		n.Term.Hold()
		n.Send(parent.Reply, "", "+TERM")
		n.Term.Commit()
		n.Term.Commit()
		if left := len(n.recount().jobs); left < batches.MaxStep {
			t.Fatalf("only %d jobs are left after two commits", left)
		}
		n.FailOver()
		n.wantBatch("b", 0, 0, count)
		n.wantWorkflows(count + 2)
	})
}

func TestTheFailureJobOfACancelledChildWaitsForItsOwnDescendants(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.declareUndo(nil)
		n.PublishJob("s.root")
		root := n.wantWorkflows(1)[0]
		n.PublishJob("s.trip", child(root, "a", 0)...)
		n.confirm(root, appending(0, cancelsChildren, "map")+awaiting(`{"name":"a","batch":"a"}`), "")
		middle := n.wantWorkflows(2)[0]
		n.PublishJob("s.a", child(middle, "b", 0)...)
		n.confirm(middle, awaiting(`{"name":"b","batch":"b"}`), "")
		n.wantWorkflows(3)
		n.jobCall("CANCEL", m{"seq": 1, "children": true})
		n.recreateService()
		n.wantHeld(4, jsapi.JobWaiting, jsapi.HeldByChildren)
		pass(31 * time.Second) // the grandchild's worker has crashed
		n.wantHeld(4, jsapi.JobReady, jsapi.HeldByNoWorker)
	})
}

// recreateService moves the failure task to a new consumer, which must find out again why a failure job waits.
func (n *node) recreateService() {
	must[jsapi.DeclareResponse](n, "JOB.DECLARE.S", m{"service": "U", "tasks": []string{"undo"}})
	n.Call("CONSUMER.DELETE.S.U", "")
	must[jsapi.DeclareResponse](n, "JOB.DECLARE.S", m{"service": "U", "tasks": []string{"undo"}})
}

func TestOneRedriveResumesAParentThatCancelsItsChildren(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.trip")
		parent := n.wantWorkflows(1)[0]
		n.PublishJob("s.a", child(parent, "b", 0)...)
		n.confirm(parent, appending(0, cancelsChildren, "map")+awaiting(`{"name":"b","batch":"b"}`), "")
		n.confirm(n.wantWorkflows(2)[0], "+TERM", "")
		n.confirm(n.wantWorkflows(1)[0], "+TERM", "")
		n.wantRedrive(m{}, 2, jsapi.RedriveSkips{})
		n.jobCall("CANCEL", m{"seq": 4}) // the option has passed through the dead letter
		n.wantHeld(3, jsapi.JobCancelled, "")
	})
}

func TestAFailureJobReadsResultsAndErrorFields(t *testing.T) {
	t.Parallel()
	disturbed(t, func(t *testing.T, n *node, disturb func()) {
		const fields = `{"code":"full","left":[1]}`
		n.declareUndo(nil)
		n.PublishJob("s.trip")
		parent := n.wantWorkflows(1)[0]
		for position := range 3 {
			n.PublishJob("s.a", child(parent, "b", position)...)
		}
		n.PublishJob("s.a", child(parent, "b", 3, jsapi.HdrJobDelay, "1h")...)
		n.PublishJob("s.a", hdrBatch, "foreign", hdrPosition, "0", jsapi.HdrJobDelay, "1h")
		children := n.wantWorkflows(2, 3, 4)
		n.confirm(children[0], "+ACK flight", "")
		n.failWithFields(children[1], "-NAK", `{"first":true}`)
		n.failWithFields(children[2], "+TERM", `{"cut":`)
		n.failWithFields(n.wantWorkflows(3)[0], "+TERM no rooms", fields)
		n.failWithFields(parent, appending(0, "", "map")+"+TERM", fields)
		if got := n.jobCall("INFO", m{"seq": 3}).Errors; len(got) != 2 || got[0].Fields != "" || got[1].Fields != fields {
			t.Fatalf("errors %+v", got)
		}
		if got := n.Reply(n.sendJobCall("INFO", `{"seqs":[3]}`)).Body; !strings.Contains(got, `"fields":`+fields) {
			t.Fatalf("the outcome is %s", got)
		}

		n.Call("STREAM.PURGE.D", "")
		for _, seq := range []uint64{7, 8} {
			disturb()
			undo := n.wantWorkflows(seq)[0]
			var page jsapi.JobResultsResponse
			err := json.Unmarshal([]byte(n.wantAnswer(undo, "+RESULTS 0 b", "+RESULTS ")), &page)
			var got []string
			for _, r := range page.Results {
				got = append(got, fmt.Sprintf("%s %s%s", r.State, r.Result, r.ErrorFields))
			}
			if err != nil || page.Pending != 1 || !slices.Equal(got, []string{"done flight", "dead " + fields, "dead "}) ||
				failureOf(undo).ErrorFields != fields {
				t.Fatalf("read %q with %d pending (%v) for %+v", got, page.Pending, err, failureOf(undo))
			}
			n.wantAnswer(undo, "+RESULTS 0 foreign", jsapi.ReplyErrBadBatch)
			n.confirm(undo, "+TERM", "")
			n.wantRedrive(m{}, 1, jsapi.RedriveSkips{})
		}
	})
}

func TestResultsLastAsLongAsTheFailureJobOfACancelledParent(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.declareUndo(nil)
		n.setQueueMetadata(m{jsapi.MetaBatchKeep: "1m"})
		n.PublishJob("s.trip")
		parent := n.wantWorkflows(1)[0]
		n.PublishJob("s.a", child(parent, "b", 0)...)
		n.confirm(parent, appending(0, "", "map")+awaiting(`{"name":"b","batch":"b"}`), "")
		n.confirm(n.wantWorkflows(2)[0], "+ACK flight", "")
		n.jobCall("CANCEL", m{"seq": 1})
		pass(time.Hour)
		undo := n.wantWorkflows(3)[0]
		n.wantResults("b", 0, "0 2 done flight")
		n.confirm(undo, "+ACK", "")
		n.wantNoResults("b", "keeps no results")
	})
}
