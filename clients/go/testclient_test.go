package holdfast

import (
	"context"
	"errors"
	"testing"
	"time"
)

func TestDrainFollowsTheRulesOfAQueue(t *testing.T) {
	ctx, c := t.Context(), NewTestClient()
	for n, options := range [][]Option{
		0: {Delay(time.Hour), Key("k")},
		1: {Key("k"), PriorityUrgent},
		2: {ID("a")},
		3: {ID("a")},
		4: {PriorityHigh, Unique("u")},
		5: {Unique("u")},
		6: {Debounce("d", time.Minute, 0)},
		7: {Debounce("d", time.Minute, 0)},
		8: {Delay(Forever), ID("manual")},
		9: {ID("a"), Tenant("other")},
	} {
		equal(t, must(numberTask.Enqueue(ctx, c.Client, n, options...)).Duplicate, n == 3 || n == 5)
	}
	var order []int
	handler := numberTask.Handle(func(_ context.Context, _ *Job, n int) (int, error) {
		order = append(order, n)
		return n, nil
	})
	equal(t, c.Drain(ctx, handler), nil)
	equal(t, order, "[4 2 9 7 0 1]")
	equal(t, must(numberTask.ByID(c.Client, "a", Tenant("other")).Result(ctx)), 9)
	equal(t, errors.Join(numberTask.ByID(c.Client, "manual").RunNow(ctx), c.Drain(ctx, handler)), nil)
	equal(t, order[6:], "[8]")
}

func TestFailedMemberFailsItsJoin(t *testing.T) {
	ctx, c, join := t.Context(), NewTestClient(), NewTask[any, []int]("Q", "join")
	afterAll := must(numberTask.FanOut(ctx, c.Client, []int{1}, Tenant("acme"), MaxAttempts(1)))
	dies, runs := must(join.Enqueue(ctx, c.Client, nil, afterAll)), must(join.Enqueue(ctx, c.Client, nil, afterAll, RunOnFailure()))
	broken := errors.New("broken")
	handlers := []Handler{
		numberTask.Handle(func(context.Context, *Job, int) (int, error) { return 0, broken }),
		join.Handle(func(ctx context.Context, job *Job, _ any) ([]int, error) { return numberTask.Results(ctx, job) }),
	}
	wantError(t, c.Drain(ctx, handlers...), broken, "task number")
	wantError(t, c.Drain(ctx, handlers...), ErrDead, "broken")
	_, err := dies.Result(ctx)
	wantError(t, err, ErrDead, "dependency")
	equal(t, must(runs.Info(ctx)).Tenant, "acme")
}

func TestDrainEndsAnEndlessSnooze(t *testing.T) {
	c := NewTestClient()
	job := must(numberTask.Enqueue(t.Context(), c.Client, 1))
	err := c.Drain(t.Context(), numberTask.Handle(func(context.Context, *Job, int) (int, error) { return 0, Snooze(time.Hour) }))
	equal(t, err, "holdfast: job 1 of task number has not ended after 10000 runs")
	equal(t, job.Cancel(t.Context()), nil)
	_, err = job.Result(t.Context())
	wantError(t, err, ErrCancelled, "job 1")
}

func TestTestClientBackoffDoublesAndOnlyTheLastErrorIsReturned(t *testing.T) {
	ctx, c, broken := t.Context(), NewTestClient(), errors.New("broken")
	handler := numberTask.Handle(func(context.Context, *Job, int) (int, error) { return 0, broken })
	must(numberTask.Enqueue(ctx, c.Client, 1, Backoff(time.Minute, 0), MaxAttempts(3)))
	equal(t, c.Advance(ctx, 179*time.Second, handler), nil)
	wantError(t, c.Advance(ctx, time.Second, handler), broken, "job 1")
}

func TestTestClientScheduleFollowsItsZoneAndFiresOnlyInAdvance(t *testing.T) {
	ctx, c := t.Context(), NewTestClient()
	c.memory.now = time.Date(2030, 3, 29, 0, 0, 0, 0, time.UTC)
	var times []string
	handler := numberTask.Handle(func(_ context.Context, job *Job, _ int) (int, error) {
		times = append(times, job.Enqueued.UTC().Format("01-02T15:04"))
		return 0, nil
	})
	equal(t, numberTask.Schedule(ctx, c.Client, Schedule{Name: "s", Pattern: "30 8 * * mon,fri", TimeZone: "Europe/Berlin"}, 1), nil)
	equal(t, errors.Join(c.Drain(ctx, handler), c.Advance(ctx, 8*24*time.Hour, handler)), nil)
	equal(t, times, "[03-29T07:30 04-01T06:30 04-05T06:30]")
}

func TestTestClientRunsLateFiringsAfterTheFailingJob(t *testing.T) {
	ctx, c := t.Context(), NewTestClient()
	c.memory.now = time.Date(2030, 3, 1, 12, 0, 0, 0, time.UTC)
	var days []int
	handler := numberTask.Handle(func(_ context.Context, job *Job, _ int) (int, error) {
		days = append(days, job.ScheduledAt().Day())
		if len(days) == 1 {
			return 0, RetryAfter(errors.New("down"), 300*time.Hour)
		}
		return 0, nil
	})
	equal(t, numberTask.Schedule(ctx, c.Client, Schedule{Name: "s", Pattern: "@daily"}, 1), nil)
	equal(t, c.Advance(ctx, 14*24*time.Hour, handler), nil)
	equal(t, days, "[2 2 3 4 5 6 7 8 9 10 11 12 15]")
}

func TestWorkIsIdleInATestClient(t *testing.T) {
	c := NewTestClient()
	must(numberTask.Enqueue(t.Context(), c.Client, 1))
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	equal(t, c.Work(ctx, Worker{}, numberTask.Handle(untilStopped)), nil)
	equal(t, []any{ctx.Err() != nil, numberTask.Enqueued(c)[0].State}, "[true ready]")
}

func TestAJobOfAnotherServiceGetsTheOptionsOfItsTask(t *testing.T) {
	ctx, c, remote := t.Context(), NewTestClient(), NewTask[int, int]("Q", "charge")
	var runs []int
	handler := NewTask[int, int]("Q", "charge", MaxAttempts(2), Backoff(time.Hour, 0), PriorityHigh).Handle(
		func(_ context.Context, job *Job, _ int) (int, error) {
			runs = append(runs, job.MaxAttempts())
			return 0, errors.New("declined")
		})
	must(remote.Enqueue(ctx, c.Client, 1))
	equal(t, c.Advance(ctx, 59*time.Minute, handler), nil)
	equal(t, runs, "[2]")
	equal(t, c.Drain(ctx, handler) != nil, true)
	equal(t, runs, "[2 2]")
	equal(t, must(must(remote.Enqueue(ctx, c.Client, 2)).Info(ctx)).Priority, PriorityHigh)
}
