package quota

import (
	"encoding/json"
	"errors"
	"math"
	"testing"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

type storedStream struct {
	description []byte
	bytes       uint64
}

// fakeReplica tracks changes as a store does, and counts the rows that are read.
type fakeReplica struct {
	streams map[record.StreamID]storedStream
	changed []record.StreamID
	tracked bool
	reads   int
	err     error
}

func (r *fakeReplica) Stream(id record.StreamID) (record.StoredStream, error) {
	r.reads++
	s, ok := r.streams[id]
	if !ok {
		return record.StoredStream{}, record.ErrNotFound
	}
	return record.StoredStream{ID: id, Description: s.description, State: record.StreamState{Bytes: s.bytes}}, r.err
}

func (r *fakeReplica) Streams(f func(record.StoredStream) bool) error {
	for id := range r.streams {
		stream, _ := r.Stream(id)
		f(stream)
	}
	return r.err
}

func (r *fakeReplica) TakeChangedStreams() (ids []record.StreamID, known bool) {
	ids, known = r.changed, r.tracked
	r.changed, r.tracked = nil, true
	return ids, known
}

func (r *fakeReplica) put(id record.StreamID, account string, cfg *jsapi.StreamConfig, bytes uint64) {
	d := plan.StreamDescription{Account: account, Config: cfg}
	r.streams[id], r.changed = storedStream{d.Encode(), bytes}, append(r.changed, id)
}

func (r *fakeReplica) remove(id record.StreamID) {
	delete(r.streams, id)
	r.changed = append(r.changed, id)
}

// newLedger returns a ledger of two groups and their replicas.
func newLedger(limits *Limits) (l *Ledger, one, two *fakeReplica) {
	one = &fakeReplica{streams: make(map[record.StreamID]storedStream)}
	two = &fakeReplica{streams: make(map[record.StreamID]storedStream)}
	l = NewLedger(Sources{
		Groups: func() []uint32 { return []uint32{1, 2} },
		Read:   func(group uint32) Replica { return []*fakeReplica{one, two}[group-1] },
	}, zap.NewNop())
	l.SetLimits(limits)
	return l, one, two
}

// limitsOf returns no limits but those that edit sets, for the server and for account A.
func limitsOf(edit func(*Limits, *jsapi.AccountLimits)) *Limits {
	l, a := &Limits{MaxStore: -1, MaxMemory: -1}, jsapi.Unlimited()
	edit(l, &a)
	l.Accounts = map[string]jsapi.AccountLimits{"A": a}
	return l
}

func maxFile(n int64) *Limits {
	return limitsOf(func(_ *Limits, a *jsapi.AccountLimits) { a.MaxStore = n })
}

func maxFileStore(n int64) *Limits {
	return limitsOf(func(l *Limits, _ *jsapi.AccountLimits) { l.MaxStore = n })
}

func onFile(maxBytes int64, replicas int) *jsapi.StreamConfig {
	return &jsapi.StreamConfig{Storage: jsapi.FileStorage, MaxBytes: maxBytes, Replicas: replicas}
}

func inMemory(maxBytes int64) *jsapi.StreamConfig {
	return &jsapi.StreamConfig{Storage: jsapi.MemoryStorage, MaxBytes: maxBytes, Replicas: 1}
}

func mustSync(t *testing.T, l *Ledger) {
	t.Helper()
	if err := l.Sync(); err != nil {
		t.Fatal(err)
	}
}

func wantCode(t *testing.T, what string, err error, want jsapi.ErrCode) {
	t.Helper()
	var got jsapi.ErrCode
	if e, _ := errors.AsType[*jsapi.Error](err); e != nil {
		got = e.ErrCode
	}
	if got != want {
		t.Errorf("%s: error %d, want %d", what, got, want)
	}
}

func request(t *testing.T, id record.StreamID, account string, cfg *jsapi.StreamConfig) *record.StreamRow {
	t.Helper()
	body, err := json.Marshal(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return &record.StreamRow{ID: id, Account: account, Phase: record.StreamCreating, Request: &record.Request{Body: body}}
}

func update(t *testing.T, id record.StreamID, account string, cfg *jsapi.StreamConfig) *record.StreamRow {
	t.Helper()
	row := request(t, id, account, cfg)
	row.Phase = record.StreamLive
	return row
}

func TestReservationsCountStoredAndPendingStreamsOnce(t *testing.T) {
	t.Parallel()
	const full = jsapi.CodeStorageResourcesExceeded
	// Account A has reserved 3*10 + 30 + 20 = 80. The server has 10 + 30 + 20 + 5 = 65.
	pending := []record.StreamRow{
		*request(t, 1, "A", onFile(10, 3)), // stored already
		*update(t, 2, "A", onFile(30, 1)),  // stored with 15
		*request(t, 3, "A", onFile(20, 1)),
		*request(t, 4, "B", onFile(5, 1)),
		{ID: 5, Account: "A", Phase: record.StreamDeleting, Request: &record.Request{}},
	}
	for name, tt := range map[string]struct {
		limits *Limits
		row    *record.StreamRow
		want   jsapi.ErrCode
	}{
		"fills the account":       {maxFile(100), request(t, 9, "A", onFile(20, 1)), 0},
		"past the account":        {maxFile(100), request(t, 9, "A", onFile(21, 1)), full},
		"replicas multiply":       {maxFile(100), request(t, 9, "A", onFile(7, 3)), full},
		"no byte left":            {maxFile(80), request(t, 9, "A", onFile(-1, 1)), full},
		"overflowing product":     {maxFile(100), request(t, 9, "A", onFile(math.MaxInt64, 3)), full},
		"other storage":           {maxFile(0), request(t, 9, "A", inMemory(500)), 0},
		"other account":           {maxFile(0), request(t, 9, "B", onFile(500, 1)), 0},
		"fills the server":        {maxFileStore(100), request(t, 9, "B", onFile(35, 3)), 0},
		"past the server":         {maxFileStore(100), request(t, 9, "B", onFile(36, 1)), full},
		"update that fits":        {maxFile(100), update(t, 1, "A", onFile(50, 1)), 0},
		"update of replicas":      {maxFile(99), update(t, 1, "A", onFile(10, 5)), full},
		"shrinking when too full": {maxFile(1), update(t, 1, "A", onFile(9, 3)), 0},
	} {
		l, one, two := newLedger(tt.limits)
		one.put(1, "A", onFile(10, 3), 0)
		two.put(2, "A", onFile(15, 1), 0)
		mustSync(t, l)
		wantCode(t, name, l.Tally(tt.limits, tt.row.Account, 3, pending).Check(tt.row), tt.want)
	}
}

func TestHugeReservationsDoNotWrapAround(t *testing.T) {
	t.Parallel()
	l, one, _ := newLedger(maxFile(100))
	check := func() error {
		mustSync(t, l)
		return l.Tally(l.Limits(), "A", 0, nil).Check(request(t, 9, "A", onFile(50, 1)))
	}
	for id := range record.StreamID(4) {
		one.put(id+1, "A", onFile(1<<62, 1), 0)
	}
	wantCode(t, "2^64 bytes reserved", check(), jsapi.CodeStorageResourcesExceeded)
	for id := range record.StreamID(4) {
		one.remove(id + 1)
	}
	wantCode(t, "none reserved", check(), 0)
}

func TestCreatesWrittenTogetherCountEachOther(t *testing.T) {
	t.Parallel()
	l, _, _ := newLedger(limitsOf(func(_ *Limits, a *jsapi.AccountLimits) { a.MaxStreams, a.MaxMemory = 2, 100 }))
	tally := l.Tally(l.Limits(), "A", 0, nil)
	tally.Add(request(t, 1, "A", inMemory(60)))
	wantCode(t, "bytes", tally.Check(request(t, 2, "A", inMemory(60))), jsapi.CodeMemoryResourcesExceeded)
	tally.Add(request(t, 2, "A", inMemory(1)))
	wantCode(t, "count", tally.Check(request(t, 3, "A", inMemory(1))), jsapi.CodeMaximumStreamsLimit)
}

func TestPublishesSeePlannedAndReplicatedBytes(t *testing.T) {
	t.Parallel()
	const full = jsapi.CodeAccountResourcesExceeded
	l, one, two := newLedger(maxFile(100))
	cfg := onFile(-1, 1)
	one.put(1, "A", cfg, 0)
	two.put(2, "A", onFile(-1, 3), 20)
	two.put(3, "B", cfg, 1000)
	two.put(4, "A", inMemory(-1), 1000)
	mustSync(t, l)
	m := l.Meter(&record.StreamRow{ID: 1, Group: 1, Account: "A"})
	other := l.Meter(&record.StreamRow{ID: 5, Group: 2, Account: "A"})
	wantCode(t, "a byte too many", m.Admit(cfg, 0, 41), full)
	wantCode(t, "the rest", m.Admit(cfg, 0, 40), 0)
	one.put(1, "A", cfg, 0)
	mustSync(t, l)
	wantCode(t, "another group, before the message is applied", other.Admit(cfg, 0, 1), full)
	m.Set(30)
	wantCode(t, "after a planned removal", other.Admit(cfg, 0, 10), 0)
	l.EndTerm(1)
	wantCode(t, "after the term ended with nothing applied", other.Admit(cfg, 10, 30), 0)
	two.remove(2)
	mustSync(t, l)
	wantCode(t, "after a stream was deleted elsewhere", other.Admit(cfg, 40, 60), 0)

	l.SetLimits(maxFileStore(1100))
	wantCode(t, "at the server's limit", other.Admit(cfg, 100, 1), 0)
	wantCode(t, "above it", other.Admit(cfg, 101, 1), jsapi.CodeInsufficientResources)
}

func TestLedgerReadsOnlyChangedStreams(t *testing.T) {
	t.Parallel()
	l, one, _ := newLedger(limitsOf(func(_ *Limits, a *jsapi.AccountLimits) { a.MaxStreams = 5 }))
	for id := range record.StreamID(100) {
		one.put(id+1, "A", onFile(-1, 1), 1)
	}
	m := l.Meter(&record.StreamRow{ID: 1, Group: 1, Account: "A"})
	l.BeginTerm(1)
	if m.On() || one.reads != 0 {
		t.Fatalf("without a byte limit: metering %v, %d rows read", m.On(), one.reads)
	}
	l.SetLimits(maxFile(200))
	one.put(7, "A", onFile(-1, 1), 101)
	mustSync(t, l)
	wantCode(t, "full", m.Admit(onFile(-1, 1), 1, 1), jsapi.CodeAccountResourcesExceeded)
	if !m.On() || one.reads != 101 {
		t.Fatalf("metering %v, %d rows read; want all 100 once and the changed one", m.On(), one.reads)
	}
	one.put(7, "A", onFile(-1, 1), 0)
	one.err = record.ErrDamaged
	if err := l.Sync(); !errors.Is(err, record.ErrDamaged) {
		t.Fatalf("Sync of a corrupt replica: %v", err)
	}
	one.err = nil
	mustSync(t, l)
	wantCode(t, "after a failed read", m.Admit(onFile(-1, 1), 1, 1), 0)
}
