package jobqueue_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/feature"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/batches"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	hdrParent   = jsapi.HdrJobParent
	hdrPosition = jsapi.HdrJobPosition
)

// child returns the headers of a child of a running job.
func child(parent sent, batch string, position int, kv ...string) []string {
	return append(kv, hdrParent, parent.Reply, hdrBatch, batch, hdrPosition, fmt.Sprint(position))
}

// results reads all pages of a batch's results.
func (n *node) results(batch string) (all []jsapi.JobResult, pending uint64, pages int) {
	n.T.Helper()
	for from := uint64(0); pages == 0 || from != 0; pages++ {
		page := must[jsapi.JobResultsResponse](n, "JOB.RESULTS.S", m{"batch": batch, "from": from})
		all, pending, from = append(all, page.Results...), page.Pending, page.Next
	}
	return all, pending, pages
}

// wantResults checks the results of a batch, each as its position, sequence, state and texts.
func (n *node) wantResults(batch string, pending uint64, want ...string) {
	n.T.Helper()
	results, gotPending, _ := n.results(batch)
	var got []string
	for _, r := range results {
		got = append(got, strings.Join(strings.Fields(fmt.Sprintf("%d %d %s %s %s %s",
			r.Position, r.Seq, r.State, r.Result, r.Reason, r.Error)), " "))
	}
	if gotPending != pending || !slices.Equal(got, want) {
		n.T.Fatalf("results %q with %d pending, want %q with %d", got, gotPending, want, pending)
	}
}

func (n *node) wantNoResults(batch, text string) {
	n.T.Helper()
	n.WantError(n.sendJobCall("RESULTS", fmt.Sprintf(`{"batch":%q}`, batch)), jsapi.CodeNoMessageFound, text)
}

func TestAParentThatStartsOverPublishesEachChildOnce(t *testing.T) {
	t.Parallel()
	disturbed(t, func(_ *testing.T, n *node, disturb func()) {
		n.setHistory("UPDATE", m{"max_msgs": 1})
		n.PublishJob("s.parent")
		n.finishJobs("+SNOOZE 0s", 1) // a new consumer repeats the first ack subject
		stale := n.WantJobs(1)[0]
		n.Replan(func() { n.Publish("s.a", header(child(stale, "b", 1)...), "x") })
		n.PublishJob("s.a", child(stale, "b", 0)...)
		n.wantRejected("Holdfast-Priority", child(stale, "b", 2, jsapi.HdrJobPriority, "high", jsapi.HdrMsgID, "first")...)
		children := n.WantJobs(2, 3)
		n.confirm(children[0], "+ACK one", "")
		n.confirm(children[1], "+ACK zero", "")
		n.confirm(stale, "-NAK", "")
		disturb()

		parent := n.WantJobs(1)[0]
		n.wantRejected("lease lost", child(stale, "b", 0)...)
		n.wantRejected("lease lost", child(parent, "b", 0, jsapi.HdrJobTenant, "other")...)
		n.wantDuplicate(3, child(parent, "b", 0)...)
		n.wantDuplicate(2, child(parent, "b", 1)...)
		n.wantRejected("Holdfast-Priority", child(parent, "b", 1, jsapi.HdrJobPriority, "high")...)
		n.PublishJob("s.other", child(parent, "b", 2, jsapi.HdrMsgID, "second")...)
		n.confirm(parent, "+WAIT b", "")
		n.wantRejected("lease lost", child(stale, "b", 3)...)
		disturb()
		n.wantResults("b", 1, "0 3 done zero", "1 2 done one")
		n.finishJobs("+ACK two", 4)
		n.setQueueMetadata(m{jsapi.MetaBatchKeep: "1m"})
		pass(time.Hour)
		disturb()
		n.wantBatch("b", 0, 3, 0)
		n.wantResults("b", 0, "0 3 done zero", "1 2 done one", "2 4 done two")
		n.confirm(n.WantJobs(1)[0], "+WAIT b", "")
		n.finishJobs("+ACK", 1)
		n.wantNoResults("b", "keeps no results")
		n.wantBatchesForgotten()
		n.wantNoResults("b", `no batch "b"`)
	})
}

func TestResultsComeInPagesThatFitAReply(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		const large, count = 30, jsapi.MaxJobListScan + 100
		n.setHistory("UPDATE", m{"max_msgs": 40})
		n.Burst(count, func(i int) (string, string) { return "s.a", header(hdrBatch, "b", hdrPosition, fmt.Sprint(2*i)) })
		result := strings.Repeat("r", jsapi.MaxJobResult)
		for _, job := range n.Fetch(large) {
			n.confirm(job, "+ACK "+result, "")
		}
		n.jobCall("FINISH", m{"seq": count})
		got, pending, pages := n.results("b")
		if len(got) != large+1 || pending != count-large-1 || pages < 4 {
			t.Fatalf("%d results in %d pages, with %d pending", len(got), pages, pending)
		}
		for i, r := range got[:large] {
			if r.Position != uint64(2*i) || string(r.Result) != result {
				t.Fatalf("result %d has position %d and %d bytes", i, r.Position, len(r.Result))
			}
		}
	})
}

func TestOneRedriveResumesAParentAndItsChild(t *testing.T) {
	t.Parallel()
	disturbed(t, func(_ *testing.T, n *node, disturb func()) {
		n.setQueueMetadata(m{jsapi.MetaBatchKeep: "1m"})
		n.PublishJob("s.parent")
		parent := n.WantJobs(1)[0]
		n.PublishJob("s.a", child(parent, "b", 0)...)
		n.PublishJob("s.a", child(parent, "b", 1)...)
		n.confirm(parent, "+WAIT b", "")
		children := n.WantJobs(2, 3)
		n.confirm(children[0], "+ACK zero", "")
		n.confirm(children[1], "+TERM broken", "")
		n.finishJobs("+TERM a child failed", 1)
		pass(time.Hour)
		disturb()
		n.wantResults("b", 0, "0 2 done zero", "1 3 dead term broken")
		n.wantRedriven(2, 0)
		disturb()
		n.wantResults("b", 1, "0 2 done zero")
		again := n.WantJobs(4, 5)
		n.wantDuplicate(4, child(again[1], "b", 1)...)
		n.confirm(again[1], "+WAIT b", "")
		n.confirm(again[0], "+ACK one", "")
		pass(time.Hour)
		n.wantResults("b", 0, "0 2 done zero", "1 4 done one")
		n.finishJobs("+ACK", 5)
		n.wantNoResults("b", "keeps no results")
		n.wantBatchesForgotten()
	})
}

func TestTheOriginalOfADuplicateFillsItsPosition(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		for _, id := range []string{"done", "dead", "stored"} {
			n.PublishJob("s.a", jsapi.HdrJobID, id)
		}
		jobs := n.WantJobs(1, 2, 3)
		n.confirm(jobs[0], "+ACK early", "")
		n.confirm(jobs[1], "+TERM broken", "")
		for i, id := range []string{"done", "dead", "stored"} {
			n.wantID(id, uint64(i+1), true, hdrBatch, "b", hdrPosition, fmt.Sprint(i))
		}
		n.wantResults("b", 1, "0 1 done early", "1 2 dead term broken")
		n.wantRedriven(1, 0)
		n.finishJobs("+ACK again", 4)
		for i := range batches.MaxStandIns - 1 {
			n.wantID("stored", 3, true, hdrBatch, "many", hdrPosition, fmt.Sprint(i))
		}
		n.wantRejected("limit of 64 positions", jsapi.HdrJobID, "stored", hdrBatch, "many", hdrPosition, "100")
		n.confirm(jobs[2], "+ACK late", "")
		n.wantResults("b", 0, "0 1 done early", "1 4 done again", "2 3 done late")
		n.wantBatchesForgotten()
	})
}

func TestAMemberAddsMembersToItsClosedBatch(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.a", hdrBatch, "crawl")
		n.PublishJob("s.a")
		n.PublishJob("s.join", hdrAfter, "crawl")
		running := n.WantJobs(1, 2)
		n.PublishJob("s.a", hdrBatch, "crawl", hdrParent, running[0].Reply)
		n.wantRejected("is closed", hdrBatch, "crawl", hdrParent, running[1].Reply)
		n.confirm(running[1], "+ACK", "")
		n.jobCall("CANCEL", m{"seq": 1, "children": true}) // job 4 is its sibling
		n.confirm(running[0], "+ACK", "")
		n.wantHeld(3, jsapi.JobWaiting, jsapi.HeldByBatch)
		n.finishJobs("+ACK", 4)
		n.wantBatch("crawl", 0, 1, 1)
	})
}

func TestAJoinOfAnEmptyFanOutRunsAtOnce(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, m{"allow_atomic": true}, func(_ *testing.T, n *node) {
		n.PublishJob("s.a", hdrBatch, "full")
		n.wantRejected(`batch \"full\" has members`, hdrAfter, "none,full", jsapi.HdrJobEmpty, "none,full")
		n.wantNoResults("none", "no batch")
		n.PublishJob("s.join", hdrAfter, "none", jsapi.HdrJobEmpty, "none")
		n.PublishJob("s.join", hdrAfter, "none,full", jsapi.HdrJobEmpty, "none")
		n.wantResults("none", 0)
		n.finishJobs("+ACK", 1, 2)
		n.finishJobs("+ACK", 3)
		n.wantRejected("is closed", hdrBatch, "none")
		member := []string{hdrBatch, "new", hdrPosition, "0"}
		n.WantError(n.Atomically(member, []string{hdrAfter, "new", jsapi.HdrJobEmpty, "new"}), jsapi.CodeBadRequest, "has members")
		n.WantError(n.Atomically(member, member), jsapi.CodeAtomicPublishContainsDuplicateMessage, "position 0")
		n.wantBatchesForgotten()
	})
}

func TestCancellingAJobCancelsItsDescendants(t *testing.T) {
	t.Parallel()
	for name, request := range map[string]string{"job": `"seq":1`, "batch": `"batch":"root"`} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
				const many = 2 * batches.MaxStep
				n.PublishJob("s.root", hdrBatch, "root")
				root := n.WantJobs(1)[0]
				n.PublishJob("s.a", child(root, "children", 0)...)
				n.PublishJob("s.a", child(root, "children", 1)...)
				n.confirm(root, "+WAIT children", "")
				children := n.WantJobs(2, 3)
				n.PublishJob("s.a", hdrBatch, "step")
				n.confirm(children[0], "+WAIT step", "")
				n.Burst(many, func(i int) (string, string) { return "s.a", header(child(children[1], "detached", i)...) })
				n.confirm(children[1], "+ACK", "")
				other := n.PublishJob("s.a").Seq

				n.Term.Hold()
				n.sendJobCall("CANCEL", `{"children":true,`+request+`}`)
				n.Term.Commit()
				n.FailOver()
				n.wantBatch("root", 0, 0, 1)
				n.wantBatch("children", 0, 1, 1)
				n.wantBatch("step", 0, 0, 1)
				n.wantBatch("detached", 0, 0, many)
				n.finishJobs("+ACK", other)
				n.wantBatchesForgotten()
			})
		})
	}
}

func TestAnIDIsReusedOnlyAfterAFailure(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		reuse := []string{jsapi.HdrJobReuseID, "true"}
		n.wantID("id", 1, false, reuse...)
		n.wantID("id", 1, true, reuse...)
		n.jobCall("CANCEL", m{"id": "id"})
		n.wantID("id", 1, true)
		n.wantID("id", 2, false, reuse...)
		n.finishJobs("+TERM", 2)
		n.wantID("id", 3, false, reuse...)
		n.Call("STREAM.DELETE.D", "") // so that a dead job stays in the queue
		n.finishJobs("+TERM", 3)
		n.wantID("id", 4, false, reuse...)
		n.jobCall("CANCEL", m{"seq": 3})
		n.wantID("id", 4, true, reuse...)
		n.finishJobs("+ACK", 4)
		n.wantID("id", 4, true, reuse...)
		n.wantJobRows(1)
	})
}

func TestAChainOfReplacementsRunsAfterItsLongestDelay(t *testing.T) {
	t.Parallel()
	disturbed(t, func(_ *testing.T, n *node, disturb func()) {
		debounced := replacing(jsapi.HdrJobDelay, "10s", jsapi.HdrJobMaxDelay, "20s")
		for range 2 {
			var last uint64
			for range 3 {
				n.Replan(func() { n.Publish("s.a", header(debounced...), "x") })
				last = n.StreamState().LastSeq
				disturb()
				pass(6 * time.Second)
				n.WantJobs()
			}
			pass(2 * time.Second)
			n.finishJobs("+ACK", last)
		}
		n.wantJobRows(1)
	})
}

func TestBadWorkflowHeadersStoreNothing(t *testing.T) {
	t.Parallel()
	var level atomic.Int32
	level.Store(feature.Children - 1)
	withHistory(t, Config{FeatureLevel: func() int { return int(level.Load()) }}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.parent")
		parent := n.WantJobs(1)[0]
		const old = "feature level 11"
		for _, kv := range [][]string{
			{hdrParent, parent.Reply},
			{hdrBatch, "b", hdrPosition, "0"},
			{hdrAfter, "b", jsapi.HdrJobEmpty, "b"},
			{jsapi.HdrJobID, "id", jsapi.HdrJobReuseID, "true"},
			replacing(jsapi.HdrJobMaxDelay, "1s"),
		} {
			n.wantRejected(old, kv...)
		}
		n.WantError(n.sendJobCall("RESULTS", `{"batch":"b"}`), jsapi.CodeBadRequest, old)
		n.WantError(n.sendJobCall("CANCEL", `{"seq":1,"children":true}`), jsapi.CodeBadRequest, old)
		level.Store(feature.Children)
		for text, kv := range map[string][]string{
			"invalid Holdfast-Parent":                   {hdrParent, "1"},
			`a job of queue \"T\"`:                      {hdrParent, strings.Replace(parent.Reply, ".S.W.", ".T.W.", 1)},
			"Holdfast-Position needs Holdfast-Batch":    {hdrPosition, "0"},
			"from 0 to 999999":                          {hdrBatch, "b", hdrPosition, "1000000"},
			"Holdfast-Empty needs Holdfast-After":       {jsapi.HdrJobEmpty, "b"},
			"also in Holdfast-After":                    {hdrAfter, "a", jsapi.HdrJobEmpty, "b"},
			"Holdfast-Reuse-Id needs Holdfast-Id":       {jsapi.HdrJobReuseID, "true"},
			"invalid Holdfast-Reuse-Id":                 {jsapi.HdrJobID, "id", jsapi.HdrJobReuseID, "yes"},
			"Holdfast-Max-Delay needs Holdfast-Replace": {jsapi.HdrJobMaxDelay, "1s"},
			"invalid Holdfast-Max-Delay":                replacing(jsapi.HdrJobMaxDelay, "-1s"),
		} {
			n.wantRejected(text, kv...)
		}
		n.WantMessages(1, "after the rejections")
	})
}
