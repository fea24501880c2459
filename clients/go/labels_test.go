package holdfast

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"
)

func ownLabels(_ context.Context, job *Job, _ int) (Labels, error) { return job.Labels(), nil }

func TestInvalidLabelsAreRejected(t *testing.T) {
	c := NewTestClient()
	for _, labels := range []Labels{
		{"a": "x", "b": "x", "c": "x", "d": "x", "e": "x"},
		{"": "x"},
		{strings.Repeat("a", maxLabelName+1): "x"},
		{"a b": "x"},
		{"a": ""},
		{"a": strings.Repeat("é", 128)},
		{"a": "x\ny"},
		{"a": "\xff"},
	} {
		_, err := numberTask.Enqueue(t.Context(), c.Client, 1, labels)
		wantError(t, err, ErrInvalid, "label")
		_, err = c.Queue("Q").Cancel(t.Context(), Filter{AllTenants: true, Labels: &labels})
		wantError(t, err, ErrInvalid, "label")
	}
	_, err := numberTask.Enqueue(t.Context(), c.Client, 1, LabelsFor(func(string) Labels { return nil }))
	wantError(t, err, ErrInvalid, "must take their arguments")
	_, err = c.Queue("Q").Cancel(t.Context(), Filter{AllTenants: true, Labels: &Labels{}})
	wantError(t, err, ErrInvalid, "every job")
}

func TestLabelsAddToThoseOfTheTaskAndTheParent(t *testing.T) {
	ctx, c := t.Context(), NewTestClient()
	longest := Labels{strings.Repeat("n", maxLabelName): ` "é` + strings.Repeat("x", maxLabelValue-4)}
	child, parent := NewTask[int, Labels]("Q", "child", Labels{"kind": "page"}), NewWorkflow[Labels, []Labels]("Q", "parent", longest)
	fits := must(parent.Enqueue(ctx, c.Client, Labels{"order": "18", "site": "a"}, Labels{"order": "17"}))
	must(parent.Enqueue(ctx, c.Client, Labels{"depth": "1", "site": "a"}, Labels{"order": "17"}))
	err := c.Drain(ctx, child.Handle(ownLabels), parent.Handle(func(ctx context.Context, job *Job, more Labels) ([]Labels, error) {
		return MapWith(ctx, job, "children", child, []int{1}, LabelsFor(func(int) Labels { return more }))
	}))
	wantError(t, err, ErrRejected, "5 labels")
	equal(t, must(fits.Info(ctx)).Labels, longest.over(Labels{"order": "17"}))
	equal(t, must(fits.Result(ctx))[0], longest.over(Labels{"order": "18", "site": "a", "kind": "page"}))
}

func TestFailureJobAndRedriveKeepTheLabels(t *testing.T) {
	ctx, c, order := t.Context(), NewTestClient(), Labels{"order": "17"}
	undo, broken := NewTask[int, Labels]("Q", "undo"), errors.New("broken")
	fail := NewTask[int, int]("Q", "fail", OnFailure(undo), Tenant("acme"))
	must(fail.Enqueue(ctx, c.Client, 1, order))
	must(fail.Enqueue(ctx, c.Client, 2))
	failing := fail.Handle(func(context.Context, *Job, int) (int, error) { return 0, Permanent(broken) })
	for range 2 {
		wantError(t, c.Drain(ctx, failing), broken, "broken")
	}
	equal(t, c.Drain(ctx, undo.Handle(ownLabels)), nil)
	equal(t, must(undo.BySeq(c.Client, 3).Result(ctx)), order)
	queue, filter := c.Queue("Q"), Filter{Tenant: "acme", Labels: &order}
	equal(t, must(queue.CountsOf(ctx, filter)).Dead, 1)
	_, _, err := queue.RedriveMatching(ctx, Filter{Labels: &order}, RedriveOptions{})
	wantError(t, err, ErrInvalid, "AllTenants")
	redriven, _, err := queue.RedriveMatching(ctx, filter, RedriveOptions{})
	equal(t, err, nil)
	equal(t, redriven, 1)
}

func TestCancelByLabelSparesItsCaller(t *testing.T) {
	ctx, c, order := t.Context(), NewTestClient(), Labels{"order": "17"}
	own := must(numberTask.Enqueue(ctx, c.Client, 1, order, Tenant("acme"), Delay(Forever)))
	other := must(numberTask.Enqueue(ctx, c.Client, 1, order, Tenant("globex"), Delay(Forever)))
	caller := must(numberTask.Enqueue(ctx, c.Client, 1, order, Tenant("acme")))
	equal(t, c.Drain(ctx, numberTask.Handle(func(ctx context.Context, job *Job, _ int) (int, error) {
		return c.Queue(job.Queue).Cancel(ctx, Filter{Tenant: "acme", Labels: &order})
	})), nil)
	equal(t, []any{must(caller.Result(ctx)), must(own.Info(ctx)).State, must(other.Info(ctx)).State}, "[1 cancelled delayed]")
}

func TestLimitIsStoredAndChecked(t *testing.T) {
	ctx, queue := t.Context(), NewTestClient().Queue("Q")
	sites := queue.Limit("sites")
	slow := sites.Value("example.com")
	equal(t, errors.Join(
		sites.Configure(ctx, LimitSettings{Tasks: []string{"fetch"}, By: new("site"), MaxRunning: 3, Rate: "10/s"}),
		sites.Configure(ctx, LimitSettings{Rate: "default"}), slow.Configure(ctx, LimitSettings{MaxRunning: -1}), slow.Pause(ctx),
	), nil)
	equal(t, must(sites.Info(ctx)), LimitInfo{Tasks: []string{"fetch"}, By: "site", MaxRunning: 3})
	equal(t, must(slow.Info(ctx)), LimitInfo{Tasks: []string{"fetch"}, By: "site", MaxRunning: -1, Paused: true})
	wantError(t, slow.Configure(ctx, LimitSettings{By: new("host")}), ErrInvalid, "whole limit")
	wantError(t, sites.Configure(ctx, LimitSettings{Burst: -1}), ErrInvalid, "LimitDefault")
	wantError(t, queue.Limit("other").Configure(ctx, LimitSettings{Tasks: []string{"fetch"}}), ErrRejected, "at most one")
	equal(t, sites.Remove(ctx), nil)
	_, err := sites.Info(ctx)
	wantError(t, err, ErrRejected, "no limit sites")
}

func TestHoldOfALimitIsTheTenantsWithoutOne(t *testing.T) {
	for limited, heldBy := range map[string]string{"number": "", "unrelated": "hold"} {
		ctx, c := t.Context(), NewTestClient()
		equal(t, c.Queue("Q").Limit("sites").Configure(ctx, LimitSettings{Tasks: []string{limited}}), nil)
		must(numberTask.Enqueue(ctx, c.Client, 1))
		busy := numberTask.Handle(func(context.Context, *Job, int) (int, error) { return 0, HoldLimit(errors.New("busy"), time.Hour) })
		equal(t, c.Advance(ctx, time.Second, busy), nil)
		equal(t, must(must(numberTask.Enqueue(ctx, c.Client, 2)).Info(ctx)).HeldBy, heldBy)
	}
}
