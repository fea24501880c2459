package plan

import (
	"errors"
	"math"
	"math/rand/v2"
	"reflect"
	"strconv"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest/testseed"
	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// fakeIDs holds the generations of one stream.
type fakeIDs struct {
	idIndex     []byte
	generations map[uint64]map[string]dedupEntry
}

func (f *fakeIDs) applyIDs(body []byte) error {
	c, err := command.ParseMessageIDs(body)
	for _, number := range c.Deletes {
		delete(f.generations, number)
	}
	for _, use := range c.Puts {
		if f.generations[c.Generation] == nil {
			f.generations[c.Generation] = map[string]dedupEntry{}
		}
		f.generations[c.Generation][use.ID] = dedupEntry{use.Seq, use.Time}
	}
	f.idIndex = c.Index
	return err
}

func (f *fakeIDs) IDIndex(record.StreamID) ([]byte, error) { return f.idIndex, nil }

func (f *fakeIDs) FindID(_ record.StreamID, numbers []uint64, id string) (uint64, int64, error) {
	for _, number := range numbers {
		if e, ok := f.generations[number][id]; ok {
			return e.seq, e.at, nil
		}
	}
	return 0, 0, nil
}

func (f *fakeIDs) IDs(_ record.StreamID, each func(string) bool) error {
	for _, ids := range f.generations {
		for id := range ids {
			if !each(id) {
				return nil
			}
		}
	}
	return nil
}

// storeWithIDRow commits a message whose ID has a row of its own, as in release 0.1.0.
func (w *world) storeWithIDRow(subject, id string) {
	_, seq := w.store(subject, id, "")
	w.p.Flush()
	w.commitAll()
	w.ids2[1][id] = dedupEntry{*seq, w.open().State().LastTime}
}

func (w *world) drain(rng *rand.Rand) {
	for w.p.Flush(); len(w.queue) > 0 || !w.p.Planning(); {
		w.end(rng)
	}
}

func (w *world) open() *Stream {
	w.t.Helper()
	s, err := w.p.Open(1)
	if err != nil {
		w.t.Fatal(err)
	}
	return s
}

func (w *world) trimIDs(until int64) {
	w.do(func(*Planner) uint64 {
		s := w.open()
		s.TrimDedup(until, 3)
		return s.Rests()
	})
}

// checkIDs compares the ID index with the planned messages, whose payloads are their IDs.
func (w *world) checkIDs(until int64) {
	w.t.Helper()
	s, seen := w.open(), map[string]bool{}
	for seq := s.State().LastSeq; seq > 0; seq-- {
		m := s.Planned(seq)
		id := string(m.Payload)
		if got := s.LastID(); seq == s.State().LastSeq && got != id {
			w.t.Fatalf("the last ID is %q, want %q", got, id)
		}
		if m.Time <= until {
			return
		}
		if got, at, _ := s.Dedup(id); id != "" && !seen[id] && (got != seq || at != m.Time) {
			w.t.Fatalf("ID %q is message %d at %d, want %d at %d", id, got, at, seq, m.Time)
		}
		seen[id] = true
	}
}

// IDs are used again, envelopes fail and leaders change. The first IDs are of release 0.1.0.
func TestEveryIDInTheWindowIsFound(t *testing.T) {
	t.Parallel()
	const window, steps = 1000, 4000
	rng := rand.New(rand.NewPCG(testseed.Pick(t), 9))
	w, until, most := newWorld(t, Config{}), int64(0), 0
	w.create()
	for i := range 100 {
		w.storeWithIDRow("a", strconv.Itoa(i))
	}
	w.term++
	w.lead(Config{})
	w.p.minGenerationIDs = 4
	for range steps {
		w.now += rng.Int64N(20)
		switch n := rng.IntN(100); {
		case n < 60:
			id := strconv.Itoa(rng.IntN(150))
			w.store("a", id, id)
		case n < 63:
			w.store("a", "", "")
		case n < 70:
			until = w.now - window
			w.trimIDs(until)
		case n < 99:
			w.p.Flush()
			w.end(rng)
		default:
			w.drain(rng)
			w.term++
			w.lead(Config{})
			w.p.minGenerationIDs = 4
		}
		most = max(most, len(w.generations))
		if w.p.Planning() {
			w.checkIDs(until)
		}
	}
	if most < 3 || most > 16 {
		t.Errorf("the store held up to %d generations, want 3 to 16", most)
	}
	w.drain(rng)
	w.trimIDs(math.MaxInt64)
	if w.drain(rng); len(w.generations)+len(w.ids2[1]) > 0 || w.open().HasIDs() {
		t.Errorf("%d generations and %d rows of level 1 are left", len(w.generations), len(w.ids2[1]))
	}
}

func TestGenerationOfImportedIDsMayExpireBeforeItIsWritten(t *testing.T) {
	t.Parallel()
	w := newWorld(t, Config{})
	w.p.minGenerationIDs = 4
	s := w.create()
	w.do(func(p *Planner) uint64 {
		s.Import(&record.Message{Seq: 1, Time: 10, Subject: "a"}, "expired")
		s.TrimDedup(20, 1)
		s.Import(&record.Message{Seq: 2, Time: 40, Subject: "a"}, "newer")
		s.Import(&record.Message{Seq: 3, Time: 15, Subject: "a"}, "older")
		if _, next := s.TrimDedup(20, 1); next != 40 {
			t.Errorf("the next trim is due at %d, want 40", next)
		}
		return p.OpenEnvelope()
	})
	w.p.Flush()
	w.commitAll()
	want := map[uint64]map[string]dedupEntry{2: {"newer": {2, 40}, "older": {3, 15}}}
	if !reflect.DeepEqual(w.generations, want) {
		t.Errorf("the store holds %v, want %v", w.generations, want)
	}
}

func TestNewLeaderLoadsTheFilterOfManyIDsAtOnce(t *testing.T) {
	t.Parallel()
	const stored = 3 * minFilterKeys
	w := newWorld(t, Config{})
	w.p.minGenerationIDs = 4
	w.create()
	for i := range stored {
		if w.store("a", "", strconv.Itoa(i)); i%1000 == 0 || i == stored-1 {
			w.p.Flush()
			w.commitAll()
		}
	}
	w.term++
	w.lead(Config{})
	var steps []func()
	w.p.notify.Background = func(work, done func()) { steps = append(steps, work, done) }
	s := w.open()
	for i := range filterAfter {
		s.Dedup("new" + strconv.Itoa(i))
	}
	for len(steps) > 0 {
		runStep(&steps)
	}
	if s.filters.ids.words == nil {
		t.Fatalf("no filter after %d lookups", filterAfter)
	}
	for i := range stored {
		if seq, _, _ := s.Dedup(strconv.Itoa(i)); seq != uint64(i+1) {
			t.Fatalf("ID %d is message %d", i, seq)
		}
	}
}

func TestIDIndexEncoding(t *testing.T) {
	t.Parallel()
	want := idIndex{list: []generation{{1, 2, -3, 4}, {300, 5, 6, 7}}, closed: true, lastSeq: 304, lastID: "a\x00"}
	row := want.encode()
	if got, err := parseIDIndex(row); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("parsed %+v, %v, want %+v", got, err, want)
	}
	for n := range len(row) - len(want.lastID) {
		if _, err := parseIDIndex(row[:n]); !errors.Is(err, record.ErrFormat) {
			t.Errorf("parsing the first %d bytes: %v", n, err)
		}
	}
}
