package job

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// recipient is a job that has been sent a signal or a message.
type recipient struct {
	jsapi.JobInfo
	Duplicate bool `json:"duplicate,omitempty"`
}

// Run stores a signal. Repeating it with the same value is harmless.
func (c *signalCmd) Run(p *natsclient.Process) error {
	q := &queue{name: c.Queue, scanLimit: c.Lookup.scanLimit()}
	return q.run(p, &c.Client, func(ctx context.Context) error {
		request := jsapi.JobSignalRequest{Name: string(c.Name), Value: []byte(c.Value.Text)}
		job, err := q.sendValue(ctx, string(c.Job), &c.Lookup, request)
		if err != nil {
			return err
		}
		for _, stored := range job.Signals {
			differs := string(stored.Value) != c.Value.Text && (job.Duplicate || !stored.Omitted)
			if stored.Name == string(c.Name) && differs {
				return fmt.Errorf(`job %d already has the signal %q, and keeps its value %.80q; a workflow takes `+
					`a series of values with "holdfast job send"`, job.Seq, c.Name, stored.Value)
			}
		}
		return q.printRecipient(job, "the signal "+request.Name)
	})
}

// Run adds a message to a job's mailbox.
func (c *sendCmd) Run(p *natsclient.Process) error {
	q := &queue{name: c.Queue, scanLimit: c.Lookup.scanLimit()}
	return q.run(p, &c.Client, func(ctx context.Context) error {
		id := cmp.Or(string(c.MessageID), rand.Text())
		request := jsapi.JobSignalRequest{Topic: string(c.Topic), Value: []byte(c.Value.Text), MessageID: id}
		job, err := q.sendValue(ctx, string(c.Job), &c.Lookup, request)
		switch {
		case natsclient.IsUnanswered(err):
			return fmt.Errorf("%w; the message may be stored, so repeat the command with --message-id %s", err, id)
		case err != nil:
			return err
		}
		return q.printRecipient(job, "the message "+id)
	})
}

// sendValue sends a signal or a message to the job of that name, following its redrives.
func (q *queue) sendValue(
	ctx context.Context, name string, lookup *lookupFlags, request jsapi.JobSignalRequest,
) (*recipient, error) {
	before, err := q.find(ctx, name, lookup)
	if err != nil {
		return nil, err
	}
	request.JobRef = jsapi.JobRef{Seq: before.Seq, Follow: true}
	job := new(recipient)
	if err := q.Jobs.Call(ctx, q.Subject(jsapi.VerbJobSignal, q.name), request, job); err != nil {
		return nil, err
	}
	if len(request.Value) > 0 && !job.Duplicate && !json.Valid(request.Value) {
		natsclient.Line(q.Stderr, "Warning: the value is not JSON, so a workflow will quarantine it, and a library's task "+
			`will fail. A string needs its quotes, as in '"yes"'.`)
	}
	return job, nil
}

func (q *queue) printRecipient(job *recipient, sent string) error {
	if job.Duplicate {
		sent += " already, so this repeat was ignored"
	}
	return q.Print(job, func(w io.Writer) {
		natsclient.Line(w, "Job %d has %s. It is %s: %s.", job.Seq, sent, string(job.State),
			summarize(&job.JobInfo, q.now()))
	})
}
