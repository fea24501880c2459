package console

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"time"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

// shop runs orders whose parcels each need a label, and counts the runs of their steps.
type shop struct {
	order, refundable *holdfast.Task[[]string, []string]
	parcel, label     *holdfast.Task[string, string]
	refund            *holdfast.Task[[]string, any]

	mu   sync.Mutex
	runs map[string]int
}

func newShop() *shop {
	refund := holdfast.NewTask[[]string, any]("SHOP", "refund")
	return &shop{
		order:      holdfast.NewWorkflow[[]string, []string]("SHOP", "order"),
		refundable: holdfast.NewWorkflow[[]string, []string]("SHOP", "refundable", holdfast.OnFailure(refund), holdfast.Children("keep")),
		parcel:     holdfast.NewWorkflow[string, string]("SHOP", "parcel"),
		label:      holdfast.NewTask[string, string]("SHOP", "label"),
		refund:     refund,
		runs:       make(map[string]int),
	}
}

func (s *shop) countRun(name string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.runs[name]++
	return s.runs[name]
}

// runOrder has two parallel steps, of which the bank's succeeds at its second try.
func (s *shop) runOrder(ctx context.Context, job *holdfast.Job, items []string) ([]string, error) {
	var parallel sync.WaitGroup
	var errs [2]error
	for i, name := range []string{"reserve", "screen"} {
		parallel.Go(func() {
			_, errs[i] = holdfast.Step(ctx, job, name, func() (int, error) {
				<-time.After(600 * time.Millisecond) // the length of its bar
				return s.countRun(job.ID + " " + name), nil
			})
		})
	}
	parallel.Wait()
	if err := errors.Join(errs[:]...); err != nil {
		return nil, err
	}
	_, err := holdfast.StepWith(ctx, job, "charge", func() (string, error) {
		if s.countRun(job.ID+" charge") == 1 {
			<-time.After(100 * time.Millisecond) // likewise
			return "", errors.New("the bank is busy")
		}
		return "paid", nil
	}, holdfast.Backoff(10*time.Millisecond, 0))
	if err != nil {
		return nil, err
	}
	return holdfast.Map(ctx, job, "parcels", s.parcel, items)
}

func (s *shop) runParcel(ctx context.Context, job *holdfast.Job, item string) (string, error) {
	if _, err := holdfast.Step(ctx, job, "pack", func() (int, error) { return s.countRun("pack " + item), nil }); err != nil {
		return "", err
	}
	if item == "gift" {
		if _, _, err := holdfast.WaitFor[any](ctx, job, "wrapped", time.Hour); err != nil {
			return "", err
		}
	}
	_, err := holdfast.Map(ctx, job, "labels", s.label, []string{item})
	return "sent " + item, err
}

// printLabel has a bug with heavy items, which is fixed after their first job.
func (s *shop) printLabel(_ context.Context, _ *holdfast.Job, item string) (string, error) {
	if s.countRun("label "+item) == 1 && (item == "piano" || item == "safe") {
		return "", holdfast.Permanent(errors.New("no label for a <i>" + item + "</i>"))
	}
	return "label", nil
}

func TestBrowserRepairsAnOrder(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	cluster := start(t, 1)
	check(t, cluster.WaitReady(ctx))
	node, s := cluster.Nodes[0], newShop()
	client, err := holdfast.Connect("nats://"+node.Client, holdfast.WithLogger(slog.New(slog.DiscardHandler)))
	check(t, err)
	defer client.Close()
	for id, items := range map[string][]string{"order:1042 <i>&#": {"book", "piano"}, "order-2": {"safe"}} {
		_, err = s.order.Enqueue(ctx, client, items, holdfast.ID(id))
		check(t, err)
	}
	for _, id := range []string{"gift-1", "gift-2"} {
		_, err = s.refundable.Enqueue(ctx, client, []string{"gift", "gift"}, holdfast.ID(id))
		check(t, err)
	}
	stopped := make(chan error, 1)
	go func() {
		stopped <- client.Work(ctx, holdfast.Worker{}, s.order.Handle(s.runOrder), s.refundable.Handle(s.runOrder),
			s.parcel.Handle(s.runParcel), s.label.Handle(s.printLabel),
			s.refund.Handle(func(context.Context, *holdfast.Job, []string) (any, error) { return s.countRun("refund"), nil }))
	}()
	runScript(ctx, t, "repair.mjs", "SHOP="+node.Admin+","+node.Client)
	cancel()
	check(t, <-stopped)
	for name, want := range map[string]int{
		"order:1042 <i>&# reserve": 1, "order:1042 <i>&# charge": 2, "pack book": 1, "pack piano": 1, "label book": 1,
		"label piano": 2, "label safe": 2, "gift-1 reserve": 2, "gift-1 screen": 1, "label gift": 1,
	} {
		if s.runs[name] != want {
			t.Errorf("%s ran %d times, want %d", name, s.runs[name], want)
		}
	}
}
