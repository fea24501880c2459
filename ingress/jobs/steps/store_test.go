package steps

import (
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// These are all the calls for a job that is delivered, snoozed and ends. The Store has no rows, so any access panics.
func TestAJobWithoutStepsNeedsNoRowAndNoAllocation(t *testing.T) {
	s, m, info := new(Store), &record.Message{Seq: 1}, new(jsapi.JobInfo)
	allocs := testing.AllocsPerRun(100, func() {
		if s.Deliver(m) != m || s.Due(m.Seq) != 0 || s.Export(m.Seq) != nil {
			t.Fatal("the job has steps")
		}
		s.Suspend(m.Seq, "", 1)
		s.TrimConsumerSeqFloor(m.Seq + 1)
		s.Summarize(m.Seq, info)
		s.End(m.Seq)
	})
	if allocs != 0 {
		t.Errorf("%v allocations", allocs)
	}
}

// Every reply looks for a checkpoint. Only the search through its headers may allocate, as it does without inlining.
func TestAReplyWithoutStepsNeedsNoAllocation(t *testing.T) {
	header, body := []byte("NATS/1.0\r\nHoldfast-Worker: a\r\n\r\n"), []byte("+ACK")
	search := testing.AllocsPerRun(100, func() { jobs.HeaderValue(header, jsapi.HdrJobCheckpoint) })
	allocs := testing.AllocsPerRun(100, func() {
		if r, rejection := ParseReply(header, body); r != nil || rejection != "" {
			t.Fatalf("parsed %+v, %q", r, rejection)
		}
	})
	if allocs != search {
		t.Errorf("%v allocations, %v of them for the search", allocs, search)
	}
}
