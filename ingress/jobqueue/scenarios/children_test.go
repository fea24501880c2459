package scenarios_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/batches"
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
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.parent")
		parent := n.WantJobs(1)[0]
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
