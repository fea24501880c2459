package migrate

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestReadYieldsEveryMessageOnceWhateverTheGaps(t *testing.T) {
	t.Parallel()
	for seed := range uint64(30) {
		random := rand.New(rand.NewPCG(seed, 0))
		var seqs []uint64
		last := uint64(0)
		for range 1 + random.IntN(5) {
			last += random.Uint64N(1 << random.IntN(58))
			for step, n := uint64(1)<<random.IntN(4), 1+random.IntN(800); n > 0; n-- {
				last += 1 + random.Uint64N(step)
				seqs = append(seqs, last)
			}
		}
		state := &jsapi.StreamState{Msgs: uint64(len(seqs)), FirstSeq: seqs[0], LastSeq: last + random.Uint64N(1<<random.IntN(58))}
		source := append(slices.Clone(seqs), state.LastSeq+1) // published meanwhile
		var gets atomic.Int64
		get := func(_ context.Context, seq uint64) (*jsapi.StoredMsg, error) {
			gets.Add(1)
			i, _ := slices.BinarySearch(source, seq)
			return &jsapi.StoredMsg{Sequence: source[i]}, nil
		}
		had := random.IntN(len(seqs))
		var got []uint64
		for m, err := range readMessages(t.Context(), get, seqs[had], state) {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, m.Sequence)
		}
		if !slices.Equal(got, seqs[had+1:]) || gets.Load() > int64(3*len(seqs)+100) {
			t.Fatalf("seed %d: %d of %d messages in %d gets", seed, len(got), len(seqs)-had-1, gets.Load())
		}
	}
}

func TestReadYieldsNothingBehindAFailedGet(t *testing.T) {
	t.Parallel()
	broken := errors.New("broken")
	get := func(_ context.Context, seq uint64) (*jsapi.StoredMsg, error) {
		if seq == 700 {
			return nil, broken
		}
		return &jsapi.StoredMsg{Sequence: seq}, nil
	}
	var failed error
	for m, err := range readMessages(t.Context(), get, 0, &jsapi.StreamState{Msgs: 9000, FirstSeq: 1, LastSeq: 9000}) {
		failed = err
		if m != nil && m.Sequence >= 700 {
			t.Fatalf("yielded %d", m.Sequence)
		}
	}
	if !errors.Is(failed, broken) {
		t.Fatalf("ended with %v", failed)
	}
}
