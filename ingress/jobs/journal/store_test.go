package journal

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jobs/mailbox"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// countedRows counts the bytes that are read and written. It panics on a search.
type countedRows struct {
	Rows
	values map[string][]byte
	bytes  int
}

func (r *countedRows) Get(key []byte) (value []byte, ok bool) {
	value, ok = r.values[string(key)]
	r.bytes += len(key) + len(value)
	return value, ok
}

func (r *countedRows) Put(key, value []byte) {
	r.values[string(key)] = append([]byte{}, value...)
	r.bytes += len(key) + len(value)
}

func (r *countedRows) Delete(key []byte) { delete(r.values, string(key)) }

func (r *countedRows) DeleteRange(from, to []byte) {
	maps.DeleteFunc(r.values, func(key string, _ []byte) bool { return string(from) <= key && key < string(to) })
}

func mustAppend(t *testing.T, s *Store, format string, args ...any) {
	t.Helper()
	r, _, rejection := ParseReply(fmt.Appendf([]byte("+JOURNAL "), format, args...))
	if rejection == "" {
		rejection = s.Check(1, r.Append, MaxBytes)
	}
	if rejection != "" {
		t.Fatal(rejection)
	}
	s.Append(1, 1, r.Append, 1)
}

// These are all the calls for a plain job. The Store has no rows, so any access panics.
func TestAPlainJobNeedsNoRowAndNoAllocation(t *testing.T) {
	s, m, info, ack := new(Store), &record.Message{Seq: 1}, new(jsapi.JobInfo), []byte("+ACK result")
	allocs := testing.AllocsPerRun(100, func() {
		if r, _, _ := ParseReply(ack); r != nil || s.Deliver(m, nil) != m || s.Resume(m.Seq) || s.WithArguments(m) != m {
			t.Fatal("the job is a workflow")
		}
		s.Summarize(m.Seq, info, 1)
		s.Drop(m.Seq)
	})
	if allocs != 0 {
		t.Errorf("%v allocations", allocs)
	}
}

func TestAnAppendCostsTheSameHoweverManyCameBefore(t *testing.T) {
	t.Parallel()
	rows := &countedRows{values: map[string][]byte{}}
	s, entry := Load(rows), strings.Repeat("e", 100)
	for i := range MaxEntries {
		rows.bytes = 0
		if mustAppend(t, s, "{\"at\":%d,\"count\":1}\n%s\n", i, entry); rows.bytes > len(entry)+150 {
			t.Fatalf("append %d has read and written %d bytes", i, rows.bytes)
		}
	}
	if s.Drop(1); len(rows.values) > 0 || s.Bytes() > 0 {
		t.Errorf("%d rows and %d bytes are left", len(rows.values), s.Bytes())
	}
}

func TestAMailboxStaysBoundedAndNeverRunsOut(t *testing.T) {
	t.Parallel()
	rows := &countedRows{values: map[string][]byte{}}
	s := Load(rows)
	const forgotten = 50
	var size uint64
	for i := range mailbox.MaxSeen + forgotten {
		if i == mailbox.MaxSeen {
			size = s.Bytes()
		}
		if i >= mailbox.MaxUnread {
			mustAppend(t, s, `{"take":[{"topic":"t","seq":%d}]}`, i+1-mailbox.MaxUnread)
		}
		if err := s.Send(1, "t", fmt.Sprint(i), []byte("v"), 1); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Send(1, "other", "rejected", nil, 1); err == nil || !strings.Contains(err.Error(), "1000 unread") {
		t.Errorf("a full mailbox returned %v", err)
	}
	box := s.Mailbox(1)
	if box.Seen("rejected") || box.Seen(fmt.Sprint(forgotten-1)) || !box.Seen(fmt.Sprint(forgotten)) || s.Bytes() != size {
		t.Errorf("it remembers other IDs, or has grown from %d to %d bytes", size, s.Bytes())
	}
	if s.Drop(1); len(rows.values) > 0 || s.Bytes() > 0 {
		t.Errorf("%d rows and %d bytes are left", len(rows.values), s.Bytes())
	}
}
