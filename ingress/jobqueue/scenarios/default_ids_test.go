package scenarios_test

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func aliasOf(job sent) string { return string(jobs.HeaderValue([]byte(job.Header), jobs.HdrAlias)) }

func TestADefaultIDStaysWithItsJob(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.trip", jsapi.HdrJobTenant, "acme")
		n.declareOptions(m{})
		n.declareUndo(nil)
		job := n.fetchSupported("W")[0]
		id := aliasOf(job)
		wantFound := func(seq uint64) {
			t.Helper()
			if got := n.jobCall("INFO", m{"id": id, "tenant": "acme"}).Seq; got != seq {
				t.Errorf("%q names job %d, want %d", id, got, seq)
			}
			if found := must[jsapi.JobListResponse](n, "JOB.LIST.S", m{"view": "id", "id": id}).Jobs; len(found) != 1 {
				t.Errorf("the view finds %+v", found)
			}
			for _, other := range []m{{"id": id}, {"id": id + "0", "tenant": "acme"}} {
				if got := ingresstest.Request[jsapi.JobInfoResponse](n.Node, "JOB.INFO.S", other); got.Error == nil {
					t.Errorf("%v names job %d", other, got.Seq)
				}
			}
		}
		for _, seq := range []uint64{1, 3, 5} {
			if aliasOf(job) != id || !strings.HasPrefix(id, "job-1-") {
				t.Fatalf("job %d has the ID %q, and had %q", seq, aliasOf(job), id)
			}
			wantFound(seq)
			n.confirm(job, "+TERM", "")
			wantFound(seq)
			undo := n.fetchSupported("W")[0]
			if failureOf(undo).ID != id || aliasOf(undo) == id {
				t.Errorf("the failure job %q names %q, want %q", aliasOf(undo), failureOf(undo).ID, id)
			}
			n.confirm(undo, "+ACK", "")
			n.FailOver()
			n.wantTree(m{}, "1 0 0")
			job = n.fetchSupported("W")[0]
		}
	})
}

func TestJobsWithAnIDAndStartedJobsGetNoDefaultID(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a")
		n.confirm(n.WantJobs(1)[0], "-NAK", "")
		n.declareOptions(m{})
		n.PublishJob("s.a", jsapi.HdrJobID, "own")
		for _, seqs := range [][]uint64{{2, 1}, {3, 4}} {
			for _, job := range n.WantJobs(seqs...) {
				if id := aliasOf(job); id != "" {
					t.Errorf("one of the jobs %v has the default ID %q", seqs, id)
				}
				n.confirm(job, "+TERM", "")
			}
			n.declareOptions(m{})
			n.Call("STREAM.REDRIVE.S", "")
		}
	})
}
