package writeback

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"
)

// memStore is a Store whose scans may stop early, as they do among deleted rows.
type memStore struct {
	rows          map[string]string
	rng           *rand.Rand
	reads, writes int
}

func newMemStore(seed uint64) *memStore {
	return &memStore{rows: map[string]string{}, rng: rand.New(rand.NewPCG(seed, 2))}
}

func keysBetween(rows map[string]string, from, to []byte) (keys []string) {
	for key := range rows {
		if key >= string(from) && key < string(to) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

func (m *memStore) Get(key []byte) ([]byte, bool) {
	m.reads++
	value, ok := m.rows[string(key)]
	return []byte(value), ok
}

func (m *memStore) Seek(from, to []byte) (key, value []byte, ok bool) {
	m.reads++
	if keys := keysBetween(m.rows, from, to); len(keys) > 0 {
		return []byte(keys[0]), []byte(m.rows[keys[0]]), true
	}
	return nil, nil, false
}

func (m *memStore) Scan(from, to []byte, limit int, f func(key, value []byte)) []byte {
	m.reads++
	for i, key := range keysBetween(m.rows, from, to) {
		if i == limit {
			return []byte(key)
		}
		if f([]byte(key), []byte(m.rows[key])); m.rng.IntN(20) == 0 {
			return []byte(key + "\x00")
		}
	}
	return to
}

func (m *memStore) Each(from, to []byte, f func(value []byte)) {
	for _, key := range keysBetween(m.rows, from, to) {
		f([]byte(m.rows[key]))
	}
}

func (m *memStore) Put(key, value []byte) {
	m.writes++
	if len(value) > math.MaxUint16 {
		panic("the value does not fit into a row")
	}
	m.rows[string(key)] = string(value)
}

func (m *memStore) Delete(key []byte) {
	m.writes++
	delete(m.rows, string(key))
}

func (m *memStore) DeleteRange(from, to []byte) {
	m.writes++
	maps.DeleteFunc(m.rows, func(key, _ string) bool { return key >= string(from) && key < string(to) })
}

const start = int64(1_700_000_000 * time.Second)

// testKey returns keys of three kinds: short ones, and long ones that differ early or late.
func testKey(n int) []byte {
	return fmt.Appendf(nil, []string{"a%04d", "b%04d-and-more", "c-the-same-%04d"}[min(n/200, 2)], n)
}

func drain(b *Buffer) {
	for at := b.Deadline(); at != math.MaxInt64; at = b.Deadline() {
		b.Flush(max(at, start))
	}
}

// countBytes returns the size of all rows that a Buffer holds, including the spare ones.
func countBytes(b *Buffer) (size int) {
	if b.open == nil {
		return 0
	}
	for _, s := range slices.Concat(b.open.chunks...)[1:] {
		size += s.row.size()
	}
	for _, r := range slices.Concat(slices.Concat(b.open.spare.dropped[:], b.open.spare.free[:])...) {
		size += r.size()
	}
	return size
}

func TestBufferMatchesAMapAcrossReloads(t *testing.T) {
	t.Parallel()
	const keys = 600
	seeds := uint64(6)
	if os.Getenv("SOAK") != "" {
		seeds = 300
	}
	for seed := range seeds {
		rng, store := rand.New(rand.NewPCG(seed, 1)), newMemStore(seed)
		pool := NewPool(Config{Bytes: []int{4 << 10, 40 << 10, 1 << 20}[seed%3], MinShare: 1 << 10, BusyChanges: 8})
		b, model, now, openFor := New(store, pool), map[string]string{}, start, 0
		var sealed [][2]map[string]string // the store and the model, after the last envelopes
		for step := range 4000 {
			n := rng.IntN(keys)
			span := 1 + rng.IntN(1+rng.IntN(keys/2))
			key, to, value := testKey(n), testKey(n+span), bytes.Repeat([]byte{byte(step)}, rng.IntN(40))
			switch op := rng.IntN(200); {
			case op < 6:
				for i := n; i < n+span; i++ {
					key = testKey(i)
					if op < 4 {
						b.Put(key, bytes.Repeat(value, 8))
						model[string(key)] = string(bytes.Repeat(value, 8))
					} else {
						b.Delete(key)
						delete(model, string(key))
					}
				}
			case op < 50:
				if op == 6 {
					value = make([]byte, 60_000)
				}
				if op%8 == 0 {
					b.PutThrough(key, value)
				} else {
					b.Put(key, value)
				}
				model[string(key)] = string(value)
			case op < 80:
				b.Delete(key)
				delete(model, string(key))
			case op < 81:
				b.DeleteRange(key, to)
				maps.DeleteFunc(model, func(k, _ string) bool { return k >= string(key) && k < string(to) })
			case op < 100:
				now += rng.Int64N(int64([]time.Duration{time.Millisecond, 3 * time.Second}[rng.IntN(20)/19]))
				if b.Flush(now); b.Dirty() {
					t.Fatalf("seed %d, step %d: dirty after a Flush", seed, step)
				}
				if counted := countBytes(b); counted != pool.bytes {
					t.Fatalf("seed %d, step %d: the rows take %d bytes, and the pool counts %d", seed, step, counted, pool.bytes)
				}
				if got, err := Peek(store, key); err != nil || string(got) != model[string(key)] {
					t.Fatalf("seed %d, step %d: Peek of %s is %q, %v; want %q", seed, step, key, got, err, model[string(key)])
				}
				sealed = append(sealed[max(len(sealed)-2, 0):], [2]map[string]string{maps.Clone(store.rows), maps.Clone(model)})
			case op < 102 && len(sealed) > 0:
				sealed = sealed[:1+rng.IntN(len(sealed))]
				store.rows, model = maps.Clone(sealed[len(sealed)-1][0]), maps.Clone(sealed[len(sealed)-1][1])
				b.Release()
				var err error
				b, err = Load(store, pool)
				if err != nil {
					t.Fatalf("seed %d, step %d: %v", seed, step, err)
				}
			case op < 160:
				want, exists := model[string(key)]
				if got, ok := b.Get(key); ok != exists || string(got) != want {
					t.Fatalf("seed %d, step %d: %s is %q, %t; want %q, %t", seed, step, key, got, ok, want, exists)
				}
			default:
				want := append(keysBetween(model, key, to), "")
				for _, k := range want[:min(len(want), 1+rng.IntN(20))] {
					got, value, ok := b.Seek(key, to)
					if ok != (k != "") || string(got) != k || string(value) != model[k] {
						t.Fatalf("seed %d, step %d: seek from %q to %s found %q, want %q", seed, step, key, to, got, k)
					}
					key = []byte(k + "\x00")
				}
			}
			if b.open != nil {
				openFor++
			}
		}
		drain(b)
		if !maps.Equal(store.rows, model) || pool.bytes != 0 || pool.open != 0 || openFor < 2000 {
			t.Fatalf("seed %d: %d rows stored of %d; pool %+v; open for %d steps", seed, len(store.rows), len(model), *pool, openFor)
		}
	}
}

// opened returns a Buffer that has just become busy.
func opened(store *memStore, pool *Pool) *Buffer {
	b := New(store, pool)
	b.Flush(start)
	for range pool.cfg.BusyChanges {
		b.Delete(testKey(0))
	}
	b.Flush(start)
	return b
}

func TestBuffersShareTheirPool(t *testing.T) {
	t.Parallel()
	const limit, least = 64 << 10, 8 << 10
	pool := NewPool(Config{Bytes: limit, MinShare: least})
	var buffers []*Buffer
	for round := range 60 {
		buffers = append(buffers, opened(newMemStore(0), pool))
		for _, b := range buffers {
			for i := range 20 {
				b.Put(testKey(20*round+i), make([]byte, 50))
			}
			if b.Flush(start); pool.bytes > limit+least {
				t.Fatalf("%d Buffers use %d bytes", len(buffers), pool.bytes)
			}
		}
	}
	if pool.open != limit/least {
		t.Errorf("%d Buffers are open", pool.open)
	}
}

func TestADroppedRowIsReusedOnlyAfterAFlush(t *testing.T) {
	t.Parallel()
	b := opened(newMemStore(0), NewPool(Config{Bytes: 1 << 20}))
	for n := range 100 {
		b.Put(testKey(n), nil)
	}
	dropped, _, _ := b.Seek(testKey(7), testKey(8))
	b.DeleteRange(testKey(7), testKey(8))
	b.Put(testKey(100), nil)
	if !bytes.Equal(dropped, testKey(7)) {
		t.Errorf("before the Flush, the key of the dropped row has become %s", dropped)
	}
	b.Flush(start)
	before := b.pool.bytes
	b.Put(testKey(101), nil)
	if b.pool.bytes != before {
		t.Errorf("a new row has taken %d bytes, although there was a spare one", b.pool.bytes-before)
	}
}

func TestRetirementIsBounded(t *testing.T) {
	t.Parallel()
	store := newMemStore(0)
	b := opened(store, NewPool(Config{Bytes: 32 << 20}))
	for n := range 20 * retireStep {
		if b.Put(testKey(n), nil); n%100 == 99 {
			b.Flush(start)
		}
	}
	b.Flush(start)
	store.writes = 0
	if b.Flush(b.Deadline()); store.writes < retireStep || store.writes > 2*retireStep {
		t.Errorf("one step wrote %d rows", store.writes)
	}
}

func TestLoadRejectsACorruptRedoLog(t *testing.T) {
	t.Parallel()
	second := string(recordKey(uint64(start) + 1))
	for name, corrupt := range map[string]func(rows map[string]string){
		"missing record":    func(rows map[string]string) { delete(rows, second) },
		"truncated record":  func(rows map[string]string) { rows[second] = rows[second][:4] },
		"unknown operation": func(rows map[string]string) { rows[second] = "\x09" + rows[second][1:] },
		"empty head":        func(rows map[string]string) { rows["\xf0"] = "" },
	} {
		store, pool := newMemStore(0), NewPool(Config{Bytes: 1 << 20})
		b := opened(store, pool)
		for n := range 3 {
			b.Put(testKey(n), []byte("value"))
			b.Flush(start)
		}
		b.Release()
		corrupt(store.rows)
		if _, err := Load(store, pool); !errors.Is(err, ErrCorrupt) || pool.open+pool.bytes != 0 {
			t.Errorf("%s: error %v, pool %+v", name, err, *pool)
		}
	}
}
