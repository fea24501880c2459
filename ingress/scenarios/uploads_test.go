package scenarios_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"
)

func TestAnUploadIsPausedUntilItsBacklogIsCommitted(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var calls []string
	cfg := Config{PauseClient: func(_ context.Context, _, inbox string, _ time.Time, d time.Duration) {
		mu.Lock()
		defer mu.Unlock()
		calls = append(calls, fmt.Sprint(inbox, " ", d))
	}}
	cfg.Plan.Budget = 6 << 20
	inWorld(t, cfg, func(t *testing.T, n *node) {
		want := func(when string, want ...string) {
			t.Helper()
			wait()
			mu.Lock()
			defer mu.Unlock()
			if !slices.Equal(calls, want) {
				t.Fatalf("%s: pauses %q, want %q", when, calls, want)
			}
			calls = nil
		}
		const chunk = 128 << 10
		n.CreateStream(nil)
		n.Term.Hold()
		n.flood(7, chunk)
		want("with a small backlog")
		n.flood(12, chunk)
		want("with a large backlog", "_INBOX.flood 2s")
		n.Hub.Client.Inject(Msg{Subject: "s.a", Reply: "_INBOX.other.1", Data: make([]byte, chunk)})
		want("after one message of another client")
		n.Term.Release()
		want("after the commit", "_INBOX.flood 0s")
		if got := n.StreamState().Msgs; got != 20 {
			t.Errorf("%d messages are stored, want all 20", got)
		}
	})
}

func TestBytesInTransitOfAPausedUploadAreAdmitted(t *testing.T) {
	t.Parallel()
	const chunk, chunks = 128 << 10, 48
	cfg := Config{PauseClient: func(context.Context, string, string, time.Time, time.Duration) {}}
	cfg.Plan.Budget = chunks * chunk
	inWorld(t, cfg, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		var before uint64
		stored := func(flood, other int) uint64 {
			n.Term.Hold()
			n.flood(flood, chunk)
			for range other {
				n.Hub.Client.Inject(Msg{Subject: "s.a", Reply: "_INBOX.other.1", Data: make([]byte, chunk)})
			}
			wait()
			n.Term.Release()
			wait()
			added := n.StreamState().Msgs - before
			before += added
			return added
		}
		if got := stored(2*chunks, 4); got != 2*chunks+4 {
			t.Errorf("%d messages were stored, want all %d of the upload and 4 of another client", got, 2*chunks)
		}
		if got := stored(5*chunks, 0); got < 2*chunks || got > 13*chunks/4 {
			t.Errorf("%d messages of a client that ignores the pause were stored, want about %d", got, 3*chunks)
		}
	})
}
