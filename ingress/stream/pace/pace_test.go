package pace

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// startPacer runs a pacer whose measurements end when the test sends their result.
func startPacer(t *testing.T) (*Pacer, chan<- map[string][]string) {
	t.Helper()
	results := make(chan map[string][]string)
	p := New(func(ctx context.Context) (int, map[string][]string) {
		select {
		case slow := <-results:
			return firstWindow, slow
		case <-ctx.Done():
			return firstWindow, nil
		}
	})
	go p.Run(t.Context())
	return p, results
}

func TestWindowClosesUntilItIsMeasured(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p, results := startPacer(t)
		var woken atomic.Int32
		s, other := p.NewSender(func() { woken.Add(1) }), p.NewSender(nil)
		s.Sent(firstWindow)
		s.Wait()
		synctest.Wait()
		if s.Room("A", "i") || woken.Load() != 0 {
			t.Error("there is room in a used window")
		}
		if !other.Room("A", "i") {
			t.Error("another sender does not get its one delivery")
		}
		if other.Sent(1); other.Room("A", "i") {
			t.Error("another sender gets a second delivery")
		}
		results <- nil
		synctest.Wait()
		if s.Sent(1); !s.Room("A", "i") || woken.Load() != 1 {
			t.Errorf("after the measurement: room %v, woken %d times", s.Room("A", "i"), woken.Load())
		}
		select {
		case results <- nil:
			t.Error("an idle pacer measures")
		case <-time.After(time.Minute):
		}
	})
}

func TestOnlySlowReceiversWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p, results := startPacer(t)
		s := p.NewSender(func() {})
		s.Wait()
		results <- map[string][]string{"A": {"_INBOX.a", "_INBOX.b.*", ">", "_INBOX.>", "_INBOX.*"}, "": {"routed"}}
		synctest.Wait()
		for r, want := range map[receiver]bool{
			{"A", "_INBOX.a"}: false, {"A", "_INBOX.b.1"}: false, {"A", "routed"}: false, {"B", "routed"}: false,
			{"B", "_INBOX.a"}: true, {"A", "_INBOX.b"}: true, {"A", "_INBOX.c"}: true, {"A", "_INBOX.a.1"}: true,
		} {
			if got := s.Room(r.account, r.subject); got != want {
				t.Errorf("room for %v: %v, want %v", r, got, want)
			}
		}
		s.Wait()
		results <- nil
		synctest.Wait()
		if !s.Room("A", "_INBOX.a") {
			t.Error("a receiver that has caught up still waits")
		}
	})
}
