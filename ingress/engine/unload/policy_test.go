package unload

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
)

type fakeStream struct {
	policy         *Policy
	usage          Usage
	busy, unloaded bool
}

func (s *fakeStream) Quiesce() bool { return !s.busy }

func (s *fakeStream) Unload() {
	s.unloaded = true
	s.policy.Remove(&s.usage)
}

func TestOnlyIdleStreamsAboveTheLimitAreUnloaded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := New(&leader.Group{Began: time.Now()}, 3)
		busy, used, idle, spared := &fakeStream{busy: true}, new(fakeStream), new(fakeStream), new(fakeStream)
		for _, s := range []*fakeStream{busy, used, idle, spared} {
			s.policy = p
			p.Add(s, &s.usage)
		}
		if p.UnloadIdle(); !p.OverLimit() {
			t.Fatal("a stream was unloaded right after its load")
		}
		<-time.After(p.UntilSearch())
		p.BeginTurn(time.Now())
		p.Touch(&used.usage)
		p.UnloadIdle()
		if busy.unloaded || used.unloaded || !idle.unloaded || spared.unloaded {
			t.Errorf("unloaded: busy %t, used %t, idle %t, within the limit %t; want only the idle one",
				busy.unloaded, used.unloaded, idle.unloaded, spared.unloaded)
		}
	})
}
