package console

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

// billing has the tasks on which billing.mjs tries stale pages, wrong results and wrong answers.
type billing struct {
	refund, statement, order, lenient *holdfast.Task[string, string]
	mail, report, undo                *holdfast.Task[string, string]

	charges atomic.Int32
}

func newBilling() *billing {
	const queue = "BILLING"
	undo := holdfast.NewTask[string, string](queue, "undo")
	return &billing{
		refund:    holdfast.NewWorkflow[string, string](queue, "refund"),
		statement: holdfast.NewWorkflow[string, string](queue, "statement"),
		order:     holdfast.NewWorkflow[string, string](queue, "order", holdfast.OnFailure(undo)),
		lenient:   holdfast.NewWorkflow[string, string](queue, "lenient"),
		mail:      holdfast.NewTask[string, string](queue, "mail"),
		report:    holdfast.NewTask[string, string](queue, "report", holdfast.MaxAttempts(1)),
		undo:      undo,
	}
}

// runRefund retries a step, and then asks for a decision.
func (b *billing) runRefund(ctx context.Context, job *holdfast.Job, _ string) (string, error) {
	type decision struct {
		OK     bool `json:"ok"`
		Amount int  `json:"amount"`
	}
	_, err := holdfast.StepWith(ctx, job, "charge", func() (bool, error) {
		if b.charges.Add(1) == 1 {
			return false, errors.New("HTTP 503")
		}
		return true, nil
	}, holdfast.Backoff(time.Hour, 0))
	if err != nil {
		return "", err
	}
	const question = "Refund for Müller & Söhne:\namount > 100?"
	answer, _, err := holdfast.Ask[decision](ctx, job, "approve", question, 7*24*time.Hour, nil)
	return fmt.Sprint(answer.Amount), err
}

func (b *billing) sendMail(_ context.Context, _ *holdfast.Job, to string) (string, error) {
	if to == "nobody" {
		return "", holdfast.Permanent(errors.New("no such user"))
	}
	return "sent", nil
}

func (b *billing) runReport(ctx context.Context, job *holdfast.Job, _ string) (string, error) {
	results, err := b.mail.Results(ctx, job)
	return strings.Join(results, ", "), err
}

func (b *billing) mailNobody(ctx context.Context, job *holdfast.Job, _ string) (string, error) {
	results, err := holdfast.Map(ctx, job, "mails", b.mail, []string{"ada", "nobody"})
	return strings.Join(results, ", "), err
}

// runLenient continues after its child has died.
func (b *billing) runLenient(ctx context.Context, job *holdfast.Job, id string) (string, error) {
	if _, err := b.mailNobody(ctx, job, id); errors.Is(err, holdfast.ErrSuspended) {
		return "", err
	}
	return id, holdfast.Sleep(ctx, job, "later", time.Hour)
}

func TestBrowserGuardsAgainstMistakes(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	cluster := start(t, 1)
	check(t, cluster.WaitReady(ctx))
	node, b := cluster.Nodes[0], newBilling()
	client, err := holdfast.Connect("nats://"+node.Client, holdfast.WithLogger(slog.New(slog.DiscardHandler)))
	check(t, err)
	defer client.Close()
	for id, task := range map[string]*holdfast.Task[string, string]{
		"refund-1": b.refund, "statement-1": b.statement, "order-1": b.order, "order-2": b.order, "lenient-1": b.lenient,
	} {
		_, err = task.Enqueue(ctx, client, id, holdfast.ID(id))
		check(t, err)
	}
	stopped := make(chan error, 1)
	go func() {
		stopped <- client.Work(ctx, holdfast.Worker{}, b.refund.Handle(b.runRefund), b.statement.Handle(b.mailNobody),
			b.order.Handle(b.mailNobody), b.lenient.Handle(b.runLenient), b.mail.Handle(b.sendMail),
			b.undo.Handle(b.sendMail), b.report.Handle(b.runReport))
	}()
	runScript(ctx, t, "billing.mjs", "BILLING="+node.Admin+","+node.Client)
	cancel()
	check(t, <-stopped)
}
