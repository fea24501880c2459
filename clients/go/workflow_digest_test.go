package holdfast

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"
)

// A digestTest has a digest, and the lists that it has handled.
type digestTest struct {
	*TestClient

	task    *Task[string, any]
	handler Handler
	lists   [][]int
	mailErr error
}

func newDigestTest() *digestTest {
	d := &digestTest{TestClient: NewTestClient(), task: NewWorkflow[string, any]("Q", "digest")}
	d.handler = d.task.Handle(func(ctx context.Context, job *Job, _ string) (any, error) {
		events, err := ReceiveAll[int](ctx, job, "collect", "alerts", 5*time.Minute)
		if err != nil {
			return nil, err
		}
		return Step(ctx, job, "mail", func() (any, error) {
			if d.mailErr == nil {
				d.lists = append(d.lists, events)
			}
			return "sent", d.mailErr
		})
	})
	return d
}

func (d *digestTest) notify(t *testing.T, value any) (*Ref[string, any], error) {
	t.Helper()
	return d.task.Enqueue(t.Context(), d.Client, "ada", Unique("ada"), Message("alerts", value))
}

func (d *digestTest) notifyAll(t *testing.T, values ...any) (last *Ref[string, any]) {
	t.Helper()
	for _, value := range values {
		ref, err := d.notify(t, value)
		equal(t, err, nil)
		last = ref
	}
	return last
}

func TestAFullListEndsTheWaitAndAFullMailboxRejects(t *testing.T) {
	t.Parallel()
	d := newDigestTest()
	for event := range testMaxMessages {
		d.notifyAll(t, event)
	}
	_, err := d.notify(t, -1)
	equal(t, errors.Is(err, ErrRejected), true)
	equal(t, d.Advance(t.Context(), 0, d.handler), nil)
	d.notifyAll(t, -1)
	equal(t, d.Advance(t.Context(), 4*time.Minute, d.handler), nil)
	equal(t, fmt.Sprint(len(d.lists), len(d.lists[0]), d.lists[1][0], len(d.lists[1])), "2 500 500 500")
	equal(t, d.Advance(t.Context(), time.Minute, d.handler), nil)
	equal(t, fmt.Sprint(d.lists[2:]), "[[-1]]")
}

func TestAListLeavesOutAMessageThatDoesNotDecode(t *testing.T) {
	t.Parallel()
	d := newDigestTest()
	d.notifyAll(t, 1, "two", 3)
	equal(t, d.Drain(t.Context(), d.handler), nil)
	equal(t, fmt.Sprint(d.lists), "[[1 3]]")
	_, err := d.notify(t, func() {})
	equal(t, errors.Is(err, ErrInvalid), true)
}

func TestADeadDigestIsRedrivenBesideItsSuccessor(t *testing.T) {
	t.Parallel()
	d := newDigestTest()
	d.mailErr = Permanent(errors.New("no mail"))
	dead := d.notifyAll(t, 1)
	equal(t, d.Drain(t.Context(), d.handler) != nil, true)
	d.mailErr = nil
	d.notifyAll(t, 2)
	equal(t, dead.Redrive(t.Context()), nil)
	equal(t, d.Drain(t.Context(), d.handler), nil)
	equal(t, fmt.Sprint(d.lists), "[[1] [2]]")
}
