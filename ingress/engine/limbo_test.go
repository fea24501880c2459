package engine

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// TestLimbo: told in order at their time, the oldest early above the bound, all of
// them at the end.
func TestLimbo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		pass := func(d time.Duration) {
			<-time.After(d)
			synctest.Wait()
		}
		var mu sync.Mutex
		var told []string
		l := newLimbo(time.Second, 2, func(p *unknownPublish) {
			mu.Lock()
			defer mu.Unlock()
			told = append(told, p.reply)
		})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			l.run(ctx)
			close(done)
		}()
		add := func(reply string) {
			l.add(unknownPublish{reply: reply, at: time.Now()})
			synctest.Wait()
		}
		want := func(when, replies string) {
			t.Helper()
			mu.Lock()
			defer mu.Unlock()
			if got := strings.Join(told, " "); got != replies {
				t.Fatalf("%s: told %q, want %q", when, got, replies)
			}
		}
		add("a")
		pass(400 * time.Millisecond)
		add("b")
		pass(599 * time.Millisecond)
		want("before the time of a", "")
		pass(time.Millisecond)
		want("at the time of a", "a")
		add("c")
		want("at the bound", "a")
		add("d")
		want("above the bound", "a b")
		cancel()
		<-done
		want("at the end", "a b c d")
	})
}
