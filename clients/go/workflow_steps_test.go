package holdfast

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestSuspensionWaitsForConcurrentSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, executed := NewTestClient(), make(chan int, 100)
		job := must(numberTask.Enqueue(t.Context(), c.Client, 3))
		equal(t, c.Drain(t.Context(), numberTask.Handle(func(ctx context.Context, job *Job, n int) (int, error) {
			var steps sync.WaitGroup
			defer steps.Wait()
			for i := range n {
				steps.Go(func() {
					must(Step(ctx, job, fmt.Sprint(i), func() (int, error) {
						executed <- i
						<-time.After(time.Duration(i+1) * time.Second)
						return i, nil
					}))
				})
			}
			synctest.Wait()
			return n, Sleep(ctx, job, "nap", time.Hour)
		})), nil)
		equal(t, len(executed), 3)
		info := must(job.Info(t.Context()))
		equal(t, []any{info.State, info.Attempts, len(info.Steps), info.Steps[3].Name}, "[done 1 4 nap]")
	})
}

func TestMisusedStepsKillTheJob(t *testing.T) {
	one := func() (int, error) { return 1, nil }
	for part, misuse := range map[string]func(context.Context, *Job) error{
		`"a" is used twice`: func(ctx context.Context, job *Job) error {
			must(Step(ctx, job, "a", one))
			_, err := Step(ctx, job, "a", one)
			return err
		},
		`"saved" was saved as a step, and is now a sleep`: func(ctx context.Context, job *Job) error {
			return Sleep(ctx, job, "saved", time.Hour)
		},
		`step "saved" does not decode`: func(ctx context.Context, job *Job) error {
			_, err := Step(ctx, job, "saved", func() (string, error) { panic("repeated") })
			return err
		},
		`"inner" suspends the job`: func(ctx context.Context, job *Job) error {
			_, err := Step(ctx, job, "outer", func() (int, error) { return 0, Sleep(ctx, job, "inner", time.Hour) })
			return err
		},
		"parent's queue": func(ctx context.Context, job *Job) error {
			_, err := Map(ctx, job, "m", NewTask[int, int]("OTHER", "n"), []int{1})
			return err
		},
	} {
		c := NewTestClient()
		job := must(numberTask.Enqueue(t.Context(), c.Client, 1))
		handler := numberTask.Handle(func(ctx context.Context, job *Job, _ int) (int, error) {
			if job.Attempt == 1 {
				return must(Step(ctx, job, "saved", one)), errTransient
			}
			return 0, misuse(ctx, job)
		})
		wantError(t, c.Drain(t.Context(), handler), errTransient, "")
		equal(t, c.Drain(t.Context(), handler) != nil, true)
		_, err := job.Result(t.Context())
		wantError(t, err, ErrDead, part)
	}
}

func TestCaughtSuspensionStillSuspends(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		later := make(chan error, 1)
		defer startWorker(t, c, Worker{}, func(ctx context.Context, job *Job, _ int) (int, error) {
			_ = Sleep(ctx, job, "nap", time.Hour)
			_, err := Step(context.WithoutCancel(ctx), job, "later", func() (int, error) { return 0, errors.New("it ran") })
			later <- err
			return 1, nil
		})()
		s.deliver("number", 1)
		s.wantReplies("1 +SNOOZE 1h")
		equal(t, <-later, ErrSuspended)
	})
}
