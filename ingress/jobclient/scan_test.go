package jobclient

import (
	"cmp"
	"context"
	"encoding/json"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// fakeStream replies to STREAM.MSG.GET from messages, which are sorted by sequence.
type fakeStream struct {
	messages []*jsapi.StoredMsg
	latency  time.Duration
	failAt   uint64 // reading this message fails

	mu                              sync.Mutex
	requests, inFlight, maxInFlight int
}

// add appends count consecutive messages on a subject.
func (f *fakeStream) add(subject string, first, count uint64) *fakeStream {
	for i := range count {
		f.messages = append(f.messages, &jsapi.StoredMsg{Subject: subject, Sequence: first + i})
	}
	return f
}

func (f *fakeStream) info() *jsapi.StreamInfo {
	return &jsapi.StreamInfo{Config: jsapi.StreamConfig{Name: "S"}, State: jsapi.StreamState{
		Msgs: uint64(len(f.messages)), FirstSeq: f.messages[0].Sequence, LastSeq: f.messages[len(f.messages)-1].Sequence,
	}}
}

func (f *fakeStream) Send(_ context.Context, _ string, body []byte) ([]byte, error) {
	f.mu.Lock()
	f.requests, f.inFlight, f.maxInFlight = f.requests+1, f.inFlight+1, max(f.maxInFlight, f.inFlight+1)
	f.mu.Unlock()
	<-time.After(f.latency)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.inFlight--
	var get jsapi.MsgGetRequest
	if err := json.Unmarshal(body, &get); err != nil {
		return nil, err
	}
	i := slices.IndexFunc(f.messages, func(m *jsapi.StoredMsg) bool {
		bySequence := m.Sequence == get.Seq && get.NextFor == ""
		byFilter := m.Sequence >= get.Seq && get.NextFor != "" && jsapi.SubjectMatches(get.NextFor, m.Subject)
		return bySequence ||
			byFilter
	})
	switch {
	case i < 0:
		return json.Marshal(jsapi.Response{Error: jsapi.NewError(jsapi.CodeNoMessageFound)})
	case f.messages[i].Sequence == f.failAt:
		return json.Marshal(jsapi.Response{Error: jsapi.NewError(jsapi.CodeClusterNotAvail)})
	}
	return json.Marshal(jsapi.MsgGetResponse{Message: f.messages[i]})
}

// checkScan compares a scan with a plain pass over the messages. A limit above 0 ends it after that many.
func (f *fakeStream) checkScan(t *testing.T, transport Transport, scan Scan, limit int) {
	t.Helper()
	var want, got []uint64
	for _, m := range f.messages {
		if m.Subject == cmp.Or(scan.Filter, m.Subject) && m.Sequence >= scan.From && m.Sequence <= cmp.Or(scan.To, m.Sequence) {
			want = append(want, m.Sequence)
		}
	}
	if scan.NewestFirst {
		slices.Reverse(want)
	}
	if limit > 0 {
		want = want[:min(limit, len(want))]
	}
	err := Client{Transport: transport}.ScanStream(t.Context(), scan, func(m *jsapi.StoredMsg) bool {
		got = append(got, m.Sequence)
		return len(got) != limit
	})
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("%+v, limit %d: %v\ngot  %v\nwant %v", scan, limit, err, got, want)
	}
}

func TestScanVisitsTheSelectedMessagesInOrder(t *testing.T) {
	t.Parallel()
	for seed := range uint64(50) {
		random, f, seq := rand.New(rand.NewPCG(seed, 0)), &fakeStream{}, uint64(0)
		for range 200 {
			seq++
			if random.IntN(40) == 0 {
				seq += random.Uint64N(1 << random.IntN(31))
			}
			f.add([]string{"a", "a", "b"}[random.IntN(3)], seq, 1)
		}
		bound := func() uint64 { return random.Uint64N(2) * f.messages[random.IntN(200)].Sequence }
		f.checkScan(t, f, Scan{
			Stream: f.info(), Filter: []string{"", "a", "b"}[random.IntN(3)], From: bound(), To: bound(),
			NewestFirst: seed%2 == 0, MaxReadAhead: []uint64{0, 1, 16}[random.IntN(3)],
		}, random.IntN(2)*random.IntN(100))
	}
}

// A restored stream has such a gap.
func TestScanCrossesAGapOfABillionSequences(t *testing.T) {
	t.Parallel()
	for _, newestFirst := range []bool{false, true} {
		for readAhead, maxRequests := range map[uint64]int{0: 500, 16: 200} {
			f := new(fakeStream).add("a", 1, 50).add("a", 1e9+51, 50)
			f.checkScan(t, f, Scan{Stream: f.info(), NewestFirst: newestFirst, MaxReadAhead: readAhead}, 0)
			if f.requests > maxRequests {
				t.Errorf("newest first %v, read-ahead %d: %d requests", newestFirst, readAhead, f.requests)
			}
		}
	}
}

func TestScanBoundsItsParallelReads(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		messageSize, readAhead uint64
		want                   int
	}{{100, 0, maxParallelGets}, {500_000, 0, 4}, {8 << 20, 0, 1}, {100, 16, 16}} {
		synctest.Test(t, func(t *testing.T) {
			f := (&fakeStream{latency: time.Millisecond}).add("a", 1, 35) // long enough to keep all readers busy
			info := f.info()
			info.State.Bytes = info.State.Msgs * tt.messageSize
			f.checkScan(t, f, Scan{Stream: info, MaxReadAhead: tt.readAhead}, 0)
			if f.maxInFlight != tt.want {
				t.Errorf("%+v: %d reads in flight", tt, f.maxInFlight)
			}
		})
	}
}

func TestScanStopsAtAFailedRead(t *testing.T) {
	t.Parallel()
	for failAt := uint64(1); failAt <= 20; failAt++ {
		f := (&fakeStream{failAt: failAt}).add("a", 1, 20)
		scan := Scan{Stream: f.info(), NewestFirst: true, MaxReadAhead: 4}
		err := Client{Transport: f}.ScanStream(t.Context(), scan, func(m *jsapi.StoredMsg) bool {
			if m.Sequence <= failAt {
				t.Errorf("visited %d after the failure at %d", m.Sequence, failAt)
			}
			return true
		})
		if !jsapi.IsCode(err, jsapi.CodeClusterNotAvail) {
			t.Errorf("failure at %d: %v", failAt, err)
		}
	}
}

// fakeHistory is a fakeStream that is also a RecordReader.
type fakeHistory struct {
	*fakeStream
	incomplete bool
}

func (f fakeHistory) ReadRecords(_ context.Context, _ string, from, end uint64) []*jsapi.StoredMsg {
	if f.incomplete {
		return nil
	}
	return slices.Clone(f.messages[from-1 : end-1])
}

func TestScanReadsOnlyHistoriesInBatches(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		historyFor              string
		allowDirect, incomplete bool
		requests                int
	}{{"Q", true, false, 1}, {"Q", true, true, 100}, {"Q", false, false, 100}, {"", true, false, 100}} {
		f := new(fakeStream).add("a", 1, 50).add("b", 51, 50)
		info := f.info()
		info.Config.AllowDirect, info.Config.Metadata = tt.allowDirect, map[string]string{jsapi.MetaHistoryFor: tt.historyFor}
		f.checkScan(t, fakeHistory{f, tt.incomplete}, Scan{Stream: info, Filter: "a", NewestFirst: true}, 0)
		if f.requests != tt.requests {
			t.Errorf("%+v: %d single requests", tt, f.requests)
		}
	}
}
