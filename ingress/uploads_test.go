package ingress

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
		n.stream(nil)
		n.term.hold()
		n.flood(7, chunk)
		want("with a small backlog")
		n.flood(12, chunk)
		want("with a large backlog", "_INBOX.flood 2s")
		n.hub.conn.inject(Msg{Subject: "s.a", Reply: "_INBOX.other.1", Data: make([]byte, chunk)})
		want("after one message of another client")
		n.term.release()
		want("after the commit", "_INBOX.flood 0s")
		if got := n.state().Msgs; got != 20 {
			t.Errorf("%d messages are stored, want all 20", got)
		}
	})
}
