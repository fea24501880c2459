package job

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Run lists the open asks of a queue.
func (c *asksCmd) Run(p *natsclient.Process) error {
	q := &queue{name: c.Queue}
	return q.run(p, &c.Client, func(ctx context.Context) error {
		page, err := q.Jobs.ListAsks(ctx, q.name, string(c.Tenant), c.From, c.Limit)
		if err != nil {
			return err
		}
		return q.Print(page, func(w io.Writer) {
			if len(page.Asks) == 0 {
				natsclient.Line(w, "No ask is open.")
				return
			}
			natsclient.Line(w, "ASK\tJOB\tTENANT\tNAME\tDEADLINE\tQUESTION")
			for i := range page.Asks {
				ask := &page.Asks[i]
				natsclient.Line(w, "%s\t%d\t%s\t%s\t%s\t%s", ask.ID, ask.Seq, cmp.Or(ask.Tenant, "-"), ask.Name,
					q.describeDeadline(&ask.JobAsk), natsclient.Clip(jobclient.QuestionText(ask.Question, ""), shownValue))
			}
			natsclient.Line(w, "\nTo answer one: %s", q.answerCommand("ASK"))
			if page.Next != 0 {
				natsclient.Line(w, "More asks are open; continue with --from %d.", page.Next)
			}
		})
	})
}

func (q *queue) describeDeadline(ask *jsapi.JobAsk) string {
	if ask.Deadline.IsZero() {
		return "none"
	}
	return natsclient.When(ask.Deadline, q.now())
}

func (q *queue) answerCommand(ask string) string {
	return q.CommandLine("holdfast", "job", "answer", q.name, ask, "JSON")
}

// Validate is called by the parser.
func (c *answerCmd) Validate() error {
	if !json.Valid([]byte(c.Value.Text)) {
		return errors.New(`the answer is not JSON; give true, false or another value, and a string with its quotes: '"yes"'`)
	}
	return nil
}

// Run answers an ask. It fails unless this is the answer that counts.
func (c *answerCmd) Run(p *natsclient.Process) error {
	q := &queue{name: c.Queue}
	return q.run(p, &c.Client, func(ctx context.Context) error {
		request := jsapi.JobSignalRequest{Ask: string(c.Ask), Value: []byte(c.Value.Text)}
		var reply jsapi.JobAnswerResponse
		switch err := q.Jobs.Call(ctx, q.Subject(jsapi.VerbJobSignal, q.name), request, &reply); {
		case err != nil:
			return err
		case reply.Duplicate:
			return fmt.Errorf("the ask has an answer already, so this one was ignored; see: %s",
				q.jobCommand("info", reply.Seq))
		}
		verdict := q.Jobs.AwaitVerdict(ctx, q.name, reply.Seq, string(c.Ask))
		if verdict.Rejected != "" {
			return fmt.Errorf("the worker has rejected the answer, so the ask is open again: %s", verdict.Rejected)
		}
		return q.Print(reply, func(w io.Writer) {
			natsclient.Line(w, "Job %d has the answer.", reply.Seq)
			if !verdict.Accepted {
				natsclient.Line(w, "If its worker rejects the answer, the ask opens again.")
			}
		})
	})
}
