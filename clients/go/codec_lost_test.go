package holdfast

import (
	"context"
	"strings"
	"testing"
)

type panickingValue struct{}

func (panickingValue) MarshalJSON() ([]byte, error) { panic("cannot encode") }

func TestAResultThatPanicsIsLost(t *testing.T) {
	c := NewTestClient()
	task := NewTask[int, panickingValue]("Q", "charge")
	ref, err := task.Enqueue(t.Context(), c.Client, 1)
	equal(t, err, nil)
	equal(t, c.Drain(t.Context(), task.Handle(func(context.Context, *Job, int) (panickingValue, error) {
		return panickingValue{}, nil
	})), nil)
	_, err = ref.Result(t.Context())
	wantError(t, err, ErrResultLost, "cannot encode")
	info, _ := ref.Info(t.Context())
	equal(t, []any{info.State, strings.Contains(info.ResultError, "cannot encode")}, "[done true]")
}

func TestASettledMapAndAStepPassALostResultOnWithoutAFailureJob(t *testing.T) {
	c := NewTestClient()
	render, undo := NewTask[int, string]("Q", "render"), NewTask[int, any]("Q", "undo")
	parent := NewWorkflow[int, any]("Q", "parent", OnFailure(undo))
	handlers := []Handler{
		render.Handle(func(_ context.Context, _ *Job, size int) (string, error) { return strings.Repeat("x", size), nil }),
		undo.Handle(func(context.Context, *Job, int) (any, error) {
			t.Error("the failure task has run")
			return "undone", nil
		}),
		parent.Handle(func(ctx context.Context, job *Job, _ int) (any, error) {
			pages, err := MapSettled(ctx, job, "pages", render, []int{1, testMaxValue})
			if err != nil {
				return nil, err
			}
			equal(t, pages[0].Value, "x")
			return Step(ctx, job, "read", func() (any, error) { return nil, pages[1].Err })
		}),
	}
	_, err := parent.Enqueue(t.Context(), c.Client, 1)
	equal(t, err, nil)
	wantError(t, c.Drain(t.Context(), handlers...), ErrResultLost, "too large")
	equal(t, c.Drain(t.Context(), handlers...), nil)
}
