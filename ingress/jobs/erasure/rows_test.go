package erasure

import (
	"context"
	"encoding/binary"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/lineage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

type memoryRows map[string]record.MetaRow

func (m memoryRows) Get(key string) (record.MetaRow, bool) {
	row, ok := m[key]
	return row, ok
}

func (m memoryRows) Scan(prefix string, f func(record.MetaRow) bool) {
	for key, row := range m {
		if strings.HasPrefix(key, prefix) {
			f(row)
		}
	}
}

func (m memoryRows) Write(_ context.Context, _ []record.MetaCond, writes []record.MetaWrite) error {
	for _, w := range writes {
		m[w.Key] = record.MetaRow{Key: w.Key, Value: w.Value}
	}
	return nil
}

func TestAFullRowLosesOnlyItsOldestMark(t *testing.T) {
	t.Parallel()
	keyOf := func(n int64) (key Key) {
		key[0] = markJob
		binary.BigEndian.PutUint64(key[8:], uint64(n))
		return key
	}
	rows, marks := memoryRows{}, Marks{Tenant("acme"): 1}
	for n := int64(1); n <= maxPerRow+1; n++ {
		marks[keyOf(n)] = n
		if n < maxPerRow {
			continue
		}
		if err := Store(t.Context(), rows, "A", "Q", marks); err != nil {
			t.Fatal(err)
		}
		got := Read(rows, "A", "Q")
		if len(got) != maxPerRow+1 || got[keyOf(n)] != n || got[Tenant("acme")] != 1 || (got[keyOf(1)] == 0) != (n > maxPerRow) {
			t.Errorf("after %d marks, %d are stored, and the oldest has the time %d", n, len(got), got[keyOf(1)])
		}
	}
	if other := Read(rows, "A", "Q2"); len(other) > 0 {
		t.Errorf("another queue has %d marks", len(other))
	}
}

func TestAMarkCoversOnlyEarlierDataOfItsQueue(t *testing.T) {
	t.Parallel()
	queue, namesake := lineage.Lineage{Created: time.Unix(1, 0)}, lineage.Lineage{Created: time.Unix(2, 0)}
	rewound := lineage.Lineage{Created: queue.Created, Rewind: &lineage.Rewind{At: time.Unix(3, 0), LastSeq: 7}}
	marks := Marks{Tenant("acme"): 100, Job(queue, 7): 100, Job(queue, 8): 100}
	for i, c := range []struct {
		queue lineage.Lineage
		job   jsapi.JobInfo
		want  bool
	}{
		{queue, jsapi.JobInfo{Seq: 1, Tenant: "acme", Published: time.Unix(0, 100)}, true},
		{queue, jsapi.JobInfo{Seq: 1, Tenant: "acme", Published: time.Unix(0, 101)}, false},
		{queue, jsapi.JobInfo{Seq: 1, Tenant: "other"}, false},
		{queue, jsapi.JobInfo{Seq: 9, RedrivenFrom: []uint64{7}, Published: time.Unix(0, 1)}, true},
		{namesake, jsapi.JobInfo{Seq: 7, Published: time.Unix(0, 1)}, false},
		{rewound, jsapi.JobInfo{Seq: 7, Published: time.Unix(0, 1)}, true},
		{rewound, jsapi.JobInfo{Seq: 8, Published: time.Unix(0, 1)}, false},
	} {
		if got := marks.Covers(c.queue, &c.job); got != c.want {
			t.Errorf("case %d: got %t", i, got)
		}
	}
}
