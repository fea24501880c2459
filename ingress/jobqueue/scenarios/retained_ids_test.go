package scenarios_test

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// withSmallHistory runs a test with a history of two records and one hour.
func withSmallHistory(t *testing.T, f func(t *testing.T, n *node)) {
	t.Helper()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.setHistory("UPDATE", m{"max_msgs": 2, "max_age": time.Hour})
		f(t, n)
	})
}

// pushOutRecords finishes as many jobs without an ID as a small history holds.
func (n *node) pushOutRecords() {
	n.T.Helper()
	n.carryWithoutID()
	n.carryWithoutID()
}

func TestARetainedIDKeepsTheOutcomeAndTheTaskOfItsJob(t *testing.T) {
	t.Parallel()
	withSmallHistory(t, func(t *testing.T, n *node) {
		n.runWithID("done", "+ACK")
		n.runWithID("dead", "+TERM")
		evicting := n.WantJobs(n.PublishJob("s.a").Seq)[0]
		n.Replan(func() { n.Ack(evicting.Reply, "+ACK") })
		n.pushOutRecords()
		n.Call("STREAM.PURGE.S", "")
		n.FailOver()
		n.wantID("done", 1, true, jsapi.HdrJobReuseID, "true")
		n.wantID("dead", 2, true)
		n.WantError(n.Send("s.b", header(jsapi.HdrJobID, "done"), ""), jsapi.CodeBadRequest, "job 1 of another task, ")

		n.wantID("done", 1, true, hdrBatch, "b")
		n.finishJobs("+ACK", n.PublishJob("s.a", hdrAfter, "b").Seq) // its member has not failed

		n.runWithID("dead", "+ACK")
		n.pushOutRecords()
		n.wantDuplicatesSkipped(m{}, 0, 1)
		pass(59 * time.Minute)
		n.wantID("done", 1, true)
		pass(2 * time.Minute)
		if ack := n.PublishJob("s.a", jsapi.HdrJobID, "done"); ack.Duplicate {
			t.Errorf("after the history's age, a publish got %+v", ack)
		}
	})
}

func TestALateAckFinishesTheJobOfARetainedID(t *testing.T) {
	t.Parallel()
	withSmallHistory(t, func(_ *testing.T, n *node) {
		n.wantID("a", 1, false, jsapi.HdrJobMaxAttempts, "1")
		slow := n.WantJobs(1)[0]
		pass(time.Minute)
		n.pushOutRecords()
		n.confirm(slow, "+ACK", "")
		n.wantID("a", 1, true, jsapi.HdrJobReuseID, "true")
	})
}

func TestALowerLimitRetainsIDsOnlyInAHistoryWithAnAge(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		for _, id := range []string{"a", "b", "c"} {
			n.runWithID(id, "+ACK")
		}
		n.setHistory("UPDATE", m{"max_msgs": 2})
		n.setHistory("UPDATE", m{"max_msgs": 1, "max_age": time.Hour})
		n.wantID("a", 4, false)
		n.wantID("b", 2, true)
	})
}

func TestAnErasureOrAPurgeFreesRetainedIDs(t *testing.T) {
	t.Parallel()
	withSmallHistory(t, func(t *testing.T, n *node) {
		ofTenant := func(tenant string) []string { return []string{jsapi.HdrJobTenant, tenant} }
		n.wantID("a", 1, false, ofTenant("gone")...)
		n.wantID("a", 2, false, ofTenant("stays")...)
		n.finishJobs("+ACK", 1, 2)
		n.runWithID("by ID", "+TERM")
		n.runWithID("by sequence", "+TERM")
		n.pushOutRecords()

		n.jobCall("ERASE", m{"id": "by ID"})
		n.jobCall("ERASE", m{"seq": 4})
		if letters := (deadPair{n}).messages("D"); len(letters) != 0 {
			t.Errorf("%d letters are left", len(letters))
		}
		must[jsapi.Response](n, "JOB.BULK.S", m{"action": "cancel", "erase": true, "tenant": "gone", "view": "records", "seqs": []int{0}})
		n.FailOver()
		n.wantID("a", 2, true, ofTenant("stays")...)
		n.wantID("a", 7, false, ofTenant("gone")...)
		n.finishJobs("+ACK", 7)
		n.pushOutRecords()
		n.wantID("a", 7, true, ofTenant("gone")...)
		n.wantID("by ID", 10, false)
		n.wantID("by sequence", 11, false)

		must[jsapi.Response](n, "STREAM.PURGE.H", nil)
		n.wantHistoryRows(0)
		n.wantID("a", 12, false, ofTenant("stays")...)
	})
}

func TestExpiredIDsLeaveABusyHistory(t *testing.T) {
	t.Parallel()
	const count = 2000
	withSmallHistory(t, func(t *testing.T, n *node) {
		finishWithIDs := func(prefix string) {
			n.Burst(count, func(i int) (string, string) { return "s.a", header(jsapi.HdrJobID, fmt.Sprint(prefix, i)) })
			for range count / 500 {
				n.drain(500, "ok")
			}
		}
		finishWithIDs("old-")
		pass(50 * time.Minute)
		finishWithIDs("new-")
		pass(30 * time.Minute)
		for i := range 10 {
			n.carryWithoutID()
			if i == 3 {
				n.FailOver()
			}
		}
		if rows := n.countIDRows(); rows != count {
			t.Errorf("%d IDs have a row, want %d", rows, count)
		}
		n.wantID("new-0", count+1, true)
		pass(2 * time.Hour)
		n.wantHistoryRows(0)
	})
}

// countIDRows returns how many IDs have a row in the history.
func (n *node) countIDRows() (count int) {
	n.T.Helper()
	row, _ := n.Directory().Row("A", "H")
	from, to := []byte{0, 0, 0, 0, rowkind.HistoryByID}, []byte{0, 0, 0, 0, rowkind.HistoryByID + 1}
	_, err := n.Group.Store.JobRows(row.ID, from, to, math.MaxInt32, func(_, _ []byte) bool {
		count++
		return true
	})
	if err != nil {
		n.T.Fatal(err)
	}
	return count
}
