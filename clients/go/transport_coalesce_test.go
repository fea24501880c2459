package holdfast

import (
	"context"
	"testing"
	"testing/synctest"
)

func TestRunningHandlersDoNotHoldBackReplies(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		const slots = 2 * manyReplies
		finish := make(chan struct{})
		defer startWorker(t, c, Worker{Concurrency: slots}, func(_ context.Context, _ *Job, n int) (int, error) {
			if n == slots {
				<-finish
			}
			return 0, nil
		})()
		defer close(finish)
		s.deliver("number", sequences(slots)...)
		equal(t, len(locked(s, &s.replies)), slots-1)
		asked := 0
		for _, m := range locked(s, &s.pulls)[1:] {
			asked += must(decode[pullRequest](m.Data)).Batch
		}
		if asked < slots/2 || asked >= slots {
			t.Fatalf("asked for %d jobs with %d free slots", asked, slots-1)
		}
	})
}

func TestCancelledWorkerDoesNotPullWithItsLastReply(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		stopped := make(chan error)
		handler := briefTask.Handle(func(_ context.Context, _ *Job, n int) (int, error) {
			if n == 2 {
				cancel()
			}
			return 0, nil
		})
		go func() { stopped <- c.Work(ctx, Worker{Concurrency: 1}, handler) }()
		synctest.Wait()
		s.deliver("brief", 1)
		equal(t, len(locked(s, &s.pulls)), 2)
		s.deliver("brief", 2)
		equal(t, <-stopped, nil)
		equal(t, len(locked(s, &s.pulls)), 2)
	})
}
