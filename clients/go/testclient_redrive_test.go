package holdfast

import (
	"context"
	"errors"
	"testing"
	"time"
)

func TestATestClientRedrivesAJobWithItsRelatives(t *testing.T) {
	ctx, c := t.Context(), NewTestClient()
	ship := NewWorkflow[int, int]("Q", "ship")
	order := NewWorkflow[int, []int]("Q", "order", Children("cancel"))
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
