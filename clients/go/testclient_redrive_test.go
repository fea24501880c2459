package holdfast

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"
)

func TestATestClientRedrivesAJobWithItsRelatives(t *testing.T) {
	ctx, c := t.Context(), NewTestClient()
	ship := NewWorkflow[int, int]("Q", "ship")
	order := NewWorkflow[int, []int]("Q", "order")
	var labels []int
	bug := Permanent(errors.New("bug"))
	handlers := []Handler{
		ship.Handle(func(ctx context.Context, job *Job, n int) (int, error) {
			_, err := Step(ctx, job, "label", func() (int, error) { labels = append(labels, n); return n, nil })
			switch {
			case err != nil || n == 0:
				return n, err
			case n == 1:
				return n, Sleep(ctx, job, "pickup", time.Hour)
			}
			return n, bug
		}),
		order.Handle(func(ctx context.Context, job *Job, _ int) (parcels []int, err error) {
			err = inGroup(ctx, func(ctx context.Context) (err error) {
				parcels, err = Map(ctx, job, "parcels", ship, []int{0, 1, 2})
				return err
			}, func(ctx context.Context) error {
				if err := Sleep(ctx, job, "invoice", time.Minute); err != nil {
					return err
				}
				return bug
			})
			return parcels, err
		}),
	}
	ref := must(order.Enqueue(ctx, c.Client, 0))
	for range 2 {
		equal(t, errors.Is(c.Drain(ctx, handlers...), bug), true)
	}
	equal(t, must(ship.BySeq(c.Client, 3).Info(ctx)).State, stateCancelled)
	bug = nil
	equal(t, errors.Join(ref.Redrive(ctx), ship.BySeq(c.Client, 4).Redrive(ctx), c.Drain(ctx, handlers...)), nil)
	equal(t, must(ref.Result(ctx)), "[0 1 2]")
	equal(t, labels, "[0 1 2]")
}

func TestATestClientRedrivesNoChildOfAnEarlierRound(t *testing.T) {
	ctx, c := t.Context(), NewTestClient()
	ship, order := NewTask[int, int]("Q", "ship"), NewWorkflow[int, []int]("Q", "order")
	bug := Permanent(errors.New("bug"))
	handlers := []Handler{
		ship.Handle(func(_ context.Context, _ *Job, n int) (int, error) { return n, bug }),
		order.Handle(func(ctx context.Context, job *Job, _ int) ([]int, error) {
			return Map(ctx, job, "parcels", ship, []int{7})
		}),
	}
	ref := must(order.Enqueue(ctx, c.Client, 0))
	for must(ref.Info(ctx)).State != stateDead {
		equal(t, c.Drain(ctx, handlers...) != nil, true)
	}
	bug = nil
	redriven, skipped, err := c.Queue("Q").RedriveWith(ctx, "", RedriveOptions{Restart: true})
	equal(t, []any{redriven, skipped, err}, "[1 1 <nil>]")
	equal(t, c.Drain(ctx, handlers...), nil)
	equal(t, must(ref.Result(ctx)), "[7]")
	wantError(t, ship.BySeq(c.Client, 2).Redrive(ctx), ErrRejected, "restarted its ancestor")
}

func TestRetryFailedRepeatsOnlyWhatAJobDiesOf(t *testing.T) {
	ctx, c := t.Context(), NewTestClient()
	ship, order := NewTask[string, int]("Q", "ship"), NewWorkflow[int, int]("Q", "order")
	var ran []string
	bug := Permanent(errors.New("bug"))
	work := func(name string) (int, error) {
		ran = append(ran, name)
		if name == "sent" || name == "mail" {
			return 0, nil
		}
		return 0, bug
	}
	handlers := []Handler{
		ship.Handle(func(_ context.Context, _ *Job, name string) (int, error) { return work(name) }),
		order.Handle(func(ctx context.Context, job *Job, _ int) (int, error) {
			_, first := Map(ctx, job, "parcels", ship, []string{"sent", "lost"})
			for _, name := range []string{"coupon", "invoice", "mail"} {
				_, err := Step(ctx, job, name, func() (int, error) { return work(name) })
				if first == nil && err != nil && name != "coupon" {
					first = fmt.Errorf("no order: %w", err)
				}
			}
			return 0, first
		}),
	}
	ref := must(order.Enqueue(ctx, c.Client, 0))
	for must(ref.Info(ctx)).State != stateDead {
		equal(t, c.Drain(ctx, handlers...) != nil, true)
	}
	bug, ran = nil, nil
	equal(t, errors.Is(ref.Redrive(ctx), ErrRejected), true)
	equal(t, ref.RedriveWith(ctx, RedriveOptions{Replay: true}), nil)
	equal(t, errors.As(c.Drain(ctx, handlers...), new(*StepFailedError)), true)
	equal(t, errors.Join(ref.RedriveWith(ctx, RedriveOptions{RetryFailed: true}), c.Drain(ctx, handlers...)), nil)
	equal(t, must(ref.Info(ctx)).State, stateDone)
	equal(t, ran, "[lost invoice]")
}

func TestARedriveCanLeaveTheRelativesDead(t *testing.T) {
	yes, no := true, false
	for _, test := range []struct {
		relatives *bool
		redriven  int
	}{{nil, 2}, {&no, 1}, {&yes, 2}} {
		ctx, c := t.Context(), NewTestClient()
		charge, order := NewTask[int, int]("Q", "charge"), NewWorkflow[int, []int]("Q", "order")
		must(order.Enqueue(ctx, c.Client, 0))
		declines := charge.Handle(func(context.Context, *Job, int) (int, error) { return 0, permanentf("declined") })
		charges := order.Handle(func(ctx context.Context, job *Job, _ int) ([]int, error) {
			return Map(ctx, job, "charges", charge, []int{1})
		})
		for range 2 {
			equal(t, c.Drain(ctx, declines, charges) != nil, true)
		}
		redriven, _, err := c.Queue("Q").RedriveWith(ctx, "order", RedriveOptions{Relatives: test.relatives})
		equal(t, err, nil)
		equal(t, redriven, test.redriven)
	}
}

func TestARestartRunsARefundedOrderFromItsFirstStep(t *testing.T) {
	ctx, c := t.Context(), NewTestClient()
	order := NewWorkflow[int, int]("Q", "order")
	var effects []string
	handler := order.Handle(func(ctx context.Context, job *Job, _ int) (int, error) {
		step := func(name string) error {
			_, err := Step(ctx, job, name, func() (int, error) {
				effects = append(effects, name)
				if len(effects) == 2 {
					return 0, permanentf("bug")
				}
				return 0, nil
			})
			return err
		}
		must(0, step("charge"))
		if err := step("ship"); err != nil {
			return 0, errors.Join(err, step("refund"))
		}
		return 0, nil
	})
	ref := must(order.Enqueue(ctx, c.Client, 0))
	equal(t, c.Drain(ctx, handler) != nil, true)
	wantError(t, ref.RedriveWith(ctx, RedriveOptions{Restart: true, Replay: true}), ErrInvalid, "exclude each other")
	equal(t, errors.Join(ref.RedriveWith(ctx, RedriveOptions{Restart: true}), c.Drain(ctx, handler)), nil)
	equal(t, effects, "[charge ship refund charge ship]")
}

func TestASharedChildEndsWithItsLastParent(t *testing.T) {
	for _, want := range []string{stateDone, stateCancelled} {
		c, ctx := NewTestClient(), t.Context()
		report := NewTask[int, string]("Q", "report", Unique("shared"), Delay(time.Hour))
		handlers := []Handler{
			report.Handle(func(context.Context, *Job, int) (string, error) { return "report", nil }),
			payTask.Handle(func(ctx context.Context, job *Job, _ int) (string, error) {
				results, err := Map(ctx, job, "report", report, []int{0})
				return fmt.Sprint(results), err
			}),
		}
		first, second := must(payTask.Enqueue(ctx, c.Client, 0)), must(payTask.Enqueue(ctx, c.Client, 0))
		equal(t, c.Advance(ctx, time.Minute, handlers...), nil)
		equal(t, first.Cancel(ctx), nil)
		if want == stateCancelled {
			equal(t, second.Cancel(ctx), nil)
		}
		equal(t, c.Drain(ctx, handlers...), nil)
		equal(t, []string{c.memory.jobs[1].State, c.memory.jobs[2].State}, []string{want, want})
	}
}

func TestATestClientSkipsALetterWhoseIDALaterJobHasTaken(t *testing.T) {
	ctx, c := t.Context(), NewTestClient()
	var charged []int
	handler := numberTask.Handle(func(_ context.Context, _ *Job, n int) (int, error) {
		charged = append(charged, n)
		if n == 0 {
			return 0, Permanent(errors.New("outage"))
		}
		return n, nil
	})
	dead := must(numberTask.Enqueue(ctx, c.Client, 0, ID("charge-17")))
	equal(t, c.Drain(ctx, handler) != nil, true)
	must(numberTask.Enqueue(ctx, c.Client, 1, ID("charge-17"), ReuseID()))
	equal(t, c.Drain(ctx, handler), nil)
	equal(t, errors.Is(dead.Redrive(ctx), ErrRejected), true)
	equal(t, c.Drain(ctx, handler), nil)
	equal(t, charged, "[0 1]")
}
