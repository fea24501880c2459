package quota

import (
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// JobRow gives every job queue 10 bytes of saved state.
func (*fakeReplica) JobRow(record.StreamID, []byte) (value []byte, ok bool, err error) {
	return []byte{10}, true, nil
}

func TestSavedStateOfAnotherGroupCountsOncePerReplica(t *testing.T) {
	t.Parallel()
	queue := onFile(-1, 3)
	queue.Metadata = map[string]string{jsapi.MetaJobs: "true"}
	holder, _, replica := newLedger(maxFile(100))
	replica.put(2, "A", queue, 20)
	holder.BeginTerm(2)
	other, _, _ := newLedger(maxFile(100))
	if err := other.SetTotals(2, holder.Totals(2)); err != nil {
		t.Fatal(err)
	}
	for what, l := range map[string]*Ledger{"from a replica": holder, "as announced": other} {
		m, cfg := l.Meter(&record.StreamRow{ID: 9, Group: 1, Account: "A"}), onFile(-1, 1)
		wantCode(t, what, m.Admit(cfg, 0, 10), 0)
		wantCode(t, what, m.Admit(cfg, 0, 11), jsapi.CodeAccountResourcesExceeded)
		wantCode(t, what, m.AdmitChild(cfg, 0, 52), 0)
		wantCode(t, what, m.AdmitChild(cfg, 0, 53), jsapi.CodeAccountResourcesExceeded)
		wantCode(t, what, m.AdmitFollowUp(cfg, 0, 64), 0)
		wantCode(t, what, m.AdmitFollowUp(cfg, 0, 65), jsapi.CodeAccountResourcesExceeded)
	}
}
