package scenarios_test

import (
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestTheAckOfAPurgedJobIsRecorded(t *testing.T) {
	t.Parallel()
	for _, purge := range []string{"", `{"filter":"s.a"}`} {
		withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
			for _, id := range []string{"pay", "stops", "erased"} {
				n.PublishJob("s.a", jsapi.HdrJobID, id)
			}
			runs := n.Fetch(3)
			n.Call("STREAM.PURGE.S", purge)
			n.wantRecords("1 cancelled", "2 cancelled", "3 cancelled")
			n.jobCall("ERASE", m{"id": "erased"})
			n.FailOver()

			n.confirm(runs[0], "+ACK paid", "")
			n.confirm(runs[0], "+ACK again", "")
			n.confirm(runs[1], "-NAK", "")
			n.confirm(runs[2], "+ACK secret", "")
			n.wantRecords("2 cancelled", "1 done paid")
			if !n.PublishJob("s.a", jsapi.HdrJobID, "pay").Duplicate {
				t.Error("the ID of the finished job is free")
			}
		})
	}
}

func TestTheAckOfARemovedJobContradictsNoFailureJobAndNoBatch(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.declareUndo(nil)
		n.PublishJob("s.trip")
		n.PublishJob("s.a", hdrBatch, "b")
		n.PublishJob("s.b", jsapi.HdrJobAfter, "b")
		runs := n.Fetch(2)
		n.jobCall("CANCEL", m{"seq": 1})
		n.Call("STREAM.PURGE.S", `{"filter":"s.a"}`)
		n.confirm(runs[0], "+ACK late", jsapi.ReplyErrCancelled)
		n.confirm(runs[1], "+ACK paid", "")
		if undone := n.wantRecords("1 cancelled", "2 done paid", "3 dead")[0]; undone.Finished {
			t.Error("a job whose work is undone counts as finished")
		}
	})
}

func TestAnIDOutlastsTheRecordThatAnAckHasReplaced(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.setHistory("UPDATE", m{"deny_delete": true, "max_msgs": 1})
		n.PublishJob("s.a", jsapi.HdrJobID, "pay")
		run := n.Fetch(1)[0]
		n.Call("STREAM.PURGE.S", "")
		n.confirm(run, "+ACK paid", "")
		n.wantRecords("1 done paid")
		n.wantID("pay", 1, true)
	})
}

func TestALateAckFinishesOnlyAPurgedJob(t *testing.T) {
	t.Parallel()
	for _, purge := range []string{"", `{"filter":"s.a"}`} {
		withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
			for _, id := range []string{"cancelled", "pay"} {
				n.PublishJob("s.a", jsapi.HdrJobID, id)
			}
			runs := n.Fetch(2)
			n.jobCall("CANCEL", m{"seq": 1})
			n.Call("STREAM.PURGE.S", purge)
			for _, run := range runs {
				n.confirm(run, "-NAK abandoned", "")
			}
			if records := n.wantRecords("1 cancelled", "2 cancelled"); records[0].Purged || !records[1].Purged {
				t.Errorf("only the second record must be marked as purged: %+v", records)
			}
			n.FailOver()

			for _, run := range runs {
				n.confirm(run, "+ACK paid", "")
				n.confirm(run, "+ACK again", "")
			}
			n.wantRecords("1 cancelled", "2 done paid")
			n.wantID("pay", 2, true)
		})
	}
}
