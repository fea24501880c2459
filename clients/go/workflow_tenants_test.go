package holdfast

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
)

// mapChildren runs a workflow that returns the tenants of its children, whose task has these options.
func mapChildren(ctx context.Context, c *TestClient, options ...Option) error {
	child := NewTask[int, string]("Q", "child", options...)
	return c.Drain(ctx,
		child.Handle(func(_ context.Context, job *Job, _ int) (string, error) { return job.Tenant, nil }),
		tenantsParent.Handle(func(ctx context.Context, job *Job, _ int) ([]string, error) {
			return Map(ctx, job, "children", child, []int{1, 2})
		}))
}

var tenantsParent = NewWorkflow[int, []string]("Q", "parent")

func TestAChildOfAnotherTenantIsRejectedAlsoAfterARedrive(t *testing.T) {
	for _, options := range [][]Option{nil, {Tenant("globex")}} {
		c := NewTestClient()
		parent := must(tenantsParent.Enqueue(t.Context(), c.Client, 0, options...))
		for range 2 {
			equal(t, strings.Contains(fmt.Sprint(mapChildren(t.Context(), c, Tenant("acme"))), `tenant "acme"`), true)
			equal(t, parent.Redrive(t.Context()), nil)
		}
		equal(t, len(allJobs(c, NewTask[int, string]("Q", "child"))), 0)
	}
}

func TestAMapThatHasBegunGivesItsChildrenTheParentsTenant(t *testing.T) {
	failure := Permanent(errors.New("the map is starting"))
	failChildren := func(ctx context.Context, jobs []*Request, next func(context.Context) error) error {
		if jobs[0].Task == "child" && failure != nil {
			return failure
		}
		return next(ctx)
	}
	c := NewTestClient(WithMiddleware(Middleware{Enqueue: failChildren}))
	parent := must(tenantsParent.Enqueue(t.Context(), c.Client, 0, Tenant("globex")))
	wantError(t, mapChildren(t.Context(), c), failure, "starting")
	failure = nil
	equal(t, errors.Join(parent.Redrive(t.Context()), mapChildren(t.Context(), c, Tenant("acme"))), nil)
	equal(t, must(parent.Result(t.Context())), []string{"globex", "globex"})
}

func TestAJoinOfAnotherTenantIsRejected(t *testing.T) {
	c := NewTestClient()
	after := must(numberTask.FanOut(t.Context(), c.Client, []int{1}, Tenant("acme")))
	_, err := numberTask.Enqueue(t.Context(), c.Client, 0, Tenant("globex"), after)
	wantError(t, err, ErrInvalid, `tenant "globex"`)
}

func TestAParentDiesIfMiddlewareChangesTheTenantOfAChild(t *testing.T) {
	setTenant := func(ctx context.Context, jobs []*Request, next func(context.Context) error) error {
		if jobs[0].Task == "child" {
			jobs[0].SetHeader(hdrTenant, "globex")
		}
		return next(ctx)
	}
	c := NewTestClient(WithMiddleware(Middleware{Enqueue: setTenant}))
	must(tenantsParent.Enqueue(t.Context(), c.Client, 0))
	wantError(t, mapChildren(t.Context(), c), ErrInvalid, `tenant "globex"`)
}
